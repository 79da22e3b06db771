// A position in a tree, moving in key order in both directions. It keeps the path from the root, so a step costs O(1)
// amortised and touches one page.

import CDescent
import Glibc

/// Valid while its reader is pinned, or in a batch until the next edit. It starts unpositioned.
@usableFromInline package struct Cursor: ~Copyable {
  private typealias Step = nt_path_step

  @usableFromInline var position: LeafPosition
  @usableFromInline package private(set) var isValid = false
  /// The cursor's entry has been deleted. `position` has the index of its successor, which may be the leaf's count.
  private(set) var isBetween = false
  package private(set) var tree: TreeView
  /// The root's level, which is the number of branches in `path`.
  private var depth = 0
  private var readAhead = ReadAhead()
  var requested = RequestedScan()
  /// The end of a large value is on another page. Clear this if the caller reads only the start, or copies from there on.
  package var prefetchesValueEnds = true
  private var valueAhead = ValueAhead()
  /// The direction in which the scan has entered this leaf: 1 or -1, and 0 before its first step.
  private(set) var scanDirection = 0
  /// The leaves that the scan has entered since the last seek.
  private var leavesScanned = 0
  var longBuffer = ScratchBuffer()
  /// Lends the key buffer to a public cursor.
  let keyPool: KeyPool?
  private var path: InlineArray<24, Step>

  @inline(__always) var leaf: LeafPage { LeafPage(position.page) }

  init(_ tree: TreeView, keyPool: KeyPool? = nil) {
    self.tree = tree
    self.keyPool = keyPool
    let nowhere = tree.source.base
    path = InlineArray(repeating: Step(page: nowhere, index: 0))
    position = LeafPosition(nowhere, count: 0, pageSize: tree.source.pageSize, key: nil)
    reset()
  }

  deinit {
    // Without a buffer, the pool may be gone.
    guard let buffer = position.key else { return }
    var longBuffer = longBuffer
    longBuffer.free()
    if let keyPool { keyPool.keep(buffer) } else { free(buffer) }
  }

  /// Makes this an unpositioned cursor of another view of the same database. It keeps its key buffer.
  @inline(__always) mutating func reset(to view: UnsafePointer<TreeView>) {
    assert(view.pointee.source.pageSize == tree.source.pageSize)
    // An assignment would copy the view twice.
    withUnsafeMutablePointer(to: &tree) { $0.update(from: view, count: 1) }
    reset()
  }

  @inline(__always) private mutating func reset() {
    depth = min(Int(tree.root.level), depthLimit - 1)
    invalidate()
  }

  /// Takes over the position of a batch's last edit. `view` is the edited tree.
  @inline(__always) mutating func follow(_ descent: inout Descent, to leaf: UnsafeRawPointer, in view: TreeView) {
    (tree, depth) = (view, descent.depth)
    for step in 0..<depth { path[step] = Step(page: descent.path[step].page, index: descent.path[step].index) }
    // The next leaf is still worth fetching.
    let ahead = position.ahead
    position = LeafPosition(leaf, count: LeafPage(leaf).count, pageSize: view.source.pageSize, key: position.key)
    (position.index, position.ahead) = (descent.lastEdit.index, ahead)
    (isValid, isBetween) = (!descent.lastEdit.isRemoval, descent.lastEdit.isRemoval)
    if isValid { position.scanEnd = LeafPage(leaf).count }
  }

  // MARK: Moving

  /// Moves to the first entry whose key is not less than `key`. Returns false if there is none. O(log n), or O(1) if
  /// the entry is in the current leaf.
  @usableFromInline @discardableResult
  package mutating func seek(_ key: UnsafeRawBufferPointer) throws(DatabaseError) -> Bool {
    guard let bytes = key.baseAddress, key.count > 0 else { return try first() }
    guard _fastPath(key.count <= tree.source.keyMax) else { return try move(toRank: try tree.find(long: key).rank) }
    // The finger is faster than a search if it saves comparing long keys, or prefetches large records.
    let finger = isValid && (leaf.count < 24 || key.count &- leaf.prefixLength > 16) ? tree.finger : nil
    if isValid, finger?.isInUse != true, seekInLeaf(bytes, key.count) {
      finger?.pointee.wait &-= 1
      return true
    }
    let found = tree.isFast(key) ? fastSeek(key) : nt_span(code: NT_UNUSUAL)
    guard _fastPath(found.count >= 0) else { return try seekChecked(key) }
    if !isValid || found.bytes != position.page {
      endScan()
      try enter(found.bytes)
    }
    return try arrive(at: found.count)
  }

  @inline(__always) private mutating func fastSeek(_ key: UnsafeRawBufferPointer) -> nt_span {
    withUnsafeMutablePointer(to: &path) { path in
      let steps = UnsafeMutableRawPointer(path).assumingMemoryBound(to: Step.self)
      return withUnsafeMutablePointer(to: &tree) { TreeView.seek(nt_span(key), steps, in: $0) }
    }
  }

  /// The checked path of `seek`, for a key of 1 to `keyMax` bytes.
  @inline(never) mutating func seekChecked(_ key: UnsafeRawBufferPointer) throws(DatabaseError) -> Bool {
    endScan()
    guard tree.root.page != 0, let bytes = key.baseAddress else { return false }
    var page = try tree.source.root(tree.root)
    let order = compareToPrefix(key, try tree.treePrefix(page))
    if order < 0 { return try first() }
    if order > 0 { return false }
    for step in 0..<depth {
      let branch = BranchPage(page)
      let child = try tree.source.childIndex(in: branch, bytes, key.count)
      path[step] = Step(page: page, index: child)
      tree.source.prefetchHeader(branch.child(child))
      page = try tree.source.child(branch, child, level: depth &- step &- 1)
    }
    try enter(page)
    guard leaf.prefixLength <= key.count else { throw tree.source.boundsError(page) }
    return try arrive(at: leaf.search(bytes, key.count, pageSize: tree.source.pageSize).index)
  }

  /// Moves to the entry of that rank. Returns false if there is none.
  mutating func move(toRank rank: UInt64) throws(DatabaseError) -> Bool {
    endScan()
    guard rank < tree.root.live else { return false }
    var rank = rank
    var page = try tree.source.root(tree.root)
    for step in 0..<depth {
      let branch = try checkedBranch(page)
      guard let child = branch.takeChild(at: &rank) else { throw tree.source.boundsError(page) }
      path[step] = Step(page: page, index: child)
      page = try tree.source.child(branch, child, level: depth &- step &- 1)
    }
    try enter(page)
    guard rank < UInt64(leaf.count) else { throw tree.source.boundsError(page) }
    return try arrive(at: Int(rank))
  }

  /// `seek` for a key between the current leaf's first and last keys, inclusive. Returns false for any other key.
  /// Unlike a descent, this must compare the leaf's prefix.
  private mutating func seekInLeaf(_ key: UnsafeRawPointer, _ length: Int) -> Bool {
    guard leaf.hasPrefix(of: key, length) || mutant(.seeksWithoutPrefix) && leaf.prefixLength <= length else {
      return false
    }
    let (place, found) = leaf.search(key, length, near: position.index &+ 1, pageSize: tree.source.pageSize)
    guard place < leaf.count, place > 0 || found else { return false }
    position.index = place
    return true
  }

  @discardableResult
  package mutating func first() throws(DatabaseError) -> Bool {
    if isBetween, isGap(atEnd: -1) { return try leaveGap(1) }
    endScan()
    guard tree.root.page != 0 else { return false }
    try descend(toLast: false)
    return try arrive(at: 0)
  }

  @discardableResult
  package mutating func last() throws(DatabaseError) -> Bool {
    if isBetween, isGap(atEnd: 1) { return try leaveGap(-1) }
    endScan()
    guard tree.root.page != 0 else { return false }
    try descend(toLast: true)
    return leaf.count > 0 ? try arrive(at: leaf.count &- 1) : try leaveLeaf(-1)
  }

  /// Moves to the next entry. If there is none, returns false and invalidates the cursor.
  @inlinable @inline(__always) @discardableResult
  package mutating func next() throws(DatabaseError) -> Bool { try step(1) }

  @inlinable @inline(__always) @discardableResult
  package mutating func previous() throws(DatabaseError) -> Bool { try step(-1) }

  /// `direction` is 1 or -1.
  @inlinable @inline(__always) mutating func step(_ direction: Int) throws(DatabaseError) -> Bool {
    try position.step(direction) ? true : slowStep(direction)
  }

  /// The first step of a scan, or one that leaves the leaf.
  @usableFromInline @inline(never) mutating func slowStep(_ direction: Int) throws(DatabaseError) -> Bool {
    guard isValid else { return try isBetween ? leaveGap(direction) : false }
    guard 0..<leaf.count ~= position.index &+ direction else { return try leaveLeaf(direction) }
    position.index &+= direction
    scanLeaf(direction)
    return true
  }

  /// Whether the deleted entry is known to have been the tree's first (-1) or last (1), as in a queue or a stack. One
  /// empty child may lie beyond it at each level.
  @inline(__always) private func isGap(atEnd side: Int) -> Bool {
    guard position.index == (side < 0 ? 0 : leaf.count) else { return false }
    for step in 0..<depth {
      let (branch, index) = (BranchPage(path[step].page), path[step].index)
      let end = side < 0 ? 0 : branch.count
      guard index == end || index &+ side == end && branch.liveCount(end) == 0 else { return false }
    }
    return true
  }

  private mutating func leaveGap(_ direction: Int) throws(DatabaseError) -> Bool {
    if direction > 0 { position.index &-= 1 }
    (isValid, isBetween, position.scanEnd) = (true, false, leaf.count)
    return try position.step(direction) ? true : leaveLeaf(direction)
  }

  // MARK: Leaves

  @inline(__always) private mutating func invalidate() { (isValid, isBetween, position.scanEnd) = (false, false, 0) }

  @inline(__always) private mutating func endScan() {
    invalidate()
    (valueAhead, leavesScanned, scanDirection, readAhead.direction) = (ValueAhead(), 0, 0, 0)
  }

  @inline(__always) private mutating func enter(_ page: UnsafeRawPointer) throws(DatabaseError) {
    let (leaf, pageSize) = (LeafPage(page), tree.source.pageSize)
    guard leaf.isWellFormed(pageSize: pageSize), leaf.prefixLength <= tree.source.keyMax else {
      throw tree.source.boundsError(page)
    }
    position = LeafPosition(page, count: leaf.count, pageSize: pageSize, key: position.key)
  }

  /// Moves to that entry of the leaf, or after its last entry to the next leaf.
  @inline(__always) private mutating func arrive(at index: Int) throws(DatabaseError) -> Bool {
    guard index < leaf.count else { return try leaveLeaf(1) }
    (position.index, isValid) = (index, true)
    return true
  }

  @inline(__always) private func checkedBranch(_ page: UnsafeRawPointer) throws(DatabaseError) -> BranchPage {
    let branch = BranchPage(page)
    guard branch.isWellFormed(pageSize: tree.source.pageSize) else { throw tree.source.boundsError(page) }
    return branch
  }

  /// The leaf at that distance from this one, or nil if their branch has none.
  @inline(__always) func sibling(at distance: Int) throws(DatabaseError) -> LeafPage? {
    guard depth > 0 else { return nil }
    let (parent, child) = (BranchPage(path[depth &- 1].page), path[depth &- 1].index &+ distance)
    guard 0...parent.count ~= child else { return nil }
    tree.source.prefetchHeader(parent.child(child))
    let leaf = LeafPage(try tree.source.child(parent, child, level: 0))
    guard leaf.isWellFormed(pageSize: tree.source.pageSize) else { throw tree.source.boundsError(leaf.page) }
    return leaf
  }

  /// From the root down to its first or last leaf.
  private mutating func descend(toLast: Bool) throws(DatabaseError) {
    let root = try tree.source.root(tree.root)
    guard depth > 0 else { return try enter(root) }
    let branch = try checkedBranch(root)
    path[0] = Step(page: root, index: toLast ? branch.count : 0)
    try descend(from: 0, toLast: toLast)
  }

  /// Descends from the child at `path[start]` to a leaf, along first or last children. During a scan, it starts the
  /// read-ahead before it touches the leaf.
  private mutating func descend(from start: Int, toLast: Bool, scanning: Bool = false) throws(DatabaseError) {
    for step in start..<depth {
      if scanning, step == depth &- 1, tree.source.isCold { requestLeaves(toLast ? -1 : 1) }
      let page = try tree.source.child(BranchPage(path[step].page), path[step].index, level: depth &- step &- 1)
      if step == depth &- 1 { return try enter(page) }
      let branch = try checkedBranch(page)
      path[step &+ 1] = Step(page: page, index: toLast ? branch.count : 0)
    }
  }

  /// Moves to the nearest entry beyond this leaf. Leaves may be empty.
  @inline(never) private mutating func leaveLeaf(_ direction: Int) throws(DatabaseError) -> Bool {
    invalidate()
    var step = depth &- 1
    while step >= 0 {
      let child = path[step].index &+ direction
      guard child >= 0, child <= BranchPage(path[step].page).count else {
        step &-= 1
        continue
      }
      path[step].index = child
      try descend(from: step, toLast: direction < 0, scanning: true)
      if leaf.count > 0 {
        (position.index, isValid) = (direction > 0 ? 0 : leaf.count &- 1, true)
        leavesScanned &+= 1
        scanLeaf(direction)
        return true
      }
      step = depth &- 1
    }
    return false
  }

  /// Enables the fast steps in this leaf, and starts its prefetching. Whole leaves are fetched only for a scan that has
  /// left its first one.
  @inline(__always) private mutating func scanLeaf(_ direction: Int) {
    let (count, pageSize) = (leaf.count, tree.source.pageSize)
    (position.scanEnd, scanDirection) = (count, direction)
    if leavesScanned < 2 {
      leaf.prefetchRecords(from: position.index, direction, pageSize: pageSize)
    }
    guard depth > 0 else { return }
    let parent = path[depth &- 1]
    guard leavesScanned > 0 else {
      let isNearEnd = UInt(bitPattern: position.index &+ 12 &* direction) >= UInt(bitPattern: count)
      return tree.source.prefetchHeader(parent.child(at: isNearEnd ? direction : 0))
    }
    tree.source.prefetchHeader(parent.child(at: 2 &* direction))
    // A few large records pass before a header arrives.
    if count < 8 { tree.source.prefetchHeader(parent.child(at: 3 &* direction)) }
    let next = parent.child(at: direction)
    guard next < tree.source.limit else { return }
    position.ahead = LeafAhead(LeafPage(tree.source.address(next)), pageSize: pageSize, steps: count) {
      if !tree.source.isCold { tree.source.observe(next) }
      return tree.source.touchesAhead
    }
    position.ahead.step(position.index)
  }

  // MARK: Reading ahead

  /// Called before the entry's overflow value is read. Returns whether its pages have been requested.
  @inline(__always) mutating func readValuesAhead() -> Bool {
    // A single value after a seek is not yet a scan.
    guard scanDirection != 0 else { return false }
    if tree.source.touchesAhead, tree.source.scratch == nil {
      valueAhead.willRead(
        position.index, of: leaf, direction: scanDirection, withEnds: prefetchesValueEnds, tree.source)
    }
    guard tree.source.isCold else { return false }
    requestValues()
    return true
  }

  @inline(never) private mutating func requestLeaves(_ direction: Int) {
    guard requested.leaves == 0 else {
      requested.leaves -= 1
      return readAhead.skipLeaf(direction)
    }
    readAhead.willEnterLeaf(
      LeafWalk(tree.source, path: path, depth: depth, direction: direction), rest: &requested.rest.leaves, tree.source)
  }

  @inline(never) private mutating func requestValues() {
    guard requested.values == 0 else { return requested.values -= 1 }
    let walk = LeafWalk(tree.source, path: path, depth: depth, direction: scanDirection)
    readAhead.willReadValue(
      position.index, of: leaf, number: leavesScanned, walk, rest: &requested.rest.values, tree.source)
  }
}

extension nt_path_step {
  /// The branch's child at that distance from the chosen one, or a number beyond the file.
  @inline(__always) func child(at distance: Int) -> PageID {
    let (branch, index) = (BranchPage(page), index &+ distance)
    return index >= 0 && index <= branch.count ? branch.child(index) : .max
  }
}
