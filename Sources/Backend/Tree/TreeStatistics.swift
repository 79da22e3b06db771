// Figures about each tree: how deep, how full, how many bytes of what. Read from a pinned snapshot, so that readers and
// the writer go on; `check` proves more, and makes writers wait.

import CNeedletail

/// The statistics of one tree in a snapshot.
public struct TreeStatistics: Sendable, Equatable {
  /// The tree's name.
  public var name = ""
  /// The number of entries.
  public var entries: UInt64 = 0
  /// The height of the tree in pages, or 0 if it is empty.
  public var levels = 0
  /// The number of leaf pages.
  public var leafPages: UInt64 = 0
  /// The number of branch pages.
  public var branchPages: UInt64 = 0
  /// The number of values stored in overflow pages.
  public var overflowValues: UInt64 = 0
  /// The number of overflow pages.
  public var overflowPages: UInt64 = 0
  /// The bytes used in leaf pages, including headers.
  public var leafBytes: UInt64 = 0
  /// The bytes used in branch pages, including headers.
  public var branchBytes: UInt64 = 0
  /// The total length of all keys in bytes, before prefix compression.
  public var keyBytes: UInt64 = 0
  /// The total length of all values in bytes.
  public var valueBytes: UInt64 = 0

  /// The total number of pages in the tree.
  public var pages: UInt64 { leafPages + branchPages + overflowPages }
}

extension Database {
  /// Returns the statistics of every tree in the newest published state, in the order of `treeNames`. O(pages): it
  /// reads every leaf and branch page.
  ///
  /// Trees beyond the first 48 share pages. A shared page counts towards the tree that owns its first entry, and pages
  /// that hold tree names count towards the first of these trees. Throws `corrupt`, `readersFull`, `closed` or `inUse`.
  public func treeStatistics() throws(DatabaseError) -> [TreeStatistics] {
    let reader = try makeReader()
    defer { reader.free() }
    let view = reader.pin()
    defer { reader.unpin() }
    try view.checkOpen()
    var all: [TreeStatistics] = []
    for (i, name) in view.treeNames.prefix(namedTreesMax).enumerated() where !name.isEmpty {
      let tree = view.tree(TreeID(UInt8(i)))
      var figures = TreeStatistics()
      figures.name = name
      figures.entries = tree.count
      figures.levels = tree.root.page == 0 ? 0 : Int(tree.root.level) + 1
      if tree.root.page != 0 {
        try figures.add(tree.source, try tree.source.root(tree.root), level: Int(tree.root.level))
      }
      all.append(figures)
    }
    if let tree = view.sharedTree, tree.root.page != 0 { all += try SharedStatistics(tree).all }
    return all
  }
}

/// Figures of the trees that share one.
private struct SharedStatistics {
  private(set) var all: [TreeStatistics] = []
  private let source: PageSource
  private var byShare: [UInt32: TreeStatistics] = [:]

  init(_ tree: TreeView) throws(DatabaseError) {
    source = tree.source
    _ = try add(try source.root(tree.root), level: Int(tree.root.level))
    for name in try tree.sharedNames() {
      guard let share = try tree.share(named: name) else { continue }
      var figures = byShare[share] ?? TreeStatistics()
      figures.name = name
      figures.levels = figures.entries == 0 ? 0 : Int(tree.root.level) + 1
      all.append(figures)
    }
    guard !all.isEmpty else { return }
    for share in [0, UInt32.max] { all[0].addPages(of: byShare[share] ?? TreeStatistics()) }
  }

  /// A subtree. Returns whose its first entry is.
  private mutating func add(_ page: UnsafeRawPointer, level: Int) throws(DatabaseError) -> UInt32 {
    if level == 0 { return try addLeaf(page) }
    let branch = try source.branch(page)
    var first: UInt32?
    for i in 0...branch.count {
      let share = try add(try source.child(branch, i, level: level - 1), level: level - 1)
      first = first ?? share
    }
    byShare[first ?? 0, default: TreeStatistics()].add(branch, source)
    return first ?? 0
  }

  private mutating func addLeaf(_ page: UnsafeRawPointer) throws(DatabaseError) -> UInt32 {
    let leaf = try source.leaf(page)
    let n = leaf.count
    for i in 0..<n {
      let record = leaf.recordOffset(i, count: n)
      guard leaf.isRecordInside(record, pageSize: source.pageSize), leaf.keyLength(i) >= 4 else {
        throw source.damaged(page)
      }
    }
    let first = n == 0 ? 0 : leaf.share(0)
    byShare[first, default: TreeStatistics()].add(leaf)
    for i in 0..<n {
      let share = leaf.share(i)
      try byShare[share, default: TreeStatistics()].addEntry(i, of: leaf, count: n, source)
      byShare[share]?.entries += 1
      byShare[share]?.keyBytes -= 4
    }
    return first
  }
}

extension LeafPage {
  /// The first four bytes of a key, which has as many at least.
  fileprivate func share(_ i: Int) -> UInt32 {
    let ahead = min(4, prefixLength)
    var share: UInt64 = 0
    for j in 0..<ahead { share = share << 8 | UInt64(prefix.byte(j)) }
    return UInt32(truncatingIfNeeded: ahead == 4 ? share : share << (32 - 8 * ahead) | head(i) >> (32 + 8 * ahead))
  }
}

extension PageSource {
  fileprivate func branch(_ page: UnsafeRawPointer) throws(DatabaseError) -> BranchPage {
    let branch = BranchPage(page)
    guard branch.isWellFormed(pageSize: pageSize), branch.header.upper <= pageSize else { throw damaged(page) }
    return branch
  }

  fileprivate func leaf(_ page: UnsafeRawPointer) throws(DatabaseError) -> LeafPage {
    let leaf = LeafPage(page)
    guard leaf.isWellFormed(pageSize: pageSize) else { throw damaged(page) }
    return leaf
  }
}

extension TreeStatistics {
  /// A subtree. Levels strictly fall, so this ends on any file.
  mutating func add(
    _ source: PageSource, _ page: UnsafeRawPointer, level: Int
  ) throws(DatabaseError) {
    guard level > 0 else {
      let leaf = try source.leaf(page)
      add(leaf)
      let n = leaf.count
      for i in 0..<n { try addEntry(i, of: leaf, count: n, source) }
      return
    }
    let branch = try source.branch(page)
    add(branch, source)
    for i in 0...branch.count { try add(source, try source.child(branch, i, level: level - 1), level: level - 1) }
  }

  fileprivate mutating func add(_ branch: BranchPage, _ source: PageSource) {
    branchPages += 1
    branchBytes += UInt64(branch.lower + source.pageSize - branch.header.upper)
  }

  /// Without its entries.
  fileprivate mutating func add(_ leaf: LeafPage) {
    leafPages += 1
    leafBytes += UInt64(leaf.lower)
  }

  fileprivate mutating func addEntry(
    _ i: Int, of leaf: LeafPage, count n: Int, _ source: PageSource
  ) throws(DatabaseError) {
    let record = leaf.recordOffset(i, count: n)
    guard leaf.isRecordInside(record, pageSize: source.pageSize) else { throw source.damaged(leaf.page) }
    leafBytes += UInt64(leaf.recordLength(record))
    keyBytes += UInt64(leaf.keyLength(i))
    valueBytes += UInt64(try source.value(of: leaf, i).count)
    if leaf.keyLength(i) > source.keyMax {
      // Of a long key part is stored with the value.
      let rest = UInt64(try source.splitLong(try source.value(of: leaf, i), leaf).rest.count)
      keyBytes = keyBytes + rest - UInt64(labelSize)
      valueBytes -= rest + 4
    }
    guard let run = leaf.overflow(at: record) else { return }
    overflowValues += 1
    overflowPages += OverflowReference.pages(length: run.length, pageSize: source.pageSize)
  }

  /// The room that other entries take, and nothing else of them.
  fileprivate mutating func addPages(of other: TreeStatistics) {
    leafPages += other.leafPages
    branchPages += other.branchPages
    overflowPages += other.overflowPages
    leafBytes += other.leafBytes
    branchBytes += other.branchBytes
  }
}
