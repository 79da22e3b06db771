// Mutual exclusion between the tasks of one process, by key.

import NeedletailSystem

/// An asynchronous mutex for each key. Tasks get it in the order of their calls. An unlocked key takes no memory.
final class KeyedMutex: Sendable {
  private typealias Waiter = AsyncStream<Never>.Continuation

  /// The waiters of one locked key, by ticket. A cancelled waiter leaves a gap.
  private struct Queue {
    var waiters: [UInt64: Waiter] = [:]
    var served: UInt64 = 0
    var issued: UInt64 = 0

    mutating func add(_ waiter: Waiter) -> UInt64 {
      issued += 1
      waiters[issued] = waiter
      return issued
    }

    mutating func next() -> Waiter? {
      while served < issued {
        served += 1
        if let waiter = waiters.removeValue(forKey: served) { return waiter }
      }
      return nil
    }
  }

  private let queues = Guarded([[UInt8]: Queue]())

  /// Waits for the mutex of `key`. Throws `cancelled`, and the task then does not hold the mutex.
  nonisolated(nonsending) func lock(_ key: [UInt8]) async throws(ClientError) {
    guard !Task.isCancelled else { throw .cancelled }
    // The ticket is taken before any `await`. A later call could overtake one that first moves to another executor.
    let (turn, waiter) = AsyncStream<Never>.makeStream()
    guard let ticket = enqueue(waiter, key) else { return }
    for await _ in turn {}
    guard Task.isCancelled else { return }
    // A call that was served holds the mutex, so its queue still exists and its ticket is not reused.
    let wasServed = queues.withLock { $0[key]?.waiters.removeValue(forKey: ticket) } == nil
    if wasServed { unlock(key) }
    throw .cancelled
  }

  /// Passes the mutex of `key` to the oldest waiter.
  func unlock(_ key: [UInt8]) {
    let next = queues.withLock { queues -> Waiter? in
      if let next = queues[key]?.next() { return next }
      queues[key] = nil
      return nil
    }
    next?.finish()
  }

  /// Returns the waiter's ticket, or nil if the mutex was free and the caller now holds it.
  private func enqueue(_ waiter: Waiter, _ key: [UInt8]) -> UInt64? {
    queues.withLock { queues in
      if let ticket = queues[key]?.add(waiter) { return ticket }
      queues[key] = Queue()
      return nil
    }
  }
}
