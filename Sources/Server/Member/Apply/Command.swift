// The format of a log entry: the version of the rules that apply to it, a tag, and the request's original protobuf
// bytes. An empty entry is a no-op.
//
//   offset  size
//   0       1     version of the rules, see CommandRules; plus 128 if a proposal ID follows
//   1       1     tag: 1 = put, 2 = delete range, 3 = transaction, 4 = compaction, 5 = lease grant, 6 = lease revoke,
//                 7 = lease checkpoint, 8 = alarm, 9 = the NOSPACE alarm that replaces a rejected request,
//                 10 = a member's published attributes, 12 = a change of the v2 API's keys,
//                 14 and 15 = a membership change, in Raft's older and newer encoding,
//                 16 to 26 = etcd's requests that change users and roles, in the order of the cases below,
//                 27 = a login, 28 = another command together with its proposer: see Caller.swift
//   2       16    the proposal ID, if any: see `ProposalID`
//   rest          the request message
//
// Releases without clustering wrote no proposal IDs: a single member responds in log order.
import NeedletailBackend
import NeedletailSystem
import NeedletailMVCC
import NeedletailMessages

package enum CommandTag: UInt8, Sendable {
  case put = 1
  case deleteRange = 2
  case txn = 3
  case compact = 4
  case leaseGrant = 5
  case leaseRevoke = 6
  case leaseCheckpoint = 7
  case alarm = 8
  case noSpace = 9
  case memberAttributes = 10
  case v2 = 12
  case configChange = 14
  case configChangeV2 = 15
  case authEnable = 16
  case authDisable = 17
  case userAdd = 18
  case userDelete = 19
  case userChangePassword = 20
  case userGrantRole = 21
  case userRevokeRole = 22
  case roleAdd = 23
  case roleDelete = 24
  case roleGrantPermission = 25
  case roleRevokePermission = 26
  case authenticate = 27
  case called = 28

  /// Whether the command changes the member table. Such a command changes no key.
  var concernsMembers: Bool { self == .memberAttributes || self == .configChange || self == .configChangeV2 }

  /// Whether the command concerns users and roles. Such a command changes no key.
  var concernsUsers: Bool { rawValue >= CommandTag.authEnable.rawValue }

  /// The tag of an RPC that changes users or roles. Nil for other RPCs.
  package init?(changingUsers rpc: RPC) {
    let tags = (CommandTag.authEnable.rawValue...CommandTag.roleRevokePermission.rawValue).compactMap(CommandTag.init)
    guard let tag = tags.first(where: { $0.rpc == rpc }) else { return nil }
    self = tag
  }
}

/// A proposal's ID. It matches an applied entry to the waiting client, whichever member appended the entry to the log.
package struct ProposalID: Equatable, Sendable {
  package static let size = 16

  /// Random for each incarnation of a process.
  package var origin: UInt64
  /// The sequence number among that process's proposals.
  package var sequence: UInt64

  package init(origin: UInt64, sequence: UInt64) {
    self.origin = origin
    self.sequence = sequence
  }

  /// `bytes` must have at least `size` bytes.
  init(_ bytes: UnsafeRawBufferPointer) {
    origin = UInt64(littleEndian: bytes.loadUnaligned(as: UInt64.self))
    sequence = UInt64(littleEndian: bytes.loadUnaligned(fromByteOffset: 8, as: UInt64.self))
  }

  func store(to memory: UnsafeMutableRawPointer) {
    memory.storeBytes(of: origin.littleEndian, as: UInt64.self)
    memory.storeBytes(of: sequence.littleEndian, toByteOffset: 8, as: UInt64.self)
  }
}

/// A parsed command; `request` points into the entry.
package struct Command {
  /// The size of the header without the proposal ID.
  package static let headSize = 2
  static let headerSizeWithID = headSize + ProposalID.size
  static let proposalIDBit: UInt8 = 128

  package var rules: CommandRules
  package var tag: CommandTag
  package var name: ProposalID?
  /// An entry records its proposer only if authentication was enabled when it was proposed.
  package private(set) var proposer = Proposer.nobody
  package var request: UnsafeRawBufferPointer

  package init(_ bytes: UnsafeRawBufferPointer) throws(MVCCError) {
    guard bytes.count >= Command.headSize, bytes[0] & ~Command.proposalIDBit > 0, bytes[1] > 0 else {
      throw .corrupt("invalid command header")
    }
    let version = bytes[0] & ~Command.proposalIDBit
    guard let rules = CommandRules(rawValue: version) else { throw .unknownCommand("command version \(version)") }
    guard let tag = CommandTag(rawValue: bytes[1]) else { throw .unknownCommand("command kind \(bytes[1])") }
    self.rules = rules
    self.tag = tag
    let isNamed = bytes[0] & Command.proposalIDBit != 0
    guard !isNamed || bytes.count >= Command.headerSizeWithID else { throw .corrupt("truncated proposal ID") }
    name = isNamed ? ProposalID(UnsafeRawBufferPointer(rebasing: bytes[Command.headSize...])) : nil
    request = UnsafeRawBufferPointer(rebasing: bytes[(isNamed ? Command.headerSizeWithID : Command.headSize)...])
    guard tag == .called else { return }
    guard let (proposer, tag, request) = Proposer.read(request) else {
      throw .corrupt("malformed proposer of a command")
    }
    (self.proposer, self.tag, self.request) = (proposer, tag, request)
  }

  /// The proposal ID in an entry's bytes, or nil if they have none.
  package static func name(of bytes: UnsafeRawBufferPointer) -> ProposalID? {
    guard bytes.count >= headerSizeWithID, bytes[0] & proposalIDBit != 0 else { return nil }
    return ProposalID(UnsafeRawBufferPointer(rebasing: bytes[headSize...]))
  }

  /// The key of a put or a `GuardedRequest`. Nil for any other entry, and for an unusual encoding.
  package static func key(ofSingleWrite bytes: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer? {
    guard bytes.count > headerSizeWithID, bytes[0] & proposalIDBit != 0 else { return nil }
    var (tag, request) = (bytes[1], UnsafeRawBufferPointer(rebasing: bytes[headerSizeWithID...]))
    if tag == CommandTag.called.rawValue, let (_, inner, rest) = Proposer.read(request) {
      (tag, request) = (inner.rawValue, rest)
    }
    if tag == CommandTag.txn.rawValue { return GuardedRequest(request)?.key }
    return tag == CommandTag.put.rawValue ? request.takeShortField(1) : nil
  }

  /// The lease that an entry grants or revokes.
  static func lease(changedBy bytes: UnsafeRawBufferPointer) -> Int64? {
    guard bytes.count > headSize, let tag = CommandTag(rawValue: bytes[1]),
      tag == .leaseGrant || tag == .leaseRevoke || tag == .called, let command = try? Command(bytes),
      command.tag != .leaseCheckpoint
    else { return nil }
    return try? command.leaseEvents().first?.id
  }

  /// Applies the command and appends the response body. The result depends only on the store and the command's bytes,
  /// so it is the same on every member and in every replay.
  package func apply(
    _ writer: StoreWriter, _ batch: WriteBatch, term: UInt64, into out: inout OutBuffer
  ) throws(MVCCError) {
    writer.setNextCommand(rules: rules)
    switch tag {
    case .put:
      guard let request = try? PutRequestView(request) else { throw .corrupt("malformed put command") }
      try writer.put(batch, PutCommand(request), term: term, into: &out)
    case .deleteRange:
      guard let request = try? DeleteRangeRequestView(request) else {
        throw .corrupt("malformed delete command")
      }
      try writer.deleteRange(batch, DeleteRangeCommand(request), term: term, into: &out)
    case .txn:
      if let write = GuardedWrite(request) { return try writer.transaction(batch, write, term: term, into: &out) }
      guard let transaction = try? Transaction(parsing: request) else {
        throw .corrupt("malformed transaction command")
      }
      try writer.transaction(batch, transaction, term: term, into: &out)
    case .compact:
      guard let request = try? CompactionRequest(request) else {
        throw .corrupt("malformed compaction command")
      }
      try writer.compact(batch, to: request.revision, term: term, into: &out)
    case .leaseGrant:
      let request = try leaseGrant()
      try writer.grantLease(batch, request.id, ttl: request.ttl, term: term, into: &out)
    case .leaseRevoke:
      try writer.revokeLease(batch, try revokedLease(), term: term, into: &out)
    case .leaseCheckpoint:
      for lease in try leaseCheckpoints() {
        try writer.checkpointLease(batch, lease.id, remaining: lease.remainingTTL)
      }
    case .alarm:
      try applyAlarm(writer, batch, term: term, into: &out)
    case .noSpace:
      let member: AlarmMember
      do { member = try AlarmMember(request) } catch { throw .corrupt("malformed alarm command") }
      if !mutant(.noSpaceOnlyRefuses) { try writer.raise(batch, Alarm(.noSpace, member: member.memberID)) }
      // The alarm stays raised. The error is the response to the request that this command replaced.
      throw .noSpace
    case .v2: try writer.applyV2(batch, try V2Command(parsing: request), into: &out)
    case .memberAttributes, .configChange, .configChangeV2:
      throw .corrupt("unexpected membership change among key-value commands")
    case .authEnable, .authDisable, .userAdd, .userDelete, .userChangePassword, .userGrantRole, .userRevokeRole,
      .roleAdd,
      .roleDelete, .roleGrantPermission, .roleRevokePermission, .authenticate, .called:
      throw .corrupt("unexpected user or role change among key-value commands")
    }
  }
}

extension Command {
  private func applyAlarm(
    _ writer: StoreWriter, _ batch: WriteBatch, term: UInt64, into out: inout OutBuffer
  ) throws(MVCCError) {
    guard let request = try? AlarmRequest(request),
      let action = AlarmRequest.Action(rawValue: request.rawAction), action != .get
    else { throw .corrupt("malformed alarm command") }
    guard let kind = Alarm.Kind(rawValue: UInt32(bitPattern: request.member.alarm)) else {
      return writer.appendEmptyAlarmResponse(term: term, into: &out)
    }
    let alarm = Alarm(kind, member: request.member.memberID)
    if action == .activate {
      try writer.raise(batch, alarm, term: term, into: &out)
    } else {
      try writer.lower(batch, alarm, term: term, into: &out)
    }
  }
}

extension Command {
  /// The revision of a physical compaction, whose response waits until the rows are removed.
  var physicalRevision: UInt64? {
    guard tag == .compact, let request = try? CompactionRequest(request), request.physical, request.revision > 0
    else { return nil }
    return UInt64(clamping: request.revision)
  }
}

extension Command {
  private static var brokenLease: MVCCError { .corrupt("malformed lease command") }

  private func leaseGrant() throws(MVCCError) -> LeaseGrantRequest {
    do { return try LeaseGrantRequest(request) } catch { throw Command.brokenLease }
  }

  private func revokedLease() throws(MVCCError) -> Int64 {
    do { return try LeaseRequest(request).id } catch { throw Command.brokenLease }
  }

  private func leaseCheckpoints() throws(MVCCError) -> [LeaseCheckpoint] {
    do { return try LeaseCheckpointRequest(request).checkpoints } catch { throw Command.brokenLease }
  }

  /// The events that `Leases` needs once the command is published.
  func leaseEvents() throws(MVCCError) -> [LeaseEvent] {
    switch tag {
    case .leaseGrant:
      let request = try leaseGrant()
      return [LeaseEvent(kind: .granted, id: request.id, number: request.ttl)]
    case .leaseRevoke: return [LeaseEvent(kind: .revoked, id: try revokedLease(), number: 0)]
    case .leaseCheckpoint:
      return try leaseCheckpoints().map { LeaseEvent(kind: .checkpointed, id: $0.id, number: $0.remainingTTL) }
    default: return []
    }
  }
}

/// A change of a lease, for the code that tracks lease deadlines.
package struct LeaseEvent: Sendable {
  package enum Kind: Sendable {
    case granted, revoked, checkpointed
  }

  package var kind: Kind
  package var id: Int64
  /// The TTL or the remaining TTL, in seconds.
  package var number: Int64
}

extension StatusError {
  package init(_ error: MVCCError) {
    self =
      error == .storage(.notInMemory)
      ? .notInMemory : .init(StatusCode(rawValue: error.code) ?? .unknown, error.message)
  }

  /// The call must wait for the disk. No client sees this.
  package static var notInMemory: StatusError { StatusError(.internal, "needletail: a page is not in memory") }
}

extension AlarmMember {
  package init(_ alarm: Alarm) { self.init(memberID: alarm.member, alarm: Int32(alarm.kind.rawValue)) }
}
