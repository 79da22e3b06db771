// What the log says about a request. It never includes a value, a password or a token.
import NeedletailTransport

/// A copy of a `RequestOutline`, which outlives the request's bytes. It is trivial.
struct RequestSummary {
  private(set) var byteCount = 0
  private(set) var key = Excerpt()
  private(set) var rangeEnd = Excerpt()
  private(set) var limit: Int64 = 0
  private(set) var revision: Int64 = 0
  private(set) var operations = 0

  init() {}

  init(_ rpc: RPC, _ body: UnsafeRawBufferPointer) {
    let outline = RequestOutline(rpc, body)
    (byteCount, limit, revision, operations) = (body.count, outline.limit, outline.revision, outline.operations)
    key = Excerpt(outline.key)
    if !outline.rangeEnd.isEmpty { rangeEnd = Excerpt(outline.rangeEnd) }
  }

  /// The key of a Range that has a range end. For a get, this reads no further than its key.
  @inline(__always)
  static func keyOfScan(_ body: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer? {
    guard body.count > 2, body[0] == 1 << 3 | 2, body[1] < 0x80 else { return nil }
    let end = 2 &+ Int(body[1])
    return end < body.count && body[end] == 2 << 3 | 2 ? UnsafeRawBufferPointer(rebasing: body[2..<end]) : nil
  }
}

/// All that the log needs about a call besides its result. A call keeps one when it outlives its batch.
struct CallRecord {
  var request = RequestSummary()
  var client = ClientName()
  var past = CallPast()
}
