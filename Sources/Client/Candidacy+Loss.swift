// Cancels the work of a lock's holder when it loses the lock.

import NeedletailMessages

extension Candidacy {
  /// Runs `body` in a child task. Cancels it and throws `expired` if the key is deleted or the session ends.
  func whileHeld<Value: Sendable>(_ body: @escaping @Sendable () async throws -> Value) async throws -> Value {
    let value = try await withThrowingTaskGroup(of: Value?.self) { group -> Value in
      defer { group.cancelAll() }
      group.addTask { .some(try await body()) }
      group.addTask {
        await waitForDeletion()
        return .none
      }
      // A client that reaches no server sees no deletion.
      group.addTask {
        await session.waitUntilOver()
        return .none
      }
      while let result = try await group.next() {
        if let result { return result }
        // The caller's cancellation also ends both waits, and is no loss.
        guard Task.isCancelled else { break }
      }
      throw Self.expired
    }
    try await checkKey()
    return value
  }

  /// Also returns when the task is cancelled.
  private func waitForDeletion() async {
    while !Task.isCancelled {
      do throws(ClientError) {
        var watch = WatchRequest(.key(key))
        watch.startRevision = try await checkKey().addingClamped(1)
        watch.skipsPuts = true
        try await session.client.waitForEvent(watch)
      } catch {
        if error == Self.expired { return }
        // The lease may outlast an outage.
        try? await Task.sleep(for: .milliseconds(200))
      }
    }
  }
}
