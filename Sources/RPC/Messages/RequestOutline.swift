// The keys of any request, for the log. Like the other views, it points into the request's bytes.

package struct RequestOutline {
  /// For a transaction, those of its first comparison or operation.
  package private(set) var key = UnsafeRawBufferPointer(start: nil, count: 0)
  package private(set) var rangeEnd = UnsafeRawBufferPointer(start: nil, count: 0)
  package private(set) var limit: Int64 = 0
  package private(set) var revision: Int64 = 0
  /// A transaction's operations in both branches, without nested ones.
  package private(set) var operations = 0

  /// A malformed request keeps what precedes its error.
  package init(_ rpc: RPC, _ body: UnsafeRawBufferPointer) { try? read(rpc, body) }

  private mutating func read(_ rpc: RPC, _ body: UnsafeRawBufferPointer, depth: Int = 0) throws(ProtoError) {
    switch rpc {
    case .range, .rangeStream: try readFields(through: 4, body)
    case .put: try readFields(through: 1, body)
    case .deleteRange: try readFields(through: 2, body)
    case .txn where depth < 4: try readTransaction(body, depth: depth)
    default: break
    }
  }

  /// These requests number their first fields alike. A call of their views from this module would make the compiler wrap
  /// each view in a second function, which costs a get 1% of its instructions.
  private mutating func readFields(through last: Int, _ body: UnsafeRawBufferPointer) throws(ProtoError) {
    var reader = ProtoReader(body)
    while let tag = try reader.nextTag() {
      switch tag.field <= last ? tag.field : 0 {
      case 1: key = try reader.bytes(tag)
      case 2: rangeEnd = try reader.bytes(tag)
      case 3: limit = try reader.int64(tag)
      case 4: revision = try reader.int64(tag)
      default: try reader.skip(tag)
      }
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
      case 3: key = try reader.bytes(tag)
      case 64: rangeEnd = try reader.bytes(tag)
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
}
