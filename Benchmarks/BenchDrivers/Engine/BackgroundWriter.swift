// Overwrites random records concurrently with readers, without syncing, at a given commit rate or at full speed.
import NeedletailSystem
import Synchronization

/// Unchecked Sendable: the background thread is the store's only writer, and engines allow concurrent readers. All
/// other mutable state is atomic, or is written by that thread and read after the join.
package final class BackgroundWriter: @unchecked Sendable {
  package struct Work {
    package var records: UInt64 = 0
    package var commitsPerSecond = 0.0
  }

  /// The default commits per second when there are reader processes.
  package static let defaultRate = 1_000
  package static let rates = 1...1_000_000
  /// The records per commit when a rate is set.
  package static let pacedBatch = 10

  private let write: (RecordBlock) throws -> Void
  private let n: UInt64
  private let rate: Int?
  private let isStopping = Atomic(false)
  private var work = Work()
  private var failure: (any Error)?
  private var thread: Thread?

  /// `write` publishes one batch. `rate` is in commits per second, or nil for full speed.
  init(n: UInt64, rate: Int?, write: @escaping (RecordBlock) throws -> Void) throws {
    self.write = write
    self.n = n
    self.rate = rate
    thread = try Thread("writer") { self.run() }
  }

  private func run() {
    let batch = rate == nil ? 100 : Self.pacedBatch
    let records = RecordBlock()
    let start = nanoseconds()
    var commits: UInt64 = 0
    var rng = Rng(seed: 0x5EED)
    do {
      // At least one commit, even if this thread is first scheduled after the reads have ended.
      repeat {
        try records.fill(batch) { _ in rng.below(n) }
        try write(records)
        commits += 1
        // The schedule is fixed, so a writer that was late catches up.
        if let rate { sleep(until: start + commits * 1_000_000_000 / UInt64(rate)) }
      } while !isStopping.load(ordering: .relaxed)
      let seconds = Double(nanoseconds() - start) / 1e9
      work = Work(records: commits * UInt64(batch), commitsPerSecond: Double(commits) / seconds)
    } catch {
      failure = error
    }
  }

  package func stop() throws -> Work {
    isStopping.store(true, ordering: .relaxed)
    thread?.join()
    if let failure { throw failure }
    return work
  }
}
