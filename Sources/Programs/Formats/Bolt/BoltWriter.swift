// Writes a new bbolt file sequentially, one bucket after the other. Each tree is built bottom-up, so memory holds one
// node per level, whatever the file's size.
//
//   page 0, 1   meta pages, written last
//   page 2      an empty free list
//   page 3…     nodes, each after its children; the last is the root of the bucket names
import NeedletailSystem

/// Used by one thread. After an error, the file is incomplete and the writer must be discarded.
package final class BoltWriter {
  package static let pageSize = 4096
  /// bbolt's limit.
  private static let keyMax = 32768
  /// A leaf with two such values stays within what `BoltFile` reads.
  private static let valueMax = 256 << 20
  private static let freeListPage: UInt64 = 2
  private static let bufferSize = 1 << 20

  private let file: File<BoltError>
  /// Pages that are not written yet. They end before `nextPage`.
  private var buffer: [UInt8] = []
  private var nextPage = BoltWriter.freeListPage + 1
  private var roots: [[UInt8]: UInt64] = [:]
  private var bucket: [UInt8]?
  private var leaf = BoltNode(isLeaf: true)
  /// The unfinished branch of each level, lowest first.
  private var branches: [BoltNode] = []
  private var lastKey: [UInt8] = []

  /// `descriptor` is an empty file. The caller syncs and closes it.
  package init(descriptor: Int32) { file = File(descriptor) }

  /// Ends the current bucket and begins another. Buckets may come in any order.
  package func begin(bucket name: String) throws(BoltError) {
    try endBucket()
    guard roots[Array(name.utf8)] == nil else { throw .rejected("bucket \(name) exists already") }
    bucket = Array(name.utf8)
  }

  /// Adds a pair to the current bucket. Keys must ascend.
  package func add(_ key: [UInt8], _ value: [UInt8]) throws(BoltError) {
    guard bucket != nil else { throw .rejected("a pair is outside any bucket") }
    try add(key, value, isBucket: false)
  }

  /// Completes the file and returns its size in bytes.
  package func finish() throws(BoltError) -> UInt64 {
    try endBucket()
    for (name, root) in roots.sorted(by: { $0.key.lexicographicallyPrecedes($1.key) }) {
      var header: [UInt8] = []
      header.appendNumber(root)
      // The bucket's sequence number.
      header.appendNumber(UInt64(0))
      try add(name, header, isBucket: true)
    }
    let root = try endTree()
    try flush()
    var start: [UInt8] = []
    for page: UInt64 in [0, 1] {
      start.appendPageHeader(page, .meta)
      start += BoltMeta.encode(root: root, freeList: BoltWriter.freeListPage, pages: nextPage, transaction: page)
      start.padToPage()
    }
    start.appendPageHeader(BoltWriter.freeListPage, .freeList)
    start.padToPage()
    try file.write(start, at: 0)
    return nextPage * UInt64(BoltWriter.pageSize)
  }

  private func add(_ key: [UInt8], _ value: [UInt8], isBucket: Bool) throws(BoltError) {
    guard (1...BoltWriter.keyMax).contains(key.count), value.count <= BoltWriter.valueMax else {
      throw .rejected("a key of \(key.count) bytes with a value of \(value.count) bytes is out of range")
    }
    guard lastKey.lexicographicallyPrecedes(key) else { throw .rejected("keys are not in ascending order") }
    lastKey.removeAll(keepingCapacity: true)
    lastKey.append(contentsOf: key)
    // With one pair per leaf, values of just over half a page would double the file's size.
    if leaf.count >= 2, !leaf.hasRoom(for: key.count + value.count) {
      try link(leaf.firstKey, try store(leaf), level: 0)
      leaf.removeAll()
    }
    leaf.append(key, value, isBucket: isBucket)
  }

  /// Adds a child to the branch of `level`.
  private func link(_ key: [UInt8], _ child: UInt64, level: Int) throws(BoltError) {
    if level == branches.count { branches.append(BoltNode(isLeaf: false)) }
    if branches[level].count >= 3, !branches[level].hasRoom(for: key.count) {
      // bbolt requires two children per branch. This child may be the next branch's last, so move one more into it.
      var full = branches[level]
      branches[level] = full.splitOffLast()
      try link(full.firstKey, try store(full), level: level + 1)
    }
    branches[level].append(key, child: child)
  }

  private func endBucket() throws(BoltError) {
    guard let name = bucket else { return }
    roots[name] = try endTree()
    bucket = nil
  }

  /// Stores the unfinished nodes and returns the root's page.
  private func endTree() throws(BoltError) -> UInt64 {
    var (key, page) = (leaf.firstKey, try store(leaf))
    var level = 0
    while level < branches.count {
      try link(key, page, level: level)
      (key, page) = (branches[level].firstKey, try store(branches[level]))
      level += 1
    }
    leaf.removeAll()
    branches = []
    lastKey = []
    return page
  }

  /// Returns the node's first page.
  private func store(_ node: BoltNode) throws(BoltError) -> UInt64 {
    let page = nextPage
    node.encode(page: page, to: &buffer)
    nextPage += UInt64(node.pages)
    if buffer.count >= BoltWriter.bufferSize { try flush() }
    return page
  }

  private func flush() throws(BoltError) {
    try file.write(buffer, at: Int(nextPage) * BoltWriter.pageSize - buffer.count)
    buffer.removeAll(keepingCapacity: true)
  }
}
