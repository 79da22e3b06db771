// A tree as a snapshot shows it: point lookups and order statistics.

import CDescent

/// A read-only tree at one snapshot. Trivial: copying it costs nothing and keeps nothing alive; it is valid while the
/// reader that made it stays pinned.
package struct TreeView {
  let source: PageSource
  let root: TreeRoot
  /// The common prefix of all keys, stored in the root page. Below the root, the fence keys imply the rest.
  let prefix: UnsafeRawPointer
  /// Negative if unknown, because the tree is empty, or its root is dirty or corrupt.
  let prefixLength: Int
  /// Points into the reader's state. Nil in a batch.
  let finger: UnsafeMutablePointer<Finger>?
  let id: TreeID

  init(source: PageSource, root: TreeRoot, finger: UnsafeMutablePointer<Finger>? = nil, id: TreeID = TreeID(0)) {
    (self.source, self.root, self.finger, self.id) = (source, root, finger, id)
    (prefix, prefixLength) = Self.knownPrefix(source, root)
  }

  private static func knownPrefix(_ source: PageSource, _ root: TreeRoot) -> (UnsafeRawPointer, Int) {
    guard root.page != 0, root.page < source.limit, root.level < depthLimit,
      let page = try? source.root(root),
      let prefix = try? storedPrefix(of: page, level: Int(root.level), source)
    else { return (source.base, -1) }
    return (prefix.baseAddress ?? source.base, prefix.count)
  }

  /// Live entries. O(1).
  package var count: UInt64 { root.live }

  /// Whether the reader's recent reads have missed the page cache.
  package var isCold: Bool { @inline(__always) get { source.isCold } }

  /// The value of `key`, or nil. O(log n), without locking or allocating.
  ///
  /// The bytes are in the mapped file, or in a batch's scratch pages. Throws `corrupt` if a page does not match its
  /// parent.
  @inline(never)
  package func get(_ key: UnsafeRawBufferPointer) throws(DatabaseError) -> UnsafeRawBufferPointer? {
    try finish(lookUp(key), key)
  }

  /// Whether the tree has `key`. Reads and verifies no value, unless it holds the rest of a long key.
  package func contains(_ key: UnsafeRawBufferPointer) throws(DatabaseError) -> Bool {
    guard key.count <= source.keyMax else { return try find(long: key).isFound }
    let result = lookUp(key).count
    guard result == NT_UNUSUAL else { return result != NT_MISSING }
    return try findChecked(key) != nil
  }

  /// The checked path of `get`, which handles every case and reports every error.
  @inline(never)
  func getChecked(_ key: UnsafeRawBufferPointer) throws(DatabaseError) -> UnsafeRawBufferPointer? {
    guard key.count <= source.keyMax else { return try getLong(key) }
    guard let (leaf, index) = try findChecked(key) else { return nil }
    return try source.value(of: leaf, index)
  }

  /// `visit` gets the level of each branch on the way, and the index of the chosen child.
  @inline(__always)
  func findChecked(
    _ key: UnsafeRawBufferPointer, visit: (_ level: Int, _ child: Int) -> Void = { _, _ in }
  ) throws(DatabaseError) -> (leaf: LeafPage, index: Int)? {
    guard root.page != 0, let bytes = key.baseAddress, key.count > 0 else { return nil }
    let length = key.count
    var page = try source.root(root)
    guard try hasTreePrefix(page, bytes, length) else { return nil }
    var level = Int(root.level)
    while level > 0 {
      let branch = BranchPage(page)
      let child = try source.childIndex(in: branch, bytes, length)
      visit(level, child)
      level &-= 1
      source.prefetchHeader(branch.child(child))
      page = try source.child(branch, child, level: level)
    }
    let leaf = LeafPage(page)
    guard _fastPath(leaf.isWellFormed(pageSize: source.pageSize) && leaf.prefixLength <= length) else {
      throw source.boundsError(page)
    }
    return leaf.find(bytes, length, tag: keyTag(bytes, length), pageSize: source.pageSize).map { (leaf, $0) }
  }

  /// Whether `key` begins with the common prefix of all keys: see `prefix`.
  @inline(__always) func hasTreePrefix(
    _ root: UnsafeRawPointer, _ key: UnsafeRawPointer, _ length: Int
  ) throws(DatabaseError) -> Bool {
    let prefix = try treePrefix(root)
    return prefix.count <= length && equalBytes(prefix.baseAddress.unsafelyUnwrapped, key, prefix.count)
  }

  @inline(__always) func treePrefix(_ root: UnsafeRawPointer) throws(DatabaseError) -> UnsafeRawBufferPointer {
    try Self.storedPrefix(of: root, level: Int(self.root.level), source)
  }

  @inline(__always) private static func storedPrefix(
    of page: UnsafeRawPointer, level: Int, _ source: PageSource
  ) throws(DatabaseError) -> UnsafeRawBufferPointer {
    if level == 0 {
      let leaf = LeafPage(page)
      guard leaf.isWellFormed(pageSize: source.pageSize) else { throw source.boundsError(page) }
      return UnsafeRawBufferPointer(start: leaf.prefix, count: leaf.prefixLength)
    }
    let branch = BranchPage(page)
    guard branch.isWellFormed(pageSize: source.pageSize) else { throw source.boundsError(page) }
    return UnsafeRawBufferPointer(start: branch.prefix, count: branch.prefixLength)
  }

  /// Identifies the leaf in which `key` belongs. A long key gets a number of its own, as if it had a leaf to itself.
  package func leaf(for key: UnsafeRawBufferPointer) throws(DatabaseError) -> UInt64 {
    guard key.count <= source.keyMax else { return ~(try rank(key)) }
    var path: UInt64 = 0
    _ = try findChecked(key) { path = path &* 65_537 &+ UInt64($1) }
    return path
  }

  /// Number of entries whose key is smaller than `key`. O(log n): branches know their children's counts.
  package func rank(_ key: UnsafeRawBufferPointer) throws(DatabaseError) -> UInt64 {
    key.count <= source.keyMax ? try storedRank(key) : try find(long: key).rank
  }

  func storedRank(_ key: UnsafeRawBufferPointer) throws(DatabaseError) -> UInt64 {
    guard root.page != 0, let bytes = key.baseAddress, key.count > 0 else { return 0 }
    let length = key.count
    var page = try source.root(root)
    let prefix = try treePrefix(page)
    let order = compareToPrefix(key, prefix)
    if order != 0 { return order < 0 ? 0 : root.live }
    var rank: UInt64 = 0
    var level = Int(root.level)
    while level > 0 {
      let branch = BranchPage(page)
      let index = try source.childIndex(in: branch, bytes, length)
      rank &+= branch.liveCount(before: index)
      level &-= 1
      page = try source.child(branch, index, level: level)
    }
    let leaf = LeafPage(page)
    guard leaf.isWellFormed(pageSize: source.pageSize), leaf.prefixLength <= length else {
      throw source.boundsError(page)
    }
    return rank &+ UInt64(leaf.search(bytes, length, pageSize: source.pageSize).index)
  }

  package func cursor() -> Cursor { Cursor(self) }
}
