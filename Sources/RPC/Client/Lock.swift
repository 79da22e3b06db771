// Locks and elections. They follow etcd's recipes, so they interoperate with `needletailctl` and etcd's clients.

import NeedletailMessages

/// A distributed lock held by one session at a time, compatible with etcd's lock recipe.
public struct Lock: Sendable {
  private let candidacy: Candidacy

  /// The key that represents ownership of the lock. To guard a write, compare this key's create revision to `revision`.
  public var key: [UInt8] { candidacy.key }
  /// The create revision of `key`. It increases with each holder, so it can serve as a fencing token.
  public var revision: Int64 { candidacy.revision }

  /// Waits until the session holds the lock named `name`.
  ///
  /// As in etcd, the holder is the session, not the task. Tasks that share a session all acquire the lock at once, and
  /// the first `release()` releases it for all of them. Use `withLock` to exclude those tasks too.
  ///
  /// Cancelling the task removes the session from the queue, unless another of its tasks holds or awaits the lock.
  public static func acquire(_ name: String, _ session: Session) async throws(ClientError) -> Lock {
    Lock(candidacy: try await Candidacy.win(session, name: Array(name.utf8), value: []))
  }

  /// Runs `body` while the calling task alone holds the lock named `name`, and returns its result.
  ///
  /// This excludes other sessions and the other tasks of `session`, including those that use `acquire`. A session's
  /// calls run in the order in which they were made. The lock is not reentrant: `body` must not wait for it again.
  /// The lock is released when `body` returns or throws, even if the task is cancelled.
  ///
  /// If the session ends or the lock's key is deleted, `body` is cancelled. The call then waits for it, and throws
  /// `ClientError.server` with the code `failedPrecondition`. It returns a value only if the lock was still held after
  /// `body` had returned. A loss is noticed after a delay, so `body` must still guard its writes with `key` and
  /// `revision`. With `cancelOnLoss: false`, a loss has no effect on the call.
  ///
  /// Rethrows errors from `body`. Throws `ClientError.cancelled` if the task is cancelled while it waits. Throws
  /// another `ClientError` if the lock cannot be acquired, or if it cannot be released after `body` has returned. The
  /// session's next `withLock`, or its end, then releases the lock.
  nonisolated(nonsending) public static func withLock<Value>(
    _ name: String, _ session: Session, cancelOnLoss: Bool = true,
    _ body: nonisolated(nonsending) (Lock) async throws -> Value
  ) async throws -> Value {
    let name = Array(name.utf8)
    try await session.claims.turns.lock(name)
    defer { session.claims.turns.unlock(name) }
    let candidacy = try await Candidacy.win(session, name: name, value: [], mode: .exclusive)
    let lock = Lock(candidacy: candidacy)
    let value: Value
    do {
      value = cancelOnLoss ? try await candidacy.whileHeld { try await body(lock) } : try await body(lock)
    } catch {
      try? await candidacy.withdraw()
      throw error
    }
    try await candidacy.withdraw()
    return value
  }

  /// Returns when the lock's key is deleted, the session ends or the task is cancelled.
  package func waitForLoss() async { await candidacy.waitForLoss() }

  /// Releases the lock. Throws if no server can be reached; the lock is then released when its session ends.
  public func release() async throws(ClientError) { try await candidacy.leave() }
}

/// The leadership of an election, compatible with etcd's election recipe.
public struct Election: Sendable {
  private let candidacy: Candidacy

  /// The key that represents the leadership. Its value is the one that the leader proclaims.
  public var key: [UInt8] { candidacy.key }
  /// The create revision of `key`. It increases with each leader.
  public var revision: Int64 { candidacy.revision }

  /// Waits until the session leads the election named `name`, and proclaims `value`. Cancelling the task withdraws the
  /// candidacy, unless another task of the session leads or campaigns: a session's tasks share one candidacy.
  public static func campaign(_ name: String, value: [UInt8], _ session: Session) async throws(ClientError) -> Election
  {
    Election(candidacy: try await Candidacy.win(session, name: Array(name.utf8), value: value))
  }

  /// Proclaims a new value. Throws `ClientError.server` if the session is no longer the leader.
  public func proclaim(_ value: [UInt8]) async throws(ClientError) {
    var put = PutRequest(key: key, value: value)
    put.lease = candidacy.session.lease
    let response = try await candidacy.session.client.txn(
      TxnRequest(if: [Compare(.key(key), .equal, .createRevision(revision))], then: [.put(put)]))
    guard response.succeeded else { throw .server(StatusError(.failedPrecondition, "election: not leader")) }
  }

  /// Gives up the leadership, so that the next candidate is elected.
  public func resign() async throws(ClientError) { try await candidacy.leave() }

  /// Returns the leader's key-value pair in `kvs`, which is empty if the election has no leader.
  public static func leader(_ name: String, _ client: Client) async throws(ClientError) -> RangeResponse {
    var request = RangeRequest(.prefix(Array(name.utf8) + [UInt8(ascii: "/")]))
    request.sortTarget = .create
    request.sortOrder = .ascend
    request.limit = 1
    return try await client.range(request)
  }

  /// Yields the current leader, then every change of leader or value. The `kvs` of each response holds one element.
  public static func observe(_ name: String, _ client: Client) -> AsyncThrowingStream<RangeResponse, any Error> {
    AsyncThrowingStream { continuation in
      let task = Task {
        do {
          while !Task.isCancelled { try await follow(name, client) { continuation.yield($0) } }
          continuation.finish()
        } catch {
          continuation.finish(throwing: error)
        }
      }
      continuation.onTermination = { _ in task.cancel() }
    }
  }

  /// Reports the current leader and its proclamations until its key is deleted. Without a leader, waits for a
  /// candidate.
  private static func follow(
    _ name: String, _ client: Client, _ tell: (RangeResponse) -> Void
  ) async throws {
    let response = try await leader(name, client)
    guard let pair = response.kvs.first else {
      var anybody = WatchRequest(.prefix(Array(name.utf8) + [UInt8(ascii: "/")]))
      anybody.startRevision = response.header.revision.addingClamped(1)
      anybody.skipsDeletes = true
      return try await client.waitForEvent(anybody)
    }
    var shown = RangeResponse()
    shown.header = response.header
    shown.kvs = [pair]
    tell(shown)
    var watch = WatchRequest(.key(pair.key))
    watch.startRevision = response.header.revision.addingClamped(1)
    do {
      for try await response in client.watch(watch) {
        for event in response.events {
          if event.kind == .delete { return }
          shown.header = response.header
          shown.kvs = [event.kv]
          tell(shown)
        }
      }
    } catch ClientError.compacted {
      return
    }
  }
}
