// The response to a transaction: which branch ran, and the response of each of its operations.

/// The response to one operation of a transaction.
public enum TxnAnswer: Equatable, Sendable {
  case range(RangeResponse)
  case put(PutResponse)
  case deleteRange(DeleteRangeResponse)
  case txn(TxnResponse)
  /// A kind of response that this release does not recognise.
  case unknown
}

/// The response to a transaction.
public struct TxnResponse: Equatable, Sendable {
  /// The response header. Its revision is that of all the transaction's writes.
  public var header = ResponseHeader()
  /// Whether all comparisons held.
  public var succeeded = false
  /// The responses to the executed branch's operations, in order. Their headers hold only the revision.
  public var responses: [TxnAnswer] = []

  /// Creates an empty response.
  public init() {}

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    try self.init(message, depth: 1)
  }

  private init(_ message: UnsafeRawBufferPointer, depth: Int) throws(ProtoError) {
    // A response is never nested deeper than the server allows for requests.
    guard depth <= 256 else { throw .nestedTooDeeply }
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: header = try ResponseHeader(reader.bytes(tag))
      case 2: succeeded = try reader.bool(tag)
      case 3: responses.append(try TxnResponse.decodeResponse(reader.bytes(tag), depth: depth))
      default: try reader.skip(tag)
      }
    }
  }

  private static func decodeResponse(_ message: UnsafeRawBufferPointer, depth: Int) throws(ProtoError) -> TxnAnswer {
    var response = TxnAnswer.unknown
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: response = .range(try RangeResponse(reader.bytes(tag)))
      case 2: response = .put(try PutResponse(reader.bytes(tag)))
      case 3: response = .deleteRange(try DeleteRangeResponse(reader.bytes(tag)))
      case 4: response = .txn(try TxnResponse(reader.bytes(tag), depth: depth + 1))
      default: try reader.skip(tag)
      }
    }
    return response
  }
}
