// Copy-on-write: verifying published pages, making them writable, and freeing them.
//
// Edits follow offsets without bounds checks, and give the page a new checksum. So each page from the file is first
// verified in full, by itself and against its ancestors. Corruption therefore neither misleads an edit nor gets a valid
// checksum, even if it is an intact page in the wrong position.

import Glibc

extension WriteBatch {
  // MARK: Copying

  /// The root of a tree that is not empty, as a scratch page: copied at most once per batch.
  @inline(__always)
  func writableRoot(_ tree: TreeID) throws(DatabaseError) -> (id: PageID, page: UnsafeMutableRawPointer) {
    descent.enter(tree)
    let root = catalog.roots[Int(tree.raw)]
    if root.page & dirtyBit != 0 { return (root.page, scratch[root.page]) }
    return try copyRoot(root, of: tree)
  }

  @inline(never)
  private func copyRoot(_ root: TreeRoot, of tree: TreeID) throws(DatabaseError) -> (
    id: PageID, page: UnsafeMutableRawPointer
  ) {
    let published: UnsafeRawPointer
    if let own = scratch.upcomingCopy(of: root.page) {
      published = own
    } else {
      published = try source.page(root.page, level: Int(root.level))
      try check(published, rootOf: tree)
    }
    let copy = try copied(published)
    catalog.moveRoot(of: tree, to: copy.id, level: root.level)
    return copy
  }

  /// The child at `path[step]`, as a scratch page.
  @inline(__always) func writableChild(_ step: Int) throws(DatabaseError) -> (id: PageID, page: UnsafeMutableRawPointer)
  {
    let branch = BranchEditor(path[step].page, pageSize: geometry.pageSize)
    let child = branch.view.child(path[step].index)
    if child & dirtyBit != 0 { return (child, scratch[child]) }
    return try copyChild(child, of: branch, step)
  }

  private func copyChild(
    _ child: PageID, of branch: BranchEditor, _ step: Int
  ) throws(DatabaseError) -> (id: PageID, page: UnsafeMutableRawPointer) {
    let published: UnsafeRawPointer
    if let own = scratch.upcomingCopy(of: child), PageHeader(own).level == branch.view.level - 1 {
      // The page is intact, but a corrupt branch may refer to it from the wrong place.
      try checkAgainstAncestors(of: own, childOf: step)
      published = own
    } else {
      if child < limit, isVerified(child) { source.observe(child) } else { source.probe(child) }
      published = try source.page(child, level: branch.view.level - 1)
      try check(published, childOf: step)
    }
    let copy = try copied(published)
    branch.setChild(path[step].index, copy.id)
    return copy
  }

  /// Another child of `path[step]`, for reading. Nil if it is corrupt: an edit must not fail because of a neighbour
  /// that it can do without. A read of the neighbour reports the error.
  func sibling(_ step: Int, _ neighbour: Int) -> UnsafeRawPointer? {
    at(neighbour, of: step) { () throws(DatabaseError) in
      let branch = BranchPage(UnsafeRawPointer(path[step].page))
      let page = try source.page(branch.child(neighbour), level: branch.level - 1)
      if branch.child(neighbour) & dirtyBit == 0 { try check(page, childOf: step) }
      return page
    }
  }

  /// The same, for writing.
  func writableSibling(_ step: Int, _ neighbour: Int) -> UnsafeMutableRawPointer? {
    at(neighbour, of: step) { () throws(DatabaseError) in try writableChild(step).page }
  }

  private func at<R>(_ index: Int, of step: Int, _ body: () throws(DatabaseError) -> R) -> R? {
    let own = path[step].index
    defer { path[step].index = own }
    path[step].index = index
    return try? body()
  }

  private func copied(
    _ published: UnsafeRawPointer
  ) throws(DatabaseError) -> (id: PageID, page: UnsafeMutableRawPointer) {
    let original = PageHeader(published)
    try reservePages(1)
    guard retire(original.id, count: 1, born: original.transaction) else {
      throw .corrupt(page: original.id, reason: .freePage)
    }
    let id = scratch.allocate()
    let page = scratch[id]
    if UnsafeRawPointer(page) != published { memcpy(page, published, geometry.pageSize) }
    let header = MutablePageHeader(page)
    header.setID(id)
    header.setTransaction(transaction)
    descent.lastCopy = id
    return (id, page)
  }

  // MARK: Verification

  /// Verifies a page by itself, and prefetches the page `next` meanwhile. With its parent's checksum for it, an old version
  /// is reported instead of the pages that it refers to.
  func check(_ page: UnsafeRawPointer, level: Int, expecting expected: UInt32? = nil, next: PageID? = nil)
    throws(DatabaseError)
  {
    let header = PageHeader(page)
    guard header.transaction <= newest(header.id) else { throw .corrupt(page: header.id, reason: .transaction) }
    guard isLive(header.id) else { throw .corrupt(page: header.id, reason: .freePage) }
    guard checksum(of: header, next: next) == header.crc || mutant(.editsUnchecked) else {
      throw .corrupt(page: header.id, reason: .checksum)
    }
    guard header.crc == expected ?? header.crc else { throw .corrupt(page: header.id, reason: .stale) }
    if !isVerified(header.id), let reason = geometry.fault(in: page, level: level) {
      throw .corrupt(page: header.id, reason: reason)
    }
    guard level == 0 else { return }
    let leaf = LeafPage(page)
    let n = leaf.count
    for i in 0..<n {
      // Every run must be live. A page from the file must not refer to a run that this batch has only in memory.
      guard let run = leaf.overflow(at: leaf.recordOffset(i, count: n)) else { continue }
      guard isLive(run.first) else { throw .corrupt(page: run.first, reason: .freePage) }
      // A later birth would free the run under the readers of earlier snapshots.
      guard run.born <= header.transaction else { throw .corrupt(page: header.id, reason: .transaction) }
    }
  }

  func check(_ page: UnsafeRawPointer, rootOf tree: TreeID) throws(DatabaseError) {
    let root = catalog.roots[Int(tree.raw)]
    try check(page, level: Int(root.level), expecting: root.checksum)
    try check(
      page, level: Int(root.level),
      ParentConstraints(
        checksum: root.checksum, tree: tree.raw, live: root.live, newest: transaction, low: nil, high: nil,
        prefix: 0...geometry.prefixMax))
  }

  /// Verifies the child at `path[step]` against its ancestors in `path`.
  private func check(_ page: UnsafeRawPointer, childOf step: Int) throws(DatabaseError) {
    let parent = BranchPage(UnsafeRawPointer(path[step].page))
    try check(page, level: parent.level - 1, expecting: parent.checksum(path[step].index))
    try checkAgainstAncestors(of: page, childOf: step)
  }

  private func checkAgainstAncestors(of page: UnsafeRawPointer, childOf step: Int) throws(DatabaseError) {
    let parent = BranchPage(UnsafeRawPointer(path[step].page))
    let low = fence(step, lower: true, to: buffers.low)
    let high = fence(step, lower: false, to: buffers.high)
    let root = BranchPage(UnsafeRawPointer(path[0].page))
    var prefix = root.prefixLength
    if let low, let high { prefix = geometry.impliedPrefix(low, high) }
    // If both fence keys are infinite, use the tree's prefix as the lower one, so that the page's prefix is still
    // checked.
    let start = high == nil ? UnsafeRawBufferPointer(start: root.prefix, count: root.prefixLength) : nil
    try check(
      page, level: parent.level - 1,
      ParentConstraints(
        checksum: parent.checksum(path[step].index), tree: parent.header.tree, live: parent.liveCount(path[step].index),
        newest: transaction, low: low ?? start, high: high, prefix: prefix...prefix))
  }

  private func check(_ page: UnsafeRawPointer, level: Int, _ place: ParentConstraints) throws(DatabaseError) {
    if let reason = geometry.fault(in: page, level: level, under: place) {
      throw .corrupt(page: PageHeader(page).id, reason: reason)
    }
  }

  /// The lower or upper fence key of the child at `path[step]`, or nil if it is infinite.
  func fence(_ step: Int, lower: Bool, to buffer: UnsafeMutableRawPointer) -> UnsafeRawBufferPointer? {
    var step = step
    while step >= 0 {
      let branch = BranchPage(UnsafeRawPointer(path[step].page))
      let separator = lower ? path[step].index - 1 : path[step].index
      if separator >= 0, separator < branch.count {
        return UnsafeRawBufferPointer(start: buffer, count: branch.copySeparator(separator, to: buffer))
      }
      step -= 1
    }
    return nil
  }

  // MARK: Freeing

  /// Marks pages of the file as replaced. Throws if they are not in use, which means that they are referenced twice or
  /// that the bitmap belongs to another checkpoint.
  func free(_ first: PageID, count: Int, born: UInt64) throws(DatabaseError) {
    try checkRoomToFree()
    guard retire(first, count: count, born: born) else { throw .corrupt(page: first, reason: .freePage) }
  }

  /// Frees a page that has left the tree. It is a scratch page, or has just been verified.
  func discard(_ id: PageID) {
    if id & dirtyBit != 0 { scratch.release(id) } else { _ = retire(id, count: 1) }
  }
}
