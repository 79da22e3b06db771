// The public transaction request types and their encoding.

import NeedletailMessages

/// The response to a transaction.
public typealias TxnResponse = NeedletailMessages.TxnResponse
/// The response to one operation of a transaction.
public typealias TxnAnswer = NeedletailMessages.TxnAnswer

/// A condition on a key, or on every key of a range.
public struct Compare: Sendable, Equatable {
  /// The comparison operator.
  public enum Relation: Int64, Sendable {
    case equal = 0
    case greater = 1
    case less = 2
    case notEqual = 3
  }

  /// The field to compare and the constant to compare it with. For a missing key, the numeric fields are 0 and any
  /// comparison of the value fails.
  public enum Target: Sendable, Equatable {
    case version(Int64)
    case createRevision(Int64)
    case modRevision(Int64)
    case value([UInt8])
    case lease(Int64)
  }

  /// The keys to compare. Every key in a range must satisfy the condition.
  public var keys: KeyRange
  /// The comparison operator.
  public var relation: Relation
  /// The field to compare and the constant.
  public var target: Target

  /// Creates a condition that compares the `target` field of each key with its constant, using `relation`.
  public init(_ keys: KeyRange, _ relation: Relation, _ target: Target) {
    self.keys = keys
    self.relation = relation
    self.target = target
  }

  fileprivate func append(to message: inout MessageBytes) {
    let (key, rangeEnd) = keys.bounds
    message.integer(1, relation.rawValue)
    switch target {
    case .version: break
    case .createRevision: message.integer(2, 1)
    case .modRevision: message.integer(2, 2)
    case .value: message.integer(2, 3)
    case .lease: message.integer(2, 4)
    }
    message.bytes(3, key)
    switch target {
    case .version(let number): message.integer(4, number)
    case .createRevision(let number): message.integer(5, number)
    case .modRevision(let number): message.integer(6, number)
    case .value(let value): message.bytes(7, value)
    case .lease(let number): message.integer(8, number)
    }
    message.bytes(64, rangeEnd)
  }
}

/// One operation of a transaction.
public enum TxnOperation: Sendable, Equatable {
  case range(RangeRequest)
  case put(PutRequest)
  case deleteRange(DeleteRangeRequest)
  case txn(TxnRequest)

  fileprivate var encoded: (field: Int, body: [UInt8]) {
    switch self {
    case .range(let request): (1, request.encoded())
    case .put(let request): (2, request.encoded())
    case .deleteRange(let request): (3, request.encoded())
    case .txn(let request): (4, request.encoded())
    }
  }
}

/// A transaction that executes `success` if all comparisons hold and `failure` otherwise, atomically at one revision.
public struct TxnRequest: Sendable, Equatable {
  /// The conditions for `success`. An empty list always holds.
  public var comparisons: [Compare]
  /// The operations to execute if all comparisons hold.
  public var success: [TxnOperation]
  /// The operations to execute if any comparison fails.
  public var failure: [TxnOperation]

  /// Creates a transaction. By default, the server accepts at most 128 operations per branch (`--max-txn-ops`).
  public init(if comparisons: [Compare] = [], then success: [TxnOperation] = [], else failure: [TxnOperation] = []) {
    self.comparisons = comparisons
    self.success = success
    self.failure = failure
  }

  /// True if neither branch writes. Such a transaction is safe to retry.
  var isReadOnly: Bool {
    (success + failure).allSatisfy { operation in
      switch operation {
      case .range: true
      case .txn(let nested): nested.isReadOnly
      case .put, .deleteRange: false
      }
    }
  }

  package func encoded() -> [UInt8] {
    var message = MessageBytes()
    for comparison in comparisons { message.message(1) { comparison.append(to: &$0) } }
    for (field, branch) in [(2, success), (3, failure)] {
      for operation in branch {
        let (kind, body) = operation.encoded
        message.message(field) { part in part.message(kind) { $0.raw(body) } }
      }
    }
    return message.content
  }
}

/// A simple protobuf encoder for nested messages that are not on a hot path.
struct MessageBytes {
  private(set) var content: [UInt8] = []

  mutating func integer(_ field: Int, _ value: Int64) {
    guard value != 0 else { return }
    varint(UInt64(field) << 3)
    varint(UInt64(bitPattern: value))
  }

  mutating func bytes(_ field: Int, _ value: [UInt8]) {
    guard !value.isEmpty else { return }
    message(field) { $0.raw(value) }
  }

  /// Appends a message field, even if the message is empty.
  mutating func message(_ field: Int, _ body: (inout MessageBytes) -> Void) {
    var part = MessageBytes()
    body(&part)
    varint(UInt64(field) << 3 | 2)
    varint(UInt64(part.content.count))
    content += part.content
  }

  mutating func raw(_ value: [UInt8]) { content += value }

  private mutating func varint(_ value: UInt64) { content += [UInt8](varint: value) }
}
