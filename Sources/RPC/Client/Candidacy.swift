// The queue of keys behind locks and elections.

import NeedletailMessages

/// A session's key under a lock or election name. The oldest key holds the lock or leads. The recipe and the key names
/// are etcd's.
struct Candidacy: Sendable {
  let session: Session
  let prefix: [UInt8]
  let key: [UInt8]
  /// The key's create revision.
  let revision: Int64

  private enum Attempt {
    case entered(Candidacy)
    /// Another task of the session used the key at this store revision.
    case busy(revision: Int64)
  }

  static func key(_ session: Session, name: [UInt8]) -> [UInt8] {
    // The lease ID is formatted as in Go: a sign and the magnitude.
    name + Array("/\(String(session.lease, radix: 16))".utf8)
  }

  /// Joins the queue and waits until this key is first. A task that fails or is cancelled withdraws.
  static func win(
    _ session: Session, name: [UInt8], value: [UInt8], mode: KeyClaims.Mode = .shared
  ) async throws(ClientError) -> Candidacy {
    let candidacy = try await enter(session, name: name, value: value, mode: mode)
    do {
      try await candidacy.waitForTurn()
    } catch {
      try? await candidacy.withdraw()
      throw error
    }
    return candidacy
  }

  /// Waits until the session's other tasks allow this one to use the key.
  private static func enter(
    _ session: Session, name: [UInt8], value: [UInt8], mode: KeyClaims.Mode
  ) async throws(ClientError) -> Candidacy {
    let key = key(session, name: name)
    while !Task.isCancelled {
      let attempt = try await session.claims.edit(key) { () async throws(ClientError) in
        try await tryToEnter(session, name: name, value: value, mode: mode)
      }
      switch attempt {
      case .entered(let candidacy): return candidacy
      case .busy(let revision):
        var watch = WatchRequest(.key(key))
        watch.startRevision = revision.addingClamped(1)
        watch.skipsPuts = true
        try await session.client.waitForEvent(watch)
      }
    }
    throw .cancelled
  }

  /// Creates the session's key, or joins the existing one. Runs inside `KeyClaims.edit`.
  private static func tryToEnter(
    _ session: Session, name: [UInt8], value: [UInt8], mode: KeyClaims.Mode
  ) async throws(ClientError) -> Attempt {
    let key = key(session, name: name)
    var put = PutRequest(key: key, value: value)
    put.lease = session.lease
    let request = TxnRequest(
      if: [Compare(.key(key), .equal, .createRevision(0))], then: [.put(put)], else: [.range(RangeRequest(.key(key)))])
    while true {
      let response = try await session.client.txn(request)
      var existing: KeyValue?
      if !response.succeeded, case .range(let found)? = response.responses.first { existing = found.kvs.first }
      let revision = existing?.createRevision ?? response.header.revision
      let candidacy = Candidacy(session: session, prefix: name + [UInt8(ascii: "/")], key: key, revision: revision)
      switch session.claims.join(key, revision: revision, mode: mode, isNew: existing == nil) {
      case .busy: return .busy(revision: response.header.revision)
      // A delayed deletion may still hit this key, so an exclusive holder creates a new one.
      case .orphaned: try await candidacy.leave()
      case .admitted:
        do {
          if let existing, existing.value != value { _ = try await session.client.put(put) }
        } catch {
          _ = session.claims.withdraw(key, revision: revision)
          throw error
        }
        return .entered(candidacy)
      }
    }
  }

  /// Deletes the key unless another task of the session holds it or waits for it. Also works in a cancelled task.
  func withdraw() async throws(ClientError) {
    try await session.claims.edit(key) { () async throws(ClientError) in
      if session.claims.withdraw(key, revision: revision) { try await leave() }
    }
  }

  /// Waits until all older keys are deleted. Only the immediate predecessor is watched, so a deletion wakes one waiter.
  func waitForTurn() async throws(ClientError) {
    while true {
      var request = RangeRequest(.prefix(prefix))
      request.maxCreateRevision = revision.addingClamped(-1)
      request.sortTarget = .create
      request.sortOrder = .descend
      request.limit = 1
      let response = try await session.client.range(request)
      guard let before = response.kvs.first else { break }
      var watch = WatchRequest(.key(before.key))
      watch.startRevision = response.header.revision.addingClamped(1)
      watch.skipsPuts = true
      try await session.client.waitForEvent(watch)
    }
    // If the session expired during the wait, its key is gone.
    try await checkKey()
  }

  static let expired = ClientError.server(StatusError(.failedPrecondition, "mutex: session is expired"))

  /// Returns a current revision at which the key exists, or throws `expired`.
  @discardableResult
  func checkKey() async throws(ClientError) -> Int64 {
    let response = try await session.client.range(RangeRequest(.key(key)))
    guard response.kvs.first?.createRevision == revision else { throw Self.expired }
    return response.header.revision
  }

  /// Deletes the key if it still has this candidacy's create revision.
  func leave() async throws(ClientError) {
    _ = try await session.client.txn(
      TxnRequest(
        if: [Compare(.key(key), .equal, .createRevision(revision))], then: [.deleteRange(DeleteRangeRequest(.key(key)))]
      ))
    session.claims.remove(key, revision: revision)
  }
}

extension Client {
  /// Returns at the watch's first event, or if compaction may have removed events. The caller must then check again.
  func waitForEvent(_ request: WatchRequest) async throws(ClientError) {
    do {
      for try await response in watch(request) where !response.events.isEmpty { return }
    } catch ClientError.compacted {
      return
    } catch let error as ClientError {
      throw error
    } catch {
      throw .cancelled
    }
    throw .cancelled
  }
}
