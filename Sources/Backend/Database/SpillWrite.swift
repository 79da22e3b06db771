// Writes the spilled pages of a large batch on a background thread, because writing them takes as long as building
// them. Meanwhile the batch reads these pages from memory.

import Glibc
import NeedletailThreads

/// Unchecked Sendable: until `awaitWrite` returns, the runs and their memory are immutable, and only the thread
/// accesses `failure`.
final class SpillWrite: @unchecked Sendable {
  private let store: any PageStore
  /// Ascending.
  private let runs: [PageRun]
  private var thread: Thread?
  private var failure: DatabaseError?

  /// Writes synchronously if no thread can be started.
  init(_ runs: [PageRun], to store: any PageStore) {
    self.runs = runs
    self.store = store
    if store.allowsBackgroundWrites { thread = try? Thread("spill") { self.write() } }
    if thread == nil { write() }
  }

  private func write() {
    do throws(DatabaseError) { try store.publish(runs) } catch { failure = error }
  }

  /// Waits for the write. If it failed, every call throws its error.
  func awaitWrite() throws(DatabaseError) {
    thread?.join()
    if let failure { throw failure }
  }

  var firstOffset: UInt64 { runs.first?.offset ?? .max }

  /// The run that begins at `offset`. O(log runs).
  func run(at offset: UInt64) -> UnsafeRawPointer? {
    var low = 0
    var high = runs.count
    while low < high {
      let middle = (low + high) / 2
      if runs[middle].offset < offset { low = middle + 1 } else { high = middle }
    }
    return low < runs.count && runs[low].offset == offset ? runs[low].bytes.baseAddress : nil
  }
}
