// Reads the v2 API's tree, from a reader's snapshot or from a batch.
import NeedletailBackend
import NeedletailSystem

struct V2View {
  /// Nil if no v2 command was ever applied.
  let tree: TreeView?

  func find(_ row: [UInt8]) throws(MVCCError) -> UnsafeRawBufferPointer? {
    guard let tree else { return nil }
    // Row keys are never empty.
    return try row.span.withUnsafeBytes { (name) throws(MVCCError) in try tree.find(name) }
  }

  var index: UInt64 {
    get throws(MVCCError) {
      guard let row = try find(V2Row.index) else { return 0 }
      guard row.count == 8 else { throw .corrupt("malformed v2 index") }
      return UInt64(littleEndian: row.loadUnaligned(as: UInt64.self))
    }
  }

  func node(_ path: V2Path) throws(MVCCError) -> V2Node? {
    if path.isRoot { return .root }
    guard path.depth <= V2Path.depthMax, let row = try find(V2Row.node(path)) else { return nil }
    return try V2Node(row: row)
  }

  /// Throws a `V2Failure` that names the first missing segment, or an ancestor that is a file.
  func existing(_ path: V2Path) throws -> V2Node {
    if let node = try node(path) { return node }
    for beginning in path.beginnings {
      guard let node = try node(beginning) else {
        throw V2Failure(.keyNotFound, beginning.text, index: try index)
      }
      guard node.isDirectory else { throw V2Failure(.notADirectory, beginning.text, index: try index) }
    }
    throw V2Failure(.keyNotFound, path.text, index: try index)
  }

  func hasChildren(_ path: V2Path) throws(MVCCError) -> Bool {
    try first(V2Row.below(path)) != nil
  }

  /// The key of the first row that has `prefix`.
  func first(_ prefix: [UInt8]) throws(MVCCError) -> [UInt8]? {
    guard let tree else { return nil }
    var cursor = tree.cursor()
    let isFound = try prefix.span.withUnsafeBytes { (name) throws(MVCCError) in try cursor.move(to: name) }
    guard isFound else { return nil }
    let name = try cursor.name
    return name.starts(with: prefix) ? Array(name) : nil
  }

  /// The earliest expiry row, if any.
  func nextExpiry() throws(MVCCError) -> (time_ns: Int64, path: V2Path, row: [UInt8])? {
    guard let row = try first(V2Row.expiries) else { return nil }
    guard row.count >= V2Row.expiryPrefix else { throw .corrupt("malformed v2 expiry record") }
    let time = row[1..<V2Row.expiryPrefix].reduce(UInt64(0)) { $0 << 8 | UInt64($1) }
    return (Int64(clamping: time), V2Path(stored: row[V2Row.expiryPrefix...]), row)
  }
}

/// Builds the response for a directory by recursive descent. Throws if it exceeds its limits.
struct V2Listing {
  let view: V2View
  let isRecursive: Bool
  let now_ns: Int64
  /// The number of nodes that may still be visited.
  var nodesLeft: Int
  let nodesMax: Int
  let bytesMax: Int
  let goesOn: ContinuationCheck

  mutating func append(_ node: V2Node, _ path: V2Path, to out: inout OutBuffer) throws(MVCCError) {
    guard node.isDirectory else { return node.append(path, now_ns: now_ns, to: &out) }
    // A directory that is too large fails before any work. The caller may then repeat the listing on another thread.
    if let tree = view.tree, case let first = V2Row.below(path) {
      let (start, end) = (
        try first.withBytes(tree.position),
        try (first.dropLast() + [UInt8(ascii: "0")] as [UInt8]).withBytes(tree.position)
      )
      guard end &- start <= UInt64(nodesLeft) else { throw .scanLimitExceeded(limit: nodesMax) }
    }
    var object = JSONObject()
    path.bytes.withBytes { node.appendHead(key: $0, value: nil, now_ns: now_ns, &object, &out) }
    try appendNodes(of: path, &object, &out)
    node.appendTail(&object, &out)
  }

  /// Omits nodes whose name begins with "_". Descends at most `V2Path.depthMax` levels; no command creates deeper
  /// nodes.
  private mutating func appendNodes(
    of path: V2Path, _ object: inout JSONObject, _ out: inout OutBuffer
  ) throws(MVCCError) {
    guard let tree = view.tree, path.depth < V2Path.depthMax else { return }
    let prefix = V2Row.below(path)
    var cursor = tree.cursor()
    var isThere = try prefix.span.withUnsafeBytes { (name) throws(MVCCError) in try cursor.move(to: name) }
    var isFirst = true
    while isThere {
      let name = try cursor.name
      guard prefix.withBytes(name.hasPrefix) else { break }
      try count(out)
      if name.count > prefix.count, name[prefix.count] != UInt8(ascii: "_") {
        if isFirst { object.begin("nodes", &out) }
        out.append(byte: UInt8(ascii: exchange(&isFirst, with: false) ? "[" : ","))
        let (key, row) = (name.after(V2Row.nodePrefix), try cursor.record)
        var (node, child) = (try V2Node(row: row, copiesValue: false), JSONObject())
        node.appendHead(key: key, value: row.after(V2Node.headSize), now_ns: now_ns, &child, &out)
        if node.isDirectory, isRecursive { try appendNodes(of: V2Path(stored: key), &child, &out) }
        node.appendTail(&child, &out)
      }
      isThere = try cursor.step()
    }
    if !isFirst { out.append("]") }
  }

  private mutating func count(_ out: OutBuffer) throws(MVCCError) {
    nodesLeft -= 1
    guard nodesLeft >= 0 else { throw .scanLimitExceeded(limit: nodesMax) }
    guard out.count <= bytesMax else { throw .responseTooLarge(limit: bytesMax) }
    guard nodesLeft % 1_024 != 0 || goesOn() else { throw .givenUp }
  }
}
