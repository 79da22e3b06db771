// The write commands of simulated clients, and their encoding for the log.

import NeedletailClient
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages

struct ClusterCommand: Equatable {
  enum Kind: Equatable {
    case put(value: [UInt8], lease: Int64 = 0)
    /// An empty `end` deletes only the key.
    case delete(end: [UInt8])
    /// Puts `value` if the key's modification revision is `mod`. Otherwise puts `otherwise` under `otherKey`.
    case transaction(mod: Int64, value: [UInt8], otherwise: [UInt8], otherKey: [UInt8])
    case compact(Int64)
    case grant(lease: Int64, ttl: Int64)
    case revoke(lease: Int64)
    /// Replaces a request that would exceed a member's quota.
    case raiseNoSpace(member: UInt64)
    case disarm(member: UInt64)
    case auth(AuthChange)
    /// A TxnRequest of the Lock and Election services.
    case recipe([UInt8])
  }

  /// Matches the response to the client's request.
  var id: UInt64
  var key: [UInt8] = []
  var kind: Kind

  var rpc: RPC { request.tag.rpc ?? .alarm }

  var request: (tag: CommandTag, body: [UInt8]) {
    switch kind {
    case .put(let value, let lease):
      var request = PutRequest(key: key, value: value)
      request.lease = lease
      request.prevKV = true
      return (.put, request.encoded())
    case .delete(let end):
      var request = DeleteRangeRequest(end.isEmpty ? .key(key) : .range(key, end: end))
      request.prevKV = true
      return (.deleteRange, request.encoded())
    case .transaction(let mod, let value, let otherwise, let otherKey):
      let request = TxnRequest(
        if: [Compare(.key(key), .equal, .modRevision(mod))],
        then: [.put(PutRequest(key: key, value: value)), .range(RangeRequest(.key(otherKey)))],
        else: [.range(RangeRequest(.key(key))), .put(PutRequest(key: otherKey, value: otherwise))])
      return (.txn, request.encoded())
    case .compact(let revision): return (.compact, CompactionRequest(revision).encoded())
    case .grant(let lease, let ttl): return (.leaseGrant, LeaseGrantRequest(ttl: ttl, id: lease).encoded())
    case .revoke(let lease): return (.leaseRevoke, LeaseRequest(lease).encoded())
    case .raiseNoSpace(let member): return (.noSpace, AlarmMember(Alarm(.noSpace, member: member)).encoded())
    case .disarm(let member):
      return (.alarm, AlarmRequest(.deactivate, AlarmMember(Alarm(.noSpace, member: member))).encoded())
    case .auth(let change): return change.request
    case .recipe(let transaction): return (.txn, transaction)
    }
  }

  /// A protobuf field that no message has (15, fixed64), and the high half of its value.
  private static let marker: [UInt8] = [0x79, 0xFF, 0xFE, 0xFD, 0xFC]

  /// The request message with a trailing field that holds `number`, so an entry can be traced on every member.
  func body(for number: Int) -> [UInt8] { request.body + Self.marker + [UInt8](number: UInt64(number)).suffix(4) }

  static func requestNumber(in body: UnsafeRawBufferPointer) -> Int? {
    body.suffix(9).starts(with: marker) ? Int(Array(body.suffix(4)).number) : nil
  }

  /// The server's estimate of the command's quota cost.
  func cost() throws -> Int {
    let (tag, body) = request
    return try body.withUnsafeBytes { body in
      switch tag {
      case .put: Transaction.cost(of: PutCommand(try PutRequestView(body)))
      case .txn: try Transaction(parsing: body).putCost
      case .leaseGrant: Quota.leaseCost
      default: 0
      }
    }
  }
}
