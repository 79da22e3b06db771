// Writes the spilled pages of a large batch on a background thread, because writing them takes as long as building
// them. Meanwhile the batch reads these pages from memory.

import Glibc
import NeedletailSystem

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
    if store.allowsBackgroundWrites, Allocation.hasRoomForThread { thread = try? Thread("spill") { self.write() } }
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

  /// Where the first and the last run begin.
  var offsets: ClosedRange<UInt64>? { runs.last.map { runs[0].offset...$0.offset } }

  /// The run that begins at `offset`. O(log runs).
  func run(at offset: UInt64) -> UnsafeRawPointer? {
    guard !runs.isEmpty else { return nil }
    var (low, count) = (0, runs.count)
    while count > 1 {
      let half = count &>> 1
      low &+= runs[low &+ half].offset <= offset ? half : 0
      count &-= half
    }
    return runs[low].offset == offset ? runs[low].bytes.baseAddress : nil
  }
}
