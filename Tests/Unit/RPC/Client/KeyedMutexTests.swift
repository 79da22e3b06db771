// The mutex that orders the tasks of one session.
import Testing

@testable import NeedletailClient

@Suite(.timeLimit(.minutes(1))) @MainActor struct KeyedMutexTests {
  private let mutex = KeyedMutex()

  /// Returns when every task that was created before has run to its first suspension.
  private func settle() async { await Task {}.value }

  @Test func tasksGetTheMutexInTheOrderOfTheirCalls() async throws {
    var order: [Int] = []
    try await mutex.lock([1])
    let tasks = (0..<20_000).map { number in
      Task {
        try await mutex.lock([1])
        order.append(number)
        mutex.unlock([1])
      }
    }
    await settle()
    mutex.unlock([1])
    for task in tasks { try await task.value }
    #expect(order.indices.first { order[$0] != $0 } == nil)
  }

  @Test func aWaiterCancelledJustAsItGetsTheMutexHandsItToTheNextWaiter() async throws {
    try await mutex.lock([1])
    let (first, second) = (Task { try await mutex.lock([1]) }, Task { try await mutex.lock([1]) })
    await settle()
    mutex.unlock([1])
    first.cancel()
    await #expect(throws: ClientError.cancelled) { try await first.value }
    try await second.value
  }
}
