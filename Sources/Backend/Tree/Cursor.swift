// A position in a tree, moving in key order in both directions. It keeps the path from the root, so a step costs O(1)
// amortised and touches one page.

import Glibc

/// Valid while its reader is pinned, or in a batch until the next edit. It starts unpositioned.
package struct Cursor: ~Copyable {
  private struct Step {
    var page: UnsafeRawPointer
    var index: Int
  }

  private let tree: TreeView
  private var path: InlineArray<24, Step>
  /// The root's level, which is the number of branches in `path`.
  private let depth: Int
  private var leaf: LeafPage
  private var index = 0
  private var leafCount = 0
  /// The longest key suffix after the leaf's prefix that does not belong to a long key.
  private var restMax = 0
  package private(set) var isValid = false
  private var leafAhead: LeafAhead
  /// Disk read-ahead, or nil if the file fits in memory.
  private var readAhead: ReadAhead?
  private var valueAhead = ValueAhead()
  /// Assembled key; allocated at the first use of `key`. It begins with the prefix of `keyLeaf`, which ends at `keyRest`.
  private var keyBuffer: UnsafeMutableRawPointer?
  private var keyRest: UnsafeMutableRawPointer?
  private var keyLeaf: UnsafeRawPointer?
  /// The last long key.
  private var longBuffer: UnsafeMutableRawPointer?

  init(_ tree: TreeView) {
    self.tree = tree
    let nowhere = tree.source.base
    path = InlineArray(repeating: Step(page: nowhere, index: 0))
    depth = min(Int(tree.root.level), depthLimit - 1)
    leaf = LeafPage(nowhere)
    leafAhead = LeafAhead(nowhere)
    readAhead = tree.source.isLargerThanMemory && depth > 0 ? ReadAhead() : nil
  }

  deinit {
    free(keyBuffer)
    free(longBuffer)
  }

  // MARK: The entry

  /// The entry's value, in the page or in its overflow run. Requires `isValid`. Inlined, because a call would copy the
  /// whole cursor.
  package var value: UnsafeRawBufferPointer {
    @inline(__always) get throws(DatabaseError) {
      precondition(isValid)
      let record = leaf.recordOffset(index, count: leafCount)
      guard _fastPath(record <= tree.source.pageSize &- 4) else { throw tree.source.boundsError(leaf.page) }
      let rest = leaf.page.u16(record)
      let length = leaf.page.u16(record &+ 2)
      let start = record &+ 4 &+ (rest > 8 ? rest &- 8 : 0)
      guard _fastPath(rest <= restMax && length < overflowFlag && start &+ length <= tree.source.pageSize) else {
        return try tree.source.slowValue(of: leaf, index)
      }
      return UnsafeRawBufferPointer(start: leaf.page + start, count: length)
    }
  }

  /// The entry's overflow run, if it has one. Requires `isValid`.
  var overflow: OverflowReference? {
    get throws(DatabaseError) {
      precondition(isValid)
      let record = leaf.recordOffset(index, count: leafCount)
      guard leaf.isRecordInside(record, pageSize: tree.source.pageSize) else {
        throw tree.source.boundsError(leaf.page)
      }
      return leaf.isOverflow(record) ? OverflowReference(leaf.page + record + 4 + leaf.tailLength(record)) : nil
    }
  }

  /// The entry's key, assembled in the cursor's buffer: valid until the next call of `key`. Only while `isValid`.
  package var key: UnsafeRawBufferPointer {
    mutating get throws(DatabaseError) {
      let stored = try storedKey
      guard _slowPath(stored.count > tree.source.keyMax) else { return stored }
      return try longKey(stored)
    }
  }

  @inline(never) private mutating func longKey(
    _ stored: UnsafeRawBufferPointer
  ) throws(DatabaseError) -> UnsafeRawBufferPointer {
    let rest = try tree.source.splitLong(try tree.source.value(of: leaf, index), leaf).rest
    let first = tree.source.keyMax
    free(longBuffer)
    let buffer = UnsafeMutableRawBufferPointer(start: malloc(first + rest.count), count: first + rest.count)
    longBuffer = buffer.baseAddress
    buffer.copyMemory(from: UnsafeRawBufferPointer(rebasing: stored[..<first]))
    UnsafeMutableRawBufferPointer(rebasing: buffer[first...]).copyMemory(from: rest)
    return UnsafeRawBufferPointer(buffer)
  }

  /// The key as the page stores it. It differs from `key` only for a long key.
  var storedKey: UnsafeRawBufferPointer {
    @inline(__always) mutating get throws(DatabaseError) {
      precondition(isValid)
      // The prefix stays in the buffer while the leaf stays the same.
      if _slowPath(keyLeaf != leaf.page) { beginKeys() }
      let pageSize = tree.source.pageSize
      let record = leaf.recordOffset(index, count: leafCount)
      guard record <= pageSize &- 4, let buffer = keyBuffer, let out = keyRest else {
        throw tree.source.boundsError(leaf.page)
      }
      let rest = leaf.page.u16(record)
      let length = out - UnsafeMutableRawPointer(buffer) &+ rest
      guard record &+ rest &- 4 <= pageSize, length <= pageSize else { throw tree.source.boundsError(leaf.page) }
      out.storeBytes(of: leaf.head(index).bigEndian, as: UInt64.self)
      if rest > 8 { copyShort(leaf.page + record + 4, to: out + 8, rest &- 8) }
      return UnsafeRawBufferPointer(start: buffer, count: length)
    }
  }

  /// `key` and `value` together, in little more than half of the instructions.
  package var entry: (key: UnsafeRawBufferPointer, value: UnsafeRawBufferPointer) {
    @inline(__always) mutating get throws(DatabaseError) {
      precondition(isValid)
      if _slowPath(keyLeaf != leaf.page) { beginKeys() }
      let pageSize = tree.source.pageSize
      let record = leaf.recordOffset(index, count: leafCount)
      guard _fastPath(record <= pageSize &- 4), let buffer = keyBuffer, let out = keyRest else {
        throw tree.source.boundsError(leaf.page)
      }
      let rest = leaf.page.u16(record)
      let length = leaf.page.u16(record &+ 2)
      let tail = rest > 8 ? rest &- 8 : 0
      let start = record &+ 4 &+ tail
      guard _fastPath(rest <= restMax && length < overflowFlag && start &+ length <= pageSize) else {
        return try slowEntry()
      }
      out.storeBytes(of: leaf.head(index).bigEndian, as: UInt64.self)
      if tail > 0 { copyShort(leaf.page + record + 4, to: out + 8, tail) }
      return (
        UnsafeRawBufferPointer(start: buffer, count: out - buffer &+ rest),
        UnsafeRawBufferPointer(start: leaf.page + start, count: length)
      )
    }
  }

  /// An overflow value, a long key or corruption.
  @inline(never) private mutating func slowEntry()
    throws(DatabaseError) -> (key: UnsafeRawBufferPointer, value: UnsafeRawBufferPointer)
  {
    let record = leaf.recordOffset(index, count: leafCount)
    guard tree.source.scratch == nil, leaf.isRecordInside(record, pageSize: tree.source.pageSize),
      let run = leaf.overflow(at: record), leaf.page.u16(record) <= restMax
    else {
      return (try key, try tree.source.slowValue(of: leaf, index))
    }
    valueAhead.willRead(index, of: leaf, tree.source)
    return (try storedKey, try tree.source.storedValue(run, of: leaf.page, isRequested: true))
  }

  /// How many entries of this leaf, from the current one on, are known to be smaller than `key`. Only while `isValid`.
  package func entriesInLeaf(below key: UnsafeRawBufferPointer) -> Int {
    guard let bytes = key.baseAddress, key.count <= tree.source.keyMax else { return 0 }
    let order = compareToPrefix(key, UnsafeRawBufferPointer(start: leaf.prefix, count: leaf.prefixLength))
    guard order == 0 else { return order > 0 ? leafCount &- index : 0 }
    return max(0, leaf.search(bytes, key.count, pageSize: tree.source.pageSize).index &- index)
  }

  @inline(never) private mutating func beginKeys() {
    let buffer = keyBuffer ?? malloc(tree.source.pageSize + 8).unsafelyUnwrapped
    buffer.copyMemory(from: leaf.prefix, byteCount: leaf.prefixLength)
    keyBuffer = buffer
    keyRest = buffer + leaf.prefixLength
    keyLeaf = leaf.page
  }

  // MARK: Moving

  /// Moves to the first entry whose key is not less than `key`. Returns false if there is none. O(log n), or O(1) if
  /// the entry is in the current leaf.
  @discardableResult
  package mutating func seek(_ key: UnsafeRawBufferPointer) throws(DatabaseError) -> Bool {
    guard let bytes = key.baseAddress, key.count > 0 else { return try first() }
    guard _fastPath(key.count <= tree.source.keyMax) else { return try move(toRank: try tree.find(long: key).rank) }
    if seekInLeaf(bytes, key.count) { return true }
    isValid = false
    leafAhead.isAfterSeek = true
    if readAhead != nil { readAhead = ReadAhead() }
    valueAhead = ValueAhead()
    guard tree.root.page != 0 else { return false }
    var page = try tree.source.root(tree.root)
    let order = compareToPrefix(key, try tree.treePrefix(page))
    if order < 0 { return try first() }
    if order > 0 { return false }
    for step in 0..<depth {
      let branch = try checkedBranch(page)
      guard branch.prefixLength <= key.count else { throw tree.source.boundsError(page) }
      let child = branch.childIndex(bytes, key.count, pageSize: tree.source.pageSize)
      path[step] = Step(page: page, index: child)
      tree.source.prefetchHeader(branch.child(child))
      if step == depth &- 1, child < branch.count { tree.source.prefetchHeader(branch.child(child &+ 1)) }
      page = try tree.source.child(branch, child, level: depth &- step &- 1)
    }
    try enter(page)
    guard leaf.prefixLength <= key.count else { throw tree.source.boundsError(page) }
    index = leaf.search(bytes, key.count, pageSize: tree.source.pageSize).index
    if index < leafCount {
      isValid = true
      return true
    }
    return try nextLeaf()
  }

  /// Moves to the entry of that rank. Returns false if there is none.
  private mutating func move(toRank rank: UInt64) throws(DatabaseError) -> Bool {
    isValid = false
    leafAhead.isAfterSeek = true
    if readAhead != nil { readAhead = ReadAhead() }
    valueAhead = ValueAhead()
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
    guard rank < UInt64(leafCount) else { throw tree.source.boundsError(page) }
    index = Int(rank)
    isValid = true
    return true
  }

  /// `seek` for a key between the current leaf's first and last keys, inclusive. Returns false for any other key.
  /// Unlike a descent, this must compare the leaf's prefix.
  private mutating func seekInLeaf(_ key: UnsafeRawPointer, _ length: Int) -> Bool {
    guard isValid else { return false }
    let prefix = leaf.prefixLength
    guard prefix <= length, mutant(.seeksWithoutPrefix) || equalBytes(leaf.prefix, key, prefix) else { return false }
    let (place, found) = leaf.search(key, length, pageSize: tree.source.pageSize)
    guard place < leafCount, place > 0 || found else { return false }
    index = place
    return true
  }

  @discardableResult
  package mutating func first() throws(DatabaseError) -> Bool {
    isValid = false
    guard tree.root.page != 0 else { return false }
    try descend(toLast: false)
    index = 0
    if leafCount == 0 { return try nextLeaf() }
    isValid = true
    return true
  }

  @discardableResult
  package mutating func last() throws(DatabaseError) -> Bool {
    isValid = false
    guard tree.root.page != 0 else { return false }
    try descend(toLast: true)
    if leafCount == 0 { return try previousLeaf() }
    index = leafCount &- 1
    isValid = true
    return true
  }

  /// Moves to the next entry. If there is none, returns false and invalidates the cursor.
  @inline(__always) @discardableResult
  package mutating func next() throws(DatabaseError) -> Bool {
    guard isValid else { return false }
    fetchAhead(1)
    index &+= 1
    if _fastPath(index < leafCount) { return true }
    return try nextLeaf()
  }

  @inline(__always) @discardableResult
  package mutating func previous() throws(DatabaseError) -> Bool {
    guard isValid else { return false }
    fetchAhead(-1)
    if _fastPath(index > 0) {
      index &-= 1
      return true
    }
    return try previousLeaf()
  }

  // MARK: Leaves

  @inline(__always) private mutating func enter(_ page: UnsafeRawPointer) throws(DatabaseError) {
    leaf = LeafPage(page)
    guard leaf.isWellFormed(pageSize: tree.source.pageSize) else { throw tree.source.boundsError(page) }
    leafCount = leaf.count
    restMax = tree.source.keyMax &- leaf.prefixLength
  }

  private func checkedBranch(_ page: UnsafeRawPointer) throws(DatabaseError) -> BranchPage {
    let branch = BranchPage(page)
    guard branch.isWellFormed(pageSize: tree.source.pageSize) else { throw tree.source.boundsError(page) }
    return branch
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
      if scanning, step == depth &- 1, readAhead != nil { startReadAhead(isForward: !toLast) }
      let page = try tree.source.child(BranchPage(path[step].page), path[step].index, level: depth &- step &- 1)
      if step == depth &- 1 { return try enter(page) }
      let branch = try checkedBranch(page)
      path[step &+ 1] = Step(page: page, index: toLast ? branch.count : 0)
    }
  }

  @inline(never) private mutating func startReadAhead(isForward: Bool) {
    let step = depth &- 1
    let branch = BranchPage(path[step].page)
    guard let wanted = readAhead?.next(at: path[step].index, of: branch, isForward: isForward) else { return }
    ReadAhead.request(tree.source, branch, wanted)
    // Once this branch's children have all been requested, request the next branch.
    guard step > 0, isForward ? wanted.upperBound > branch.count : wanted.lowerBound == 0 else { return }
    let above = BranchPage(path[step &- 1].page)
    let beside = path[step &- 1].index &+ (isForward ? 1 : -1)
    if beside >= 0, beside <= above.count { tree.source.startReading(above.child(beside), count: 1) }
  }

  /// Moves to the first entry after this leaf. Leaves may be empty.
  @inline(never) private mutating func nextLeaf() throws(DatabaseError) -> Bool {
    isValid = false
    var step = depth &- 1
    while step >= 0 {
      let branch = BranchPage(path[step].page)
      let child = path[step].index &+ 1
      if child > branch.count {
        step &-= 1
        continue
      }
      path[step].index = child
      try descend(from: step, toLast: false, scanning: true)
      lookAhead(1, steps: leafCount, isFirst: step != depth &- 1)
      if leafCount > 0 {
        index = 0
        isValid = true
        return true
      }
      step = depth &- 1
    }
    return false
  }

  @inline(never) private mutating func previousLeaf() throws(DatabaseError) -> Bool {
    isValid = false
    var step = depth &- 1
    while step >= 0 {
      if path[step].index == 0 {
        step &-= 1
        continue
      }
      let child = path[step].index &- 1
      path[step].index = child
      try descend(from: step, toLast: true, scanning: true)
      lookAhead(-1, steps: leafCount, isFirst: step != depth &- 1)
      if leafCount > 0 {
        index = leafCount &- 1
        isValid = true
        return true
      }
      step = depth &- 1
    }
    return false
  }

  /// Call before the cursor moves to a neighbouring entry. `direction` is 1 or -1.
  @inline(__always) private mutating func fetchAhead(_ direction: Int) {
    if _slowPath(leafAhead.isAfterSeek) { beginScan(direction) }
    leafAhead.step()
  }

  @inline(never) private mutating func beginScan(_ direction: Int) {
    let steps = leafAhead.begin(in: leaf, at: index, direction)
    // Skip the look-ahead in a file larger than memory. The next leaf has not been requested yet, so reading its header
    // could wait for the disk.
    if depth > 0, readAhead == nil { lookAhead(direction, steps: steps, isFirst: true) }
  }

  @inline(__always) private mutating func lookAhead(_ direction: Int, steps: Int, isFirst: Bool) {
    let above = path[depth &- 1]
    leafAhead.enter(
      child: above.index, of: BranchPage(above.page), direction, steps: steps, isFirst: isFirst, tree.source)
  }
}
