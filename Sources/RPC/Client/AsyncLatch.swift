// An event that happens once, and for which any number of tasks may wait.

import NeedletailSystem

final class AsyncLatch: Sendable {
  private struct State {
    /// Nil once the latch is open.
    var waiters: [UInt64: AsyncStream<Never>.Continuation]? = [:]
    var lastTicket: UInt64 = 0
  }

  private let state = Guarded(State())

  /// Returns when the latch is open or the task is cancelled.
  func wait() async {
    // Each waiter has its own stream, because cancelling a task finishes the stream that it iterates.
    let (stream, waiter) = AsyncStream<Never>.makeStream()
    let ticket = state.withLock { state -> UInt64? in
      state.lastTicket += 1
      state.waiters?[state.lastTicket] = waiter
      return state.waiters == nil ? nil : state.lastTicket
    }
    guard let ticket else { return }
    for await _ in stream {}
    state.withLock { $0.waiters?[ticket] = nil }
  }

  func open() {
    let waiters = state.withLock { $0.waiters.take() ?? [:] }
    for waiter in waiters.values { waiter.finish() }
  }
}
