// Whether a caller may make a call: what the table of calls says of it (proto/rpcs.toml), and where that leaves it to the request, what
// the request touches. The same for calls that come in and for commands that are applied.
import NeedletailBackend
import NeedletailMVCC
import NeedletailMessages

/// Where keys that are attached to leases are looked up.
package enum LeasedKeys {
  /// Not now: the log's judge does.
  case later
  case view(Store, SnapshotView)
  /// As the commands before have left them.
  case batch(StoreWriter, WriteBatch)

  /// Whether all keys of a lease, or of all leases where it is nil, lie in the intervals.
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

/// The keys of a lock's or an election's queue: etcd's recipe.
package enum QueueKeys {
  /// All keys under the name, and the first key behind them.
  package static func bounds(_ name: [UInt8]) -> (prefix: [UInt8], end: [UInt8]) {
    (name + [UInt8(ascii: "/")], name + [UInt8(ascii: "/") + 1])
  }

  /// As Go prints the lease: a sign and the magnitude.
  package static func key(_ name: [UInt8], lease: Int64) -> [UInt8] {
    bounds(name).prefix + Array(String(lease, radix: 16).utf8)
  }
}

package struct RequestJudge {
  /// Nil: nobody.
  private let standing: UserStanding?
  private let leases: LeasedKeys
  /// See `Transaction`.
  private let partsMax: Int

  package init(_ standing: UserStanding?, _ leases: LeasedKeys, partsMax: Int = .max) {
    self.standing = standing
    self.leases = leases
    self.partsMax = partsMax
  }

  /// Throws what the caller is told in place of an answer.
  package func judge(_ rpc: RPC, _ body: UnsafeRawBufferPointer) throws(StatusError) {
    switch rpc.access {
    case .nobody: return
    case .user: _ = try user()
    case .root: try root()
    case .request:
      do {
        try judgeRequest(rpc, body)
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

  private func user() throws(StatusError) -> KeyRights {
    guard let standing else { throw StatusError.emptyUserName }
    guard let rights = standing.rights else { throw StatusError.permissionDenied }
    return rights
  }

  private func root() throws(StatusError) {
    guard let standing else { throw StatusError.emptyUserName }
    guard let rights = standing.rights else { throw StatusError.userNotFound }
    guard rights.isRoot else { throw StatusError.permissionDenied }
  }

  /// For what concerns keys.
  private func current() throws(StatusError) -> KeyRights {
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
      rangeEnd.withUnsafeBytes { end in refusal { () throws(StatusError) in try read(key, end) } }
    }
    if let found { throw found }
  }

  private func write(_ key: [UInt8]) throws(StatusError) {
    let found: StatusError? = key.withUnsafeBytes { key in
      refusal { () throws(StatusError) in try write(key, UnsafeRawBufferPointer(start: nil, count: 0)) }
    }
    if let found { throw found }
  }

  private func refusal(_ body: () throws(StatusError) -> Void) -> StatusError? {
    do throws(StatusError) { try body() } catch { return error }
    return nil
  }

  /// Whoever attaches a key to a lease, or ends it, has a hand in all of its keys.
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

  private func judgeRequest(_ rpc: RPC, _ body: UnsafeRawBufferPointer) throws {
    switch rpc {
    case .range, .rangeStream:
      let request = try RangeRequestView(body)
      try read(request.key, request.rangeEnd)
    case .put: try judge(PutCommand(PutRequestView(body)))
    case .deleteRange: try judge(DeleteRangeCommand(DeleteRangeRequestView(body)))
    case .txn: try judge(Transaction(parsing: body, partsMax: partsMax))
    case .watch:
      if case .create(let request) = try WatchRequestView(body) { try judge(request) } else { _ = try user() }
    case .leaseRevoke, .leaseKeepAlive: try writeKeys(of: LeaseRequest(body).id)
    case .leaseTimeToLive:
      let request = try LeaseRequest(body)
      if request.keys { try readKeys(of: request.id) } else { _ = try user() }
    case .leaseLeases: try readKeys(of: nil)
    case .alarm:
      if try AlarmRequest(body).rawAction == AlarmRequest.Action.get.rawValue { _ = try user() } else { try root() }
    case .userGet: try judge(isOwn: Array(AuthNameRequest(body).name.utf8) == standing?.caller.name)
    case .roleGet: try judge(isOwn: standing?.rights?.roles.contains(Array(AuthNameRequest(body).name.utf8)) ?? false)
    default: try judgeQueue(rpc, body)
    }
  }

  /// What is the caller's he may look at.
  private func judge(isOwn: Bool) throws(StatusError) { if isOwn { _ = try user() } else { try root() } }

  /// Locks and elections. What they write is judged again when the log has it.
  private func judgeQueue(_ rpc: RPC, _ body: UnsafeRawBufferPointer) throws {
    switch rpc {
    case .lock:
      let request = try LockRequest(body)
      try takePlace(request.name, request.lease)
    case .campaign:
      let request = try CampaignRequest(body)
      try takePlace(request.name, request.lease)
    case .unlock: try write(UnlockRequest(body).key)
    case .proclaim, .resign:
      // Without a leader there is nothing that it could do.
      guard let leader = try LeaderKeyRequest(body).leader else { return _ = try user() }
      try read(leader.key)
      try write(leader.key)
    case .leader, .observe:
      let (prefix, end) = QueueKeys.bounds(try LeaderRequest(body).name)
      try read(prefix, end)
    // No rule: nobody.
    default: throw StatusError.permissionDenied
    }
  }

  /// The key of a lease that is yet to be granted is judged when it is put.
  private func takePlace(_ name: [UInt8], _ lease: Int64) throws {
    let (prefix, end) = QueueKeys.bounds(name)
    try read(prefix, end)
    if lease != 0 { try write(QueueKeys.key(name, lease: lease)) }
  }

  /// An empty key is a zero byte.
  package func judge(_ request: WatchCreateView) throws(StatusError) {
    if request.key.isEmpty {
      let found: StatusError? = withUnsafeBytes(of: UInt8(0)) { key in
        refusal { () throws(StatusError) in try read(key, request.rangeEnd) }
      }
      if let found { throw found }
    } else {
      try read(request.key, request.rangeEnd)
    }
  }

  private func judge(_ command: PutCommand) throws {
    let one = UnsafeRawBufferPointer(start: nil, count: 0)
    try write(command.key, one)
    if command.prevKV { try read(command.key, one) }
    if command.lease != 0 { try writeKeys(of: command.lease) }
  }

  private func judge(_ command: DeleteRangeCommand) throws(StatusError) {
    try write(command.key, command.rangeEnd)
    if command.prevKV { try read(command.key, command.rangeEnd) }
  }

  /// All of it, whichever branch will run.
  private func judge(_ transaction: Transaction) throws {
    _ = try current()
    for comparison in transaction.comparisons { try read(comparison.key, comparison.rangeEnd) }
    for operation in transaction.success + transaction.failure {
      switch operation {
      case .range(let query): try read(query.key, query.rangeEnd)
      case .put(let command): try judge(command)
      case .deleteRange(let command): try judge(command)
      case .transaction(let nested): try judge(nested)
      case .none: break
      }
    }
  }
}

extension CommandTag {
  /// The call that a client has it put into the log by; nil where that is none of theirs.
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

  /// No request of a client's comes into the log as this.
  var isOfServers: Bool {
    switch self {
    case .leaseCheckpoint, .noSpace, .memberAttributes, .configChange, .configChangeV2: true
    default: false
    }
  }
}
