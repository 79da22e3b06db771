// The depth, fill and size of each tree. They are read from a pinned snapshot, so unlike `check` this does not block
// the writer.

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
  /// The total length of all values in bytes, as they are stored.
  public var valueBytes: UInt64 = 0
  /// Whether the tree compresses its values.
  public var isCompressed = false
  /// The total length of all values in bytes, as a program reads them.
  public var uncompressedValueBytes: UInt64 = 0
  /// The total size of a compressed tree's dictionaries in bytes. They count as overflow values.
  public var dictionaryBytes: UInt64 = 0

  /// The total number of pages in the tree.
  public var pages: UInt64 { leafPages + branchPages + overflowPages }
}

extension Database {
  /// Returns the statistics of every tree in the newest published state, in the order of `treeNames`. O(pages): it
  /// reads every leaf and branch page, and the values of compressed trees.
  ///
  /// Trees beyond the first 48 share pages. A shared page counts towards the tree that owns its first entry, and pages
  /// that hold tree names count towards the first of these trees. Throws `corrupt`, `readersFull`, `closed` or `forked`.
  public func treeStatistics() throws(DatabaseError) -> [TreeStatistics] {
    try withPin(Self.treeStatistics(of:))
  }

  private static func treeStatistics(of view: SnapshotView) throws(DatabaseError) -> [TreeStatistics] {
    var all: [TreeStatistics] = []
    for (i, name) in view.treeNames.prefix(namedTreesMax).enumerated() where !name.isEmpty {
      let tree = view.tree(TreeID(UInt8(i)))
      var result = TreeStatistics()
      result.name = name
      result.entries = tree.count
      result.levels = tree.root.page == 0 ? 0 : Int(tree.root.level) + 1
      if tree.root.page != 0 {
        try result.add(tree.source, try tree.source.root(tree.root), level: Int(tree.root.level))
      }
      all.append(result)
    }
    if let tree = view.containerTree, tree.root.page != 0 { all += try PackedStatistics(tree).all }
    return try all.map(view.completing).compactMap { $0 }
  }
}

/// The statistics of the packed trees.
private struct PackedStatistics {
  private(set) var all: [TreeStatistics] = []
  private let source: PageSource
  private var byPackedID: [UInt32: TreeStatistics] = [:]

  init(_ tree: TreeView) throws(DatabaseError) {
    source = tree.source
    _ = try add(try source.root(tree.root), level: Int(tree.root.level))
    for name in try tree.packedNames() {
      guard let packedID = try tree.packedID(named: name) else { continue }
      var result = byPackedID[packedID] ?? TreeStatistics()
      result.name = name
      result.levels = result.entries == 0 ? 0 : Int(tree.root.level) + 1
      all.append(result)
    }
    guard let first = all.firstIndex(where: { $0.name != CompressedName.suffix }) else { return }
    for packedID in [0, UInt32.max] { all[first].addPages(of: byPackedID[packedID] ?? TreeStatistics()) }
  }

  /// Adds a subtree. Returns the number of the packed tree that owns its first entry.
  private mutating func add(_ page: UnsafeRawPointer, level: Int) throws(DatabaseError) -> UInt32 {
    if level == 0 { return try addLeaf(page) }
    let branch = try source.branch(page)
    var first: UInt32?
    var requested = 0
    for i in 0...branch.count {
      source.willWalk(i..<branch.count + 1, of: branch, requested: &requested)
      let packedID = try add(try source.child(branch, i, level: level - 1), level: level - 1)
      first = first ?? packedID
    }
    byPackedID[first ?? 0, default: TreeStatistics()].add(branch, source)
    return first ?? 0
  }

  private mutating func addLeaf(_ page: UnsafeRawPointer) throws(DatabaseError) -> UInt32 {
    let leaf = try source.leaf(page)
    let n = leaf.count
    for i in 0..<n {
      let record = leaf.recordOffset(i, count: n)
      guard leaf.isRecordInside(record, pageSize: source.pageSize), leaf.keyLength(i) >= 4 else {
        throw source.boundsError(page)
      }
    }
    let first = n == 0 ? 0 : leaf.packedID(0)
    byPackedID[first, default: TreeStatistics()].add(leaf)
    for i in 0..<n {
      let packedID = leaf.packedID(i)
      try byPackedID[packedID, default: TreeStatistics()].addEntry(i, of: leaf, count: n, source)
      byPackedID[packedID]?.entries += 1
      byPackedID[packedID]?.keyBytes -= 4
    }
    return first
  }
}

extension LeafPage {
  /// The first four bytes of a key, which must be at least that long.
  fileprivate func packedID(_ i: Int) -> UInt32 {
    let rest = rest(recordOffset(i, count: count))
    return (0..<4).reduce(0) { $0 << 8 | UInt32($1 < prefixLength ? prefix.byte($1) : rest.byte($1 - prefixLength)) }
  }
}

extension PageSource {
  fileprivate func branch(_ page: UnsafeRawPointer) throws(DatabaseError) -> BranchPage {
    let branch = BranchPage(page)
    guard branch.isWellFormed(pageSize: pageSize), branch.header.upper <= pageSize else { throw boundsError(page) }
    return branch
  }

  fileprivate func leaf(_ page: UnsafeRawPointer) throws(DatabaseError) -> LeafPage {
    let leaf = LeafPage(page)
    guard leaf.isWellFormed(pageSize: pageSize) else { throw boundsError(page) }
    return leaf
  }
}

extension TreeStatistics {
  /// Adds a subtree. Levels strictly decrease, so this terminates on any file.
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
    var requested = 0
    for i in 0...branch.count {
      source.willWalk(i..<branch.count + 1, of: branch, requested: &requested)
      try add(source, try source.child(branch, i, level: level - 1), level: level - 1)
    }
  }

  fileprivate mutating func add(_ branch: BranchPage, _ source: PageSource) {
    branchPages += 1
    branchBytes += UInt64(branch.lower + source.pageSize - branch.header.upper)
  }

  /// Adds a leaf without its entries.
  fileprivate mutating func add(_ leaf: LeafPage) {
    leafPages += 1
    leafBytes += UInt64(leaf.lower)
  }

  fileprivate mutating func addEntry(
    _ i: Int, of leaf: LeafPage, count n: Int, _ source: PageSource
  ) throws(DatabaseError) {
    let record = leaf.recordOffset(i, count: n)
    guard leaf.isRecordInside(record, pageSize: source.pageSize) else { throw source.boundsError(leaf.page) }
    leafBytes += UInt64(leaf.recordLength(record))
    keyBytes += UInt64(leaf.keyLength(i))
    valueBytes += UInt64(try source.value(of: leaf, i).count)
    if leaf.keyLength(i) > source.keyMax {
      // Part of a long key is stored with the value.
      let rest = UInt64(try source.splitLong(try source.value(of: leaf, i), leaf).rest.count)
      keyBytes = keyBytes + rest - UInt64(labelSize)
      valueBytes -= rest + 4
    }
    guard let run = leaf.overflow(at: record) else { return }
    overflowValues += 1
    overflowPages += UInt64(run.pages(shift: source.shift))
  }

  /// Adds only the page and byte usage of `other`.
  fileprivate mutating func addPages(of other: TreeStatistics) {
    leafPages += other.leafPages
    branchPages += other.branchPages
    overflowPages += other.overflowPages
    leafBytes += other.leafBytes
    branchBytes += other.branchBytes
  }
}
