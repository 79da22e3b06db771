// An entry in the queue for a lock or an election: a key under the name, attached to a lease. The oldest key holds the
// lock or the leadership. This is etcd's recipe, so clients that run it themselves share the queue with clients that
// use these services.
import NeedletailMember
import NeedletailMessages

struct QueueEntry: Equatable, Sendable {
  /// The key range of the queue: [prefix, prefixEnd).
  let prefix: [UInt8]
  let prefixEnd: [UInt8]
  let key: [UInt8]
  /// The key's create revision. 0 until it is known.
  var revision: Int64 = 0
  /// The user who creates and deletes the key.
  let caller: Caller?

  init(name: [UInt8], lease: Int64, by caller: Caller?) {
    (prefix, prefixEnd) = QueueKeys.bounds(name)
    key = QueueKeys.key(name, lease: lease)
    self.caller = caller
  }

  /// The entry that a `LeaderKey` identifies.
  init(_ leader: LeaderKey, by caller: Caller?) {
    (prefix, prefixEnd) = QueueKeys.bounds(leader.name)
    self.caller = caller
    key = leader.key
    revision = leader.revision
  }

  // MARK: Transactions, as TxnRequests

  /// Creates the key. If the same lease has already created it, the key is written again unchanged.
  func entering(_ value: [UInt8], lease: Int64) -> [UInt8] {
    transaction(createdAt(0), then: put(value, lease), otherwise: rewrite)
  }

  /// Updates the value if the key still has this create revision.
  func showing(_ value: [UInt8], lease: Int64, returnsPrevious: Bool = false) -> [UInt8] {
    transaction(createdAt(revision), then: put(value, lease, returnsPrevious: returnsPrevious))
  }

  /// Writes the key again unchanged, if it still has this create revision.
  var claiming: [UInt8] { transaction(createdAt(revision), then: rewrite) }

  /// Deletes the key if it still has this create revision.
  var resigning: [UInt8] { transaction(createdAt(revision), then: deletion) }

  /// Deletes the key unless it has been written since.
  func leaving(writtenAt modRevision: Int64) -> [UInt8] { transaction(modifiedAt(modRevision), then: deletion) }

  /// TxnRequest {compare 1, success 2, failure 3}.
  private func transaction(_ compare: [UInt8], then operation: [UInt8], otherwise: [UInt8]? = nil) -> [UInt8] {
    Wire.message(1, compare) + Wire.message(2, operation) + (otherwise.map { Wire.message(3, $0) } ?? [])
  }

  /// Compare {result EQUAL, target CREATE = 1, key 3, create_revision 5}.
  private func createdAt(_ revision: Int64) -> [UInt8] {
    Wire.number(2, 1) + Wire.message(3, key) + Wire.number(5, UInt64(bitPattern: revision))
  }

  /// Compare {result EQUAL, target MOD = 2, key 3, mod_revision 6}.
  private func modifiedAt(_ revision: Int64) -> [UInt8] {
    Wire.number(2, 2) + Wire.message(3, key) + Wire.number(6, UInt64(bitPattern: revision))
  }

  /// RequestOp {request_put 2: {key 1, value 2, lease 3, prev_kv 4}}.
  private func put(_ value: [UInt8], _ lease: Int64, returnsPrevious: Bool = false) -> [UInt8] {
    let pair = Wire.message(1, key) + Wire.message(2, value) + Wire.number(3, UInt64(bitPattern: lease))
    return Wire.message(2, pair + (returnsPrevious ? Wire.number(4, 1) : []))
  }

  /// RequestOp {request_put 2: {key 1, prev_kv 4, ignore_value 5, ignore_lease 6}}.
  private var rewrite: [UInt8] { Wire.message(2, Wire.message(1, key) + (4...6).flatMap { Wire.number($0, 1) }) }

  /// RequestOp {request_delete_range 3: {key 1}}.
  private var deletion: [UInt8] { Wire.message(3, Wire.message(1, key)) }
}

/// A simple encoder for field numbers below 16. Not for hot paths.
private enum Wire {
  static func message(_ number: Int, _ body: [UInt8]) -> [UInt8] {
    ProtoWriter.bytes(ProtoWriter.size(delimited: body.count)) { writer in
      writer.open(number, count: body.count)
      body.withUnsafeBytes { writer.raw($0) }
    }
  }

  static func number(_ number: Int, _ value: UInt64) -> [UInt8] {
    ProtoWriter.bytes(ProtoWriter.size(field: value)) { $0.field(number, value) }
  }
}
