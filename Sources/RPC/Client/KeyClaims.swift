// All tasks of a session use the same key for a lock or an election. This records which of them depend on that key.

import NeedletailSystem

final class KeyClaims: Sendable {
  enum Mode {
    /// `Lock.acquire` and `Election.campaign`: the session's tasks hold the key together, as in etcd.
    case shared
    /// `Lock.withLock`: one task holds the key.
    case exclusive
  }

  enum Admission {
    case admitted
    /// Another task uses the key, in a mode that excludes this one.
    case busy
    /// No task uses the key: it remains from a request that failed.
    case orphaned
  }

  private struct Claim {
    /// The key's create revision. A claim on an earlier revision is void.
    let revision: Int64
    let mode: Mode
    /// The tasks that wait for the key or hold it.
    var tasks = 1
  }

  /// Orders the session's calls of `Lock.withLock`.
  let turns = KeyedMutex()
  private let edits = KeyedMutex()
  private let claims = Guarded<[[UInt8]: Claim]>([:])

  /// Runs `body` after earlier edits of `key`, so that no task joins a key whose deletion is in flight. Cancellation
  /// does not interrupt `body`, because the caller must learn whether the key exists.
  func edit<Value: Sendable>(
    _ key: [UInt8], _ body: @escaping @Sendable () async throws(ClientError) -> Value
  ) async throws(ClientError) -> Value {
    let task = Task.detached { [edits] () async -> Result<Value, ClientError> in
      do throws(ClientError) {
        try await edits.lock(key)
        defer { edits.unlock(key) }
        return .success(try await body())
      } catch {
        return .failure(error)
      }
    }
    return try await task.value.get()
  }

  /// Counts the calling task if it may use the key. `isNew`: the task has just created the key.
  func join(_ key: [UInt8], revision: Int64, mode: Mode, isNew: Bool) -> Admission {
    claims.withLock { claims in
      if let claim = claims[key], claim.revision == revision {
        guard mode == .shared, claim.mode == .shared else { return .busy }
        claims[key]?.tasks += 1
      } else {
        guard isNew || mode == .shared else { return .orphaned }
        claims[key] = Claim(revision: revision, mode: mode)
      }
      return .admitted
    }
  }

  /// Stops counting the calling task. Returns whether the key is now unused.
  func withdraw(_ key: [UInt8], revision: Int64) -> Bool {
    claims.withLock { claims in
      guard let claim = claims[key], claim.revision == revision else { return false }
      claims[key]?.tasks -= 1
      if claim.tasks == 1 { claims[key] = nil }
      return claim.tasks == 1
    }
  }

  /// Forgets all tasks of a key that was deleted.
  func remove(_ key: [UInt8], revision: Int64) {
    claims.withLock { if $0[key]?.revision == revision { $0[key] = nil } }
  }
}
