// What the log says about a request. It never includes a value, a password or a token.
import NeedletailTransport

/// A trivial struct, which outlives the request's bytes.
struct RequestSummary {
  private(set) var byteCount = 0
  /// For a transaction, those of its first comparison or operation.
  private(set) var key = Excerpt()
  private(set) var rangeEnd = Excerpt()
  private(set) var limit: Int64 = 0
  private(set) var revision: Int64 = 0
  /// A transaction's operations in both branches, without nested ones.
  private(set) var operations = 0

  init() {}

  /// A malformed request keeps what precedes its error.
  init(_ rpc: RPC, _ body: UnsafeRawBufferPointer) {
    byteCount = body.count
    try? read(rpc, body)
  }

  private mutating func read(_ rpc: RPC, _ body: UnsafeRawBufferPointer, depth: Int = 0) throws(ProtoError) {
    switch rpc {
    case .range, .rangeStream:
      let range = try RangeRequestView(body)
      (key, rangeEnd, limit, revision) = (Excerpt(range.key), Excerpt(range.rangeEnd), range.limit, range.revision)
    case .put: key = Excerpt(try PutRequestView(body).key)
    case .deleteRange:
      let deletion = try DeleteRangeRequestView(body)
      (key, rangeEnd) = (Excerpt(deletion.key), Excerpt(deletion.rangeEnd))
    case .txn where depth < 4: try readTransaction(body, depth: depth)
    default: break
    }
  }

  private mutating func readTransaction(_ body: UnsafeRawBufferPointer, depth: Int) throws(ProtoError) {
    var reader = ProtoReader(body)
    while let tag = try reader.nextTag() {
      guard tag.field <= 3 else {
        try reader.skip(tag)
        continue
      }
      let part = try reader.bytes(tag)
      if tag.field != 1, depth == 0 { operations += 1 }
      guard key.isEmpty else { continue }
      if tag.field == 1 { try readComparison(part) } else { try readOperation(part, depth: depth) }
    }
  }

  private mutating func readComparison(_ body: UnsafeRawBufferPointer) throws(ProtoError) {
    var reader = ProtoReader(body)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 3: key = Excerpt(try reader.bytes(tag))
      case 64: rangeEnd = Excerpt(try reader.bytes(tag))
      default: try reader.skip(tag)
      }
    }
  }

  private mutating func readOperation(_ body: UnsafeRawBufferPointer, depth: Int) throws(ProtoError) {
    var reader = ProtoReader(body)
    guard let tag = try reader.nextTag(), tag.field <= 4 else { return }
    let rpc: RPC = tag.field == 1 ? .range : tag.field == 2 ? .put : tag.field == 3 ? .deleteRange : .txn
    try read(rpc, try reader.bytes(tag), depth: depth + 1)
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
