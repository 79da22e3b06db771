// Relocates pages for a shrink. Copy-on-write moves every page that a batch touches.

extension WriteBatch {
  /// Relocates the tree page `id`. Does nothing if it is not part of a tree, or has no key.
  ///
  /// The header names the page's tree, and a descent to its first key or separator passes through the page.
  func move(_ id: PageID) throws(DatabaseError) {
    guard id < limit, isLive(id) else { return }
    source.observe(id)
    let page = source.address(id)
    let header = PageHeader(page)
    let level = header.level
    guard header.id == id, header.kind == PageHeader.kind(level: level), header.count > 0, level < depthLimit,
      Int(header.tree) < catalog.roots.count, catalog.roots[Int(header.tree)].page != 0
    else { return }
    // Verify the whole page, because the bytes of an overflow value may look like a page header.
    guard (try? check(page, level: level)) != nil else { return }
    let length =
      level == 0 ? LeafPage(page).copyKey(0, to: buffers.fence) : BranchPage(page).copySeparator(0, to: buffers.fence)
    let tree = TreeID(header.tree)
    let view = TreeView(source: source, root: catalog.roots[Int(tree.raw)])
    let root = try source.root(view.root)
    guard try view.hasTreePrefix(root, buffers.fence, length) else { return }
    _ = try descend(tree, buffers.fence, length)
    changed()
  }

  /// Relocates the tree pages from page `end` on that `move` cannot find, because they have no key: empty leaves, and
  /// branches with one child. It continues as `moveValues` does.
  func moveKeylessPages(_ tree: TreeID, reaching end: PageID, from key: [UInt8]) throws(DatabaseError) -> [UInt8]? {
    var (next, keys): ([UInt8]?, [[UInt8]]) = (key, [])
    for _ in 0..<Self.branchesMax {
      guard let key = next, keys.isEmpty else { break }
      next = try findPages(tree, reaching: end, from: key, &keys)
    }
    for key in keys {
      buffers.fence.copyMemory(from: key, byteCount: key.count)
      _ = try descend(tree, buffers.fence, key.count)
      changed()
    }
    return next
  }

  /// Examines the path to `key`, and the following children of its lowest branch. Adds a key between the fences of each
  /// page from `end` on. Returns that branch's upper fence.
  private func findPages(_ tree: TreeID, reaching end: PageID, from start: [UInt8], _ keys: inout [[UInt8]])
    throws(DatabaseError) -> [UInt8]?
  {
    let root = catalog.roots[Int(tree.raw)]
    var (id, key, next) = (root.page, start, [UInt8]?.none)
    for level in stride(from: Int(root.level), to: 0, by: -1) {
      let branch = BranchPage(try source.page(id, level: level))
      try check(branch.page, level: level)
      // The tree's prefix may have changed since the last batch.
      let prefix = UnsafeRawBufferPointer(start: branch.prefix, count: branch.prefixLength)
      if key.lexicographicallyPrecedes(prefix) { key = Array(prefix) }
      guard key.starts(with: prefix) else { return nil }
      func separator(_ i: Int) -> [UInt8] {
        Array(UnsafeRawBufferPointer(start: buffers.fence, count: branch.copySeparator(i, to: buffers.fence)))
      }
      let index = branch.childIndex(key, key.count, pageSize: geometry.pageSize)
      if id >= end || branch.child(index) >= end { keys.append(key) }
      if level > 1, index < branch.count { next = separator(index) }
      for i in index..<branch.count where level == 1 && branch.child(i + 1) >= end { keys.append(separator(i)) }
      id = branch.child(index)
    }
    return next.flatMap { key.lexicographicallyPrecedes($0) ? $0 : nil }
  }

  /// Relocates the overflow values that extend beyond page `end`. Examines a bounded number of entries from `key` on,
  /// or from the start if it is empty. Returns the key to continue with, or nil at the end of the tree.
  func moveValues(
    _ tree: TreeID, reaching end: PageID, from key: [UInt8]
  ) throws(DatabaseError) -> [UInt8]? {
    var keys: [[UInt8]] = []
    let next = try findValues(tree, reaching: end, from: key, &keys)
    for key in keys { try rewrite(tree, key) }
    return next
  }

  /// The bounds of one batch: branches and entries examined, values moved, and their bytes.
  private static let branchesMax = 64
  private static let entriesMax = 20_000
  private static let valuesMax = 64
  private static let bytesMax = 4 << 20

  private func findValues(
    _ tree: TreeID, reaching end: PageID, from key: [UInt8], _ keys: inout [[UInt8]]
  ) throws(DatabaseError) -> [UInt8]? {
    var cursor = try self.cursor(tree)
    var more = try key.span.bytes.withUnsafeBytes { (key) throws(DatabaseError) -> Bool in
      try key.isEmpty ? cursor.first() : cursor.seek(key)
    }
    var seen = 0
    var bytes = 0
    while more {
      if seen == Self.entriesMax || keys.count == Self.valuesMax || bytes > Self.bytesMax {
        return try [UInt8](cursor.key)
      }
      if let run = try cursor.overflow, run.first & dirtyBit == 0,
        Int(run.first) + run.pages(shift: geometry.shift) > Int(end)
      {
        // The copy gets a new checksum. The disk may have lost the run since this process wrote or verified it.
        if let value = try source.overflowValue(run).baseAddress, !mutant(.movedValuesUnchecked) {
          try run.verify(value)
        }
        keys.append(try [UInt8](cursor.key))
        bytes += run.length
      }
      seen += 1
      more = try cursor.next()
    }
    return nil
  }

  private func rewrite(_ tree: TreeID, _ key: [UInt8]) throws(DatabaseError) {
    try key.span.bytes.withUnsafeBytes { (key) throws(DatabaseError) -> Void in
      // The value's bytes stay valid during the put, because replaced pages are freed only after publication.
      guard let value = try get(tree, key) else { return }
      try put(tree, key, value)
    }
  }
}
