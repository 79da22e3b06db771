// Cancels the work of a lock's holder when it loses the lock.

import NeedletailMessages

extension Candidacy {
  /// Runs `body` in a child task on the caller's actor. Cancels it and throws `expired` if the lock is lost.
  nonisolated(nonsending) func whileHeld<Value>(_ body: nonisolated(nonsending) () async throws -> Value) async throws
    -> Value
  {
    guard let value = try await withoutActuallyEscaping(body, do: runUntilLoss)?.get() else { throw Self.expired }
    // The caller's cancellation would fail the check, although `body` has chosen to return a value.
    _ = try await Task { try await checkKey() }.value
    return value
  }

  /// Nil after a loss.
  nonisolated(nonsending) private func runUntilLoss<Value>(
    _ body: nonisolated(nonsending) @escaping () async throws -> Value
  ) async -> Result<Value, any Error>? {
    let isolation: (any Actor)? = #isolation
    let work = LentWork(body)
    // The child task may be released after the group has ended, and `body` must not outlive this call.
    defer { work.giveBack() }
    let isLost = await withTaskGroup(of: Bool.self) { group in
      defer { group.cancelAll() }
      group.addTask {
        await work.run(on: isolation)
        return false
      }
      group.addTask {
        await waitForLoss()
        // The caller's cancellation also ends the wait, and is no loss.
        return !Task.isCancelled
      }
      return await group.next() == true
    }
    return isLost ? nil : work.result
  }

  /// Returns when the key is deleted, the session ends or the task is cancelled.
  func waitForLoss() async {
    await withTaskGroup { group in
      group.addTask { await waitForDeletion() }
      // A client that reaches no server sees no deletion.
      group.addTask { await session.waitUntilOver() }
      await group.next()
      group.cancelAll()
    }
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

/// A caller's closure and its result. Unchecked because the caller is suspended while the child task runs it.
private final class LentWork<Value>: @unchecked Sendable {
  private var body: (nonisolated(nonsending) () async throws -> Value)?
  private(set) var result: Result<Value, any Error>?

  init(_ body: nonisolated(nonsending) @escaping () async throws -> Value) { self.body = body }

  func giveBack() { body = nil }

  func run(on isolation: isolated (any Actor)?) async {
    guard let body else { return }
    do { result = .success(try await body()) } catch { result = .failure(error) }
  }
}
