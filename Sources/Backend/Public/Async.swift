// Updates and syncs for tasks, which must not block their thread.

import NeedletailSystem

extension Database {
  /// Runs `body` as a write transaction like `update`, but suspends the task instead of blocking its thread.
  ///
  /// `body` runs on a thread that the database starts on demand. Concurrent durable updates share their syncs.
  ///
  /// If the task is cancelled before `body` starts, the call throws `CancellationError` and has no effect. After that,
  /// cancellation is ignored. If the database is closed before `body` starts, the call throws `closed`. It also throws
  /// the errors of `update`, and `io` if the thread cannot be started.
  public func updateAsync<R: Sendable>(
    _ durability: Durability = .durable, _ body: @escaping @Sendable (borrowing Update) throws -> R
  ) async throws -> R {
    let output = Guarded<R?>(nil)
    try await asyncQueue.run(on: self) { database in
      let (result, commit) = try database.publishUpdate(durability, body)
      output.withLock { $0 = result }
      return commit
    }
    guard let result = output.withLock({ $0.take() }) else {
      preconditionFailure("the update succeeded without running")
    }
    return result
  }

  /// Makes all published updates durable like `sync`, but suspends the task instead of blocking its thread.
  ///
  /// Concurrent calls share their syncs. Throws the errors of `sync`, `io` if the thread cannot be started, and
  /// `CancellationError` if the task is cancelled before the sync starts.
  public func syncAsync() async throws {
    try await asyncSyncQueue.run(on: self) { database in
      try database.sync()
      return nil
    }
  }
}
