// Mutual exclusion between the tasks of one process, by key.

import NeedletailThreads

/// An asynchronous mutex for each key. Tasks get it in the order of their calls. An unlocked key takes no memory.
final class KeyedMutex: Sendable {
  private typealias Waiter = CheckedContinuation<Bool, Never>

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

  private struct State {
    var queues: [[UInt8]: Queue] = [:]
    /// The ticket of each waiting call, for its cancellation handler.
    var tickets: [UInt64: UInt64] = [:]
    var calls: UInt64 = 0
  }

  private let state = Guarded(State())

  /// Waits for the mutex of `key`. Throws `cancelled`, and the task then does not hold the mutex.
  nonisolated(nonsending) func lock(_ key: [UInt8]) async throws(ClientError) {
    let call = state.withLock { state in
      state.calls += 1
      return state.calls
    }
    let isLocked = await withTaskCancellationHandler {
      await withCheckedContinuation { enqueue($0, call: call, key) }
    } onCancel: {
      cancel(call: call, key)
    }
    state.withLock { $0.tickets[call] = nil }
    guard isLocked else { throw .cancelled }
  }

  /// Passes the mutex of `key` to the oldest waiter.
  func unlock(_ key: [UInt8]) {
    let next = state.withLock { state -> Waiter? in
      if let next = state.queues[key]?.next() { return next }
      state.queues[key] = nil
      return nil
    }
    next?.resume(returning: true)
  }

  private func enqueue(_ waiter: Waiter, call: UInt64, _ key: [UInt8]) {
    let result = state.withLock { state -> Bool? in
      // The handler of an earlier cancellation found no ticket.
      if Task.isCancelled { return false }
      guard let ticket = state.queues[key]?.add(waiter) else {
        state.queues[key] = Queue()
        return true
      }
      state.tickets[call] = ticket
      return nil
    }
    if let result { waiter.resume(returning: result) }
  }

  private func cancel(call: UInt64, _ key: [UInt8]) {
    let waiter = state.withLock { state -> Waiter? in
      // A call that was already served holds the mutex, so its queue still exists and its ticket is not reused.
      guard let ticket = state.tickets[call] else { return nil }
      return state.queues[key]?.waiters.removeValue(forKey: ticket)
    }
    waiter?.resume(returning: false)
  }
}
