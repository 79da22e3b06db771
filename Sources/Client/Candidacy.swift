// The queue of keys behind locks and elections.

import NeedletailMessages

/// A key under a name, held by a session: the oldest of them has what the name stands for. etcd's recipe and names.
struct Candidacy: Sendable {
  let session: Session
  let prefix: [UInt8]
  let key: [UInt8]
  /// The revision at which the key came to be.
  let revision: Int64

  private enum Attempt {
    case entered(Candidacy)
    /// Another task of the session used the key at this store revision.
    case busy(revision: Int64)
  }

  static func key(_ session: Session, name: [UInt8]) -> [UInt8] {
    // As Go prints it: a sign and the magnitude.
    name + Array("/\(String(session.lease, radix: 16))".utf8)
  }

  /// Enters the queue and waits for its front. A task that fails or is cancelled withdraws.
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

  /// Waits until nobody who came before is left. Only the last of those is watched: when it goes, one waiter wakes.
  func waitForTurn() async throws(ClientError) {
    while true {
      var request = RangeRequest(.prefix(prefix))
      request.maxCreateRevision = revision.addingClamped(-1)
      request.sortTarget = .create
      request.sortOrder = .descend
      request.limit = 1
      let answer = try await session.client.range(request)
      guard let before = answer.kvs.first else { break }
      var watch = WatchRequest(.key(before.key))
      watch.startRevision = answer.header.revision.addingClamped(1)
      watch.skipsPuts = true
      try await session.client.waitForEvent(watch)
    }
    // A session that ran out meanwhile has lost its place.
    guard try await session.client.range(RangeRequest(.key(key))).kvs.first?.createRevision == revision else {
      throw .server(StatusError(.failedPrecondition, "mutex: session is expired"))
    }
  }

  /// Gives the place up, if it is still this one.
  func leave() async throws(ClientError) {
    _ = try await session.client.txn(
      TxnRequest(
        if: [Compare(.key(key), .equal, .createRevision(revision))], then: [.deleteRange(DeleteRangeRequest(.key(key)))]
      ))
    session.claims.remove(key, revision: revision)
  }
}

extension Client {
  /// Returns at the watch's first event, or when events may have been missed because they are compacted: look anew.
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
