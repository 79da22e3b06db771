// Authorizes a request. The RPC table (proto/rpcs.toml) declares the required permission, or leaves it to the keys that
// the request touches. The same rules apply when a request arrives and when its command is applied.
import NeedletailBackend
import NeedletailMVCC
import NeedletailMessages

/// Where to look up the keys that are attached to leases.
package enum LeasedKeys {
  /// No lookup: the keys are authorized at apply time.
  case later
  case view(Store, SnapshotView)
  /// The write batch, which includes the effects of earlier commands.
  case batch(StoreWriter, WriteBatch)

  /// Whether the intervals contain all keys of `lease`, or of all leases if it is nil.
  func areWithin(_ intervals: KeyIntervals, lease: Int64?) throws(MVCCError) -> Bool {
    switch self {
    case .later: return true
    case .view(let store, let view):
      guard let lease else { return try store.leasedKeys(view, areWithin: intervals.bounds) }
      return try store.leasedKeys(view, of: lease, areWithin: intervals.bounds)
    case .batch(let writer, let batch):
      guard let lease else { return false }
      return try writer.leasedKeys(batch, of: lease, areWithin: intervals.bounds)
    }
  }
}

/// The keys of a lock's or an election's queue, as in etcd's recipes.
package enum QueueKeys {
  /// The prefix of the queue's keys, and the exclusive end of their range.
  package static func bounds(_ name: [UInt8]) -> (prefix: [UInt8], end: [UInt8]) {
    (name + [UInt8(ascii: "/")], name + [UInt8(ascii: "/") + 1])
  }

  /// The lease ID is formatted as in Go: a sign and the hexadecimal magnitude.
  package static func key(_ name: [UInt8], lease: Int64) -> [UInt8] {
    bounds(name).prefix + Array(String(lease, radix: 16).utf8)
  }
}

package struct RequestAuthorizer {
  /// Nil for an unauthenticated client.
  private let standing: CallerPermissions?
  private let leases: LeasedKeys
  /// See `Transaction`.
  private let partsMax: Int

  package init(_ standing: CallerPermissions?, _ leases: LeasedKeys, partsMax: Int = .max) {
    self.standing = standing
    self.leases = leases
    self.partsMax = partsMax
  }

  /// Throws the error for the client if the request is denied.
  package func authorize(_ rpc: RPC, _ body: UnsafeRawBufferPointer) throws(StatusError) {
    switch rpc.access {
    case .nobody: return
    case .user: _ = try user()
    case .root: try root()
    case .request:
      do {
        try authorizeRequest(rpc, body)
      } catch let error as StatusError {
        throw error
      } catch let error as MVCCError {
        throw StatusError(error)
      } catch ProtoError.nestedTooDeeply, ProtoError.tooManyParts {
        throw StatusError(MVCCError.tooManyOperations)
      } catch {
        throw StatusError(.invalidArgument, "needletail: malformed \(rpc.row.request): \(error)")
      }
    }
  }

  // MARK: Callers

  private func user() throws(StatusError) -> KeyPermissions {
    guard let standing else { throw StatusError.emptyUserName }
    guard let rights = standing.rights else { throw StatusError.permissionDenied }
    return rights
  }

  private func root() throws(StatusError) {
    guard let standing else { throw StatusError.emptyUserName }
    guard let rights = standing.rights else { throw StatusError.userNotFound }
    guard rights.isRoot else { throw StatusError.permissionDenied }
  }

  /// Like `user`, but also rejects an outdated token. Used for access to keys.
  private func current() throws(StatusError) -> KeyPermissions {
    if let standing, standing.isOld { throw StatusError.oldAuthRevision }
    return try user()
  }

  // MARK: Keys

  package func read(_ key: UnsafeRawBufferPointer, _ rangeEnd: UnsafeRawBufferPointer) throws(StatusError) {
    let rights = try current()
    guard !rights.isRoot, !rights.reads.contains(key, rangeEnd) else { return }
    throw key.isEmpty ? StatusError.emptyKey : StatusError.permissionDenied
  }

  private func write(_ key: UnsafeRawBufferPointer, _ rangeEnd: UnsafeRawBufferPointer) throws(StatusError) {
    let rights = try current()
    guard !rights.isRoot, !rights.writes.contains(key, rangeEnd) else { return }
    throw key.isEmpty ? StatusError.emptyKey : StatusError.permissionDenied
  }

  private func read(_ key: [UInt8], _ rangeEnd: [UInt8] = []) throws(StatusError) {
    let found: StatusError? = key.withUnsafeBytes { key in
      rangeEnd.withUnsafeBytes { end in rejection { () throws(StatusError) in try read(key, end) } }
    }
    if let found { throw found }
  }

  private func write(_ key: [UInt8]) throws(StatusError) {
    let found: StatusError? = key.withUnsafeBytes { key in
      rejection { () throws(StatusError) in try write(key, UnsafeRawBufferPointer(start: nil, count: 0)) }
    }
    if let found { throw found }
  }

  private func rejection(_ body: () throws(StatusError) -> Void) -> StatusError? {
    do throws(StatusError) { try body() } catch { return error }
    return nil
  }

  /// Attaching a key to a lease, renewing it or revoking it requires write permission for all its keys.
  private func writeKeys(of lease: Int64) throws {
    let rights = try current()
    guard !rights.isRoot, !rights.writes.isEverything, try !leases.areWithin(rights.writes, lease: lease) else {
      return
    }
    throw StatusError.permissionDenied
  }

  private func readKeys(of lease: Int64?) throws {
    let rights = try current()
    guard !rights.isRoot, !rights.reads.isEverything, try !leases.areWithin(rights.reads, lease: lease) else { return }
    throw StatusError.permissionDenied
  }

  // MARK: Requests

  private func authorizeRequest(_ rpc: RPC, _ body: UnsafeRawBufferPointer) throws {
    switch rpc {
    case .range, .rangeStream:
      let request = try RangeRequestView(body)
      try read(request.key, request.rangeEnd)
    case .put: try authorize(PutCommand(PutRequestView(body)))
    case .deleteRange: try authorize(DeleteRangeCommand(DeleteRangeRequestView(body)))
    case .txn:
      if let write = GuardedWrite(body) { return try authorize(write) }
      try authorize(Transaction(parsing: body, partsMax: partsMax))
    case .watch:
      if case .create(let request) = try WatchRequestView(body) { try authorize(request) } else { _ = try user() }
    case .leaseRevoke, .leaseKeepAlive: try writeKeys(of: LeaseRequest(body).id)
    case .leaseTimeToLive:
      let request = try LeaseRequest(body)
      if request.keys { try readKeys(of: request.id) } else { _ = try user() }
    case .leaseLeases: try readKeys(of: nil)
    case .alarm:
      if try AlarmRequest(body).rawAction == AlarmRequest.Action.get.rawValue { _ = try user() } else { try root() }
    case .userGet: try authorize(isOwn: Array(AuthNameRequest(body).name.utf8) == standing?.caller.name)
    case .roleGet:
      try authorize(isOwn: standing?.rights?.roles.contains(Array(AuthNameRequest(body).name.utf8)) ?? false)
    default: try authorizeQueue(rpc, body)
    }
  }

  /// Users may read their own records. All others require root.
  private func authorize(isOwn: Bool) throws(StatusError) { if isOwn { _ = try user() } else { try root() } }

  /// Authorizes locks and elections. Their writes are authorized again at apply time.
  private func authorizeQueue(_ rpc: RPC, _ body: UnsafeRawBufferPointer) throws {
    switch rpc {
    case .lock:
      let request = try LockRequest(body)
      try authorizeEnqueue(request.name, request.lease)
    case .campaign:
      let request = try CampaignRequest(body)
      try authorizeEnqueue(request.name, request.lease)
    case .unlock: try write(UnlockRequest(body).key)
    case .proclaim, .resign:
      // A request without a leader key has no effect.
      guard let leader = try LeaderKeyRequest(body).leader else { return _ = try user() }
      try read(leader.key)
      try write(leader.key)
    case .leader, .observe:
      let (prefix, end) = QueueKeys.bounds(try LeaderRequest(body).name)
      try read(prefix, end)
    // Deny any RPC without a rule.
    default: throw StatusError.permissionDenied
    }
  }

  /// Authorizes joining a queue. If `lease` is 0, the caller's key is not known yet, and is authorized when it is put.
  private func authorizeEnqueue(_ name: [UInt8], _ lease: Int64) throws {
    let (prefix, end) = QueueKeys.bounds(name)
    try read(prefix, end)
    if lease != 0 { try write(QueueKeys.key(name, lease: lease)) }
  }

  /// An empty key stands for a zero byte.
  package func authorize(_ request: WatchCreateView) throws(StatusError) {
    if request.key.isEmpty {
      let found: StatusError? = withUnsafeBytes(of: UInt8(0)) { key in
        rejection { () throws(StatusError) in try read(key, request.rangeEnd) }
      }
      if let found { throw found }
    } else {
      try read(request.key, request.rangeEnd)
    }
  }

  private func authorize(_ command: PutCommand) throws {
    let one = UnsafeRawBufferPointer(start: nil, count: 0)
    try write(command.key, one)
    if command.prevKV { try read(command.key, one) }
    if command.lease != 0 { try writeKeys(of: command.lease) }
  }

  private func authorize(_ command: DeleteRangeCommand) throws(StatusError) {
    try write(command.key, command.rangeEnd)
    if command.prevKV { try read(command.key, command.rangeEnd) }
  }

  private func authorize(_ write: GuardedWrite) throws {
    _ = try current()
    try read(write.key, UnsafeRawBufferPointer(start: nil, count: 0))
    switch write.action {
    case .put(let command): try authorize(command)
    case .delete(let command): try authorize(command)
    }
  }

  /// Authorizes both branches, whichever will run.
  private func authorize(_ transaction: Transaction) throws {
    _ = try current()
    for comparison in transaction.comparisons { try read(comparison.key, comparison.rangeEnd) }
    for operation in transaction.success + transaction.failure {
      switch operation {
      case .range(let query): try read(query.key, query.rangeEnd)
      case .put(let command): try authorize(command)
      case .deleteRange(let command): try authorize(command)
      case .transaction(let nested): try authorize(nested)
      case .none: break
      }
    }
  }
}

extension CommandTag {
  /// The RPC with which a client proposes this command. Nil if there is none.
  package var rpc: RPC? {
    switch self {
    case .put: .put
    case .deleteRange: .deleteRange
    case .txn: .txn
    case .compact: .compact
    case .leaseGrant: .leaseGrant
    case .leaseRevoke: .leaseRevoke
    case .alarm: .alarm
    case .authEnable: .authEnable
    case .authDisable: .authDisable
    case .userAdd: .userAdd
    case .userDelete: .userDelete
    case .userChangePassword: .userChangePassword
    case .userGrantRole: .userGrantRole
    case .userRevokeRole: .userRevokeRole
    case .roleAdd: .roleAdd
    case .roleDelete: .roleDelete
    case .roleGrantPermission: .roleGrantPermission
    case .roleRevokePermission: .roleRevokePermission
    case .authenticate: .authenticate
    case .v2, .leaseCheckpoint, .noSpace, .memberAttributes, .configChange, .configChangeV2, .called: nil
    }
  }

  /// Whether only members propose this command. No client request enters the log with such a tag.
  var isInternal: Bool {
    switch self {
    case .leaseCheckpoint, .noSpace, .memberAttributes, .configChange, .configChangeV2: true
    default: false
    }
  }
}
