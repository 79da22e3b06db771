// Overwrites random records beside readers, without a sync: at a given commit rate, or as fast as the engine takes them.
import Foundation
import Synchronization

/// Sendable: the store is written by this thread alone while it runs, and read by others, which engines allow; the rest is
/// atomic, or set before the thread ends and read after it was joined.
final class BackgroundWriter: @unchecked Sendable {
  struct Work {
    var records: UInt64 = 0
    var commitsPerSecond = 0.0
  }

  /// The commits per second beside reader processes, unless the user sets a rate.
  static let usualRate = 1_000
  static let rates = 1...1_000_000
  /// The records of a commit at a given rate.
  static let pacedBatch = 10

  private let write: (RecordBlock) throws -> Void
  private let n: UInt64
  private let rate: Int?
  private let isStopping = Atomic(false)
  private var work = Work()
  private var failure: (any Error)?
  private let ended = DispatchSemaphore(value: 0)

  /// `write` publishes one batch. `rate` is in commits per second, or nil for full speed.
  init(n: UInt64, rate: Int?, write: @escaping (RecordBlock) throws -> Void) {
    self.write = write
    self.n = n
    self.rate = rate
    Thread { self.run() }.start()
  }

  private func run() {
    defer { ended.signal() }
    let batch = rate == nil ? 100 : Self.pacedBatch
    let records = RecordBlock(capacity: batch)
    let start = nanoseconds()
    var commits: UInt64 = 0
    var rng = Rng(seed: 0x5EED)
    do {
      // At least one commit, even if this thread is first scheduled after the reads have ended.
      repeat {
        records.removeAll()
        for _ in 0..<batch { records.append(id: rng.below(n)) }
        try write(records)
        commits += 1
        // The schedule is fixed, so a writer that was late catches up.
        if let rate { Self.sleep(until: start + commits * 1_000_000_000 / UInt64(rate)) }
      } while !isStopping.load(ordering: .relaxed)
      let seconds = Double(nanoseconds() - start) / 1e9
      work = Work(records: commits * UInt64(batch), commitsPerSecond: Double(commits) / seconds)
    } catch {
      failure = error
    }
  }

  private static func sleep(until due: UInt64) {
    var time = timespec(tv_sec: Int(due / 1_000_000_000), tv_nsec: Int(due % 1_000_000_000))
    while clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &time, nil) == EINTR {}
  }

  func stop() throws -> Work {
    isStopping.store(true, ordering: .relaxed)
    ended.wait()
    if let failure { throw failure }
    return work
  }
}
