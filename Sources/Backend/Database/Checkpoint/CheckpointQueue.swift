// Group commit: one of the threads that wait for durability runs a checkpoint for all of them.
//
// A checkpoint covers the updates published before it began. A thread that arrives during a checkpoint waits for its
// end. If that does not cover its update, one of the waiting threads leads the next checkpoint.
//
// Threads usually return with their next update at once. A leader that started immediately would just miss them, and
// each thread would join only every second checkpoint. So the leader waits for as many threads as the previous
// checkpoint saw, for a fraction of its duration at most. A single thread never waits.

import NeedletailSystem

/// Unchecked Sendable: `mutex` guards all state.
final class CheckpointQueue: @unchecked Sendable {
  private let mutex = PlainMutex()
  /// `ended` is signalled when a checkpoint has ended, and `complete` when all expected threads have arrived.
  private let ended = Condition()
  private let complete = Condition()
  /// The newest durable transaction.
  private var durable: UInt64 = 0
  private var hasLeader = false
  /// Thread counts. `arrived`: those that came since the last checkpoint began. `covered`: those that the last
  /// checkpoint serves. `expected`: those that the next leader waits for.
  private var arrived = 0
  private var covered = 0
  private var expected = 0
  /// When the last checkpoint began, and how long the next leader waits at most.
  private var begun_ns: UInt64 = 0
  private var patience_ns: UInt64 = 0

  /// Returns false once `transaction` is durable, or true if the caller must run a checkpoint and then call `end`.
  func leads(_ transaction: UInt64) -> Bool {
    mutex.lock()
    defer { mutex.unlock() }
    if transaction <= durable { return false }
    arrived += 1
    if arrived == expected { complete.signalOne() }
    while hasLeader {
      ended.wait(mutex)
      if transaction <= durable || mutant(.sharesAnyCheckpoint) { return false }
    }
    hasLeader = true
    awaitExpectedThreads()
    covered = arrived
    arrived = 0
    begun_ns = monotonicNanoseconds()
    return true
  }

  private func awaitExpectedThreads() {
    guard arrived < expected else { return }
    let end_ns = monotonicNanoseconds() + patience_ns
    while arrived < expected, complete.wait(mutex, until_ns: end_ns) {}
  }

  /// Ends the leader's checkpoint. After a failure, the waiting threads run their own and get their own errors.
  func end() {
    mutex.lock()
    defer { mutex.unlock() }
    hasLeader = false
    expected = covered + arrived
    patience_ns = min((monotonicNanoseconds() - begun_ns) / 4, Self.patienceMax_ns)
    ended.signalAll()
  }

  /// Records that `transaction` and all earlier ones are durable.
  func note(durable transaction: UInt64) {
    mutex.lock()
    defer { mutex.unlock() }
    durable = transaction
  }

  func isDurable(_ transaction: UInt64) -> Bool {
    mutex.lock()
    defer { mutex.unlock() }
    return transaction <= durable
  }

  private static let patienceMax_ns: UInt64 = 1_000_000
}
