// Splitting pages and growing the tree.
//
// A page's prefix is the common prefix of its fence keys, the separators around it. A page with an infinite fence key,
// on the tree's left or right spine, has the prefix of the whole tree. A new separator lies between a page's fence
// keys, so the prefixes of both halves are at least as long as the page's own.

import Glibc

extension WriteBatch {
  // MARK: Fences

  /// The length of the common prefix of `key` and the lower or upper fence key of the child at `path[step]`. Nil if
  /// that fence key is infinite.
  func commonPrefixWithFence(_ step: Int, lower: Bool, _ key: UnsafeRawBufferPointer) -> Int? {
    fence(step, lower: lower, to: buffers.fence).map { geometry.impliedPrefix($0, key) }
  }

  // MARK: Leaves

  /// The index at which to split a full leaf for a new entry at `index`. Earlier entries stay in the leaf.
  func splitPoint(_ leaf: LeafEditor, _ id: PageID, _ index: Int) -> Int {
    let view = leaf.view
    let n = view.count
    // For ascending keys, split after the last entry. A longer prefix may then make room: see `fillPredecessor`.
    if isAppend(leaf, id, index) { return n }
    if isPrepend(leaf, index) { return 1 }
    // Otherwise split near the middle by size.
    precondition(n >= 2)
    let total = view.weight(pageSize: geometry.pageSize)
    var left = 0
    for i in 0..<n {
      let weight = view.weight(of: i)
      if 2 * left + weight >= total { return view.shallowestFork(near: max(1, i), within: n / 8) }
      left += weight
    }
    return n - 1
  }

  /// Whether keys appear to ascend: the entry goes at the end of the tree, or right after the last insertion at the end
  /// of this leaf.
  func isAppend(_ leaf: LeafEditor, _ id: PageID, _ index: Int) -> Bool {
    let n = leaf.view.count
    return index == n && (descent.isRightmost || descent.lastInsert == (id, n - 1))
  }

  /// Whether keys appear to descend: the entry goes at the start of the tree. Such a split keeps one entry back, which
  /// would waste too much of a leaf with few entries.
  func isPrepend(_ leaf: LeafEditor, _ index: Int) -> Bool { index == 0 && leaf.view.count >= 16 && descent.isLeftmost }

  /// Cuts a leaf before entry `cut`; with `cut` = count the right half is empty, to receive `newKey`.
  /// It throws only before it has changed anything.
  func splitLeaf(
    _ tree: TreeID, _ leaf: LeafEditor, _ id: PageID, at cut: Int, newKey: UnsafeRawBufferPointer
  ) throws(DatabaseError) {
    try reserveSplit()
    memcpy(buffers.page, leaf.page, geometry.pageSize)
    let old = LeafPage(UnsafeRawPointer(buffers.page))
    let n = old.count
    precondition(n >= 1 && cut >= 1 && cut <= n)

    let separator = shortestSeparator(old, before: cut, newKey)
    let left = commonPrefixWithFence(depth - 1, lower: true, separator) ?? old.prefixLength
    let right = commonPrefixWithFence(depth - 1, lower: false, separator) ?? old.prefixLength
    // The separator lies between the fence keys, so it begins with both prefixes.
    let prefix = separator.baseAddress.unsafelyUnwrapped

    reformat(leaf.page)
    var builder = LeafBuilder(
      leaf.page, pageSize: geometry.pageSize, count: cut, prefix: prefix, prefixLength: left)
    builder.append(old, from: 0, to: cut)
    let (rightID, rightPage) = newPage(tree: tree, level: 0)
    builder = LeafBuilder(
      rightPage, pageSize: geometry.pageSize, count: n - cut, prefix: prefix, prefixLength: right)
    builder.append(old, from: cut, to: n)
    insertSeparator(
      tree, step: depth - 1, separator, left: .init(id: id, live: UInt64(cut)),
      right: .init(id: rightID, live: UInt64(n - cut)), prefixLength: old.prefixLength)
  }

  /// The shortest key that is greater than entry cut−1 and not greater than entry `cut` (or `newKey` after the last).
  private func shortestSeparator(
    _ leaf: LeafPage, before cut: Int, _ newKey: UnsafeRawBufferPointer
  ) -> UnsafeRawBufferPointer {
    let low = UnsafeRawBufferPointer(start: buffers.entry, count: leaf.copyKey(cut - 1, to: buffers.entry))
    let length: Int
    if cut < leaf.count {
      length = leaf.copyKey(cut, to: buffers.separator)
    } else {
      length = newKey.count
      memcpy(buffers.separator, newKey.baseAddress.unsafelyUnwrapped, length)
    }
    let high = UnsafeRawBufferPointer(start: buffers.separator, count: length)
    let beyond = mutant(.shortSeparator) ? 0 : 1
    return UnsafeRawBufferPointer(start: buffers.separator, count: min(length, commonPrefix(low, high) + beyond))
  }

  // MARK: Branches

  /// Records in the parent at `path[step]` that its child has split. Splits a full parent, and adds a level at the
  /// root. `prefixLength` is that of the split page, which a new root inherits.
  func insertSeparator(
    _ tree: TreeID, step: Int, _ separator: UnsafeRawBufferPointer, left: BranchChild,
    right: BranchChild, prefixLength: Int
  ) {
    guard step >= 0 else {
      growRoot(tree, separator, left: left, right: right, prefixLength: prefixLength)
      return
    }
    let parent = BranchEditor(path[step].page, pageSize: geometry.pageSize)
    let index = path[step].index
    assert(parent.view.child(index) == left.id)
    parent.setLiveCount(index, left.live)
    if parent.insert(at: index, separator: separator, right: right, buffers) { return }

    var contents = BranchContents(parent.view, keyBuffer: buffers.entry)
    contents.separators.insert([UInt8](separator), at: index)
    contents.children.insert(right, at: index + 1)
    splitBranch(tree, step: step, contents, appended: index == parent.view.count)
  }

  private func growRoot(
    _ tree: TreeID, _ separator: UnsafeRawBufferPointer, left: BranchChild, right: BranchChild,
    prefixLength: Int
  ) {
    let slot = Int(tree.raw)
    let level = Int(catalog.roots[slot].level) + 1
    precondition(level < depthLimit)
    let (id, page) = newPage(tree: tree, level: level)
    var contents = BranchContents()
    contents.separators = [[UInt8](separator)]
    contents.children = [left, right]
    contents.encode(
      into: page, pageSize: geometry.pageSize,
      prefix: UnsafeRawBufferPointer(rebasing: separator[..<prefixLength]))
    catalog.moveRoot(of: tree, to: id, level: Int32(level))
  }

  /// Writes `contents`, one separator too many for the page at `path[step]`, to that page and a new one to its right.
  func splitBranch(_ tree: TreeID, step: Int, _ contents: BranchContents, appended: Bool) {
    let page = path[step].page
    let old = BranchPage(UnsafeRawPointer(page))
    let level = old.level
    let prefixLength = old.prefixLength
    let middle = appended ? contents.separators.count - 2 : middleByWeight(contents, level: level)
    let up = contents.separators[middle]
    let leftPart = contents.slice(from: 0, to: middle)
    let rightPart = contents.slice(from: middle + 1, to: contents.separators.count)

    up.withUnsafeBytes { up in
      let left = commonPrefixWithFence(step - 1, lower: true, up) ?? prefixLength
      let right = commonPrefixWithFence(step - 1, lower: false, up) ?? prefixLength
      let id = PageHeader(UnsafeRawPointer(page)).id
      reformat(page)
      leftPart.encode(
        into: page, pageSize: geometry.pageSize, prefix: UnsafeRawBufferPointer(rebasing: up[..<left]))
      let (rightID, rightPage) = newPage(tree: tree, level: level)
      rightPart.encode(
        into: rightPage, pageSize: geometry.pageSize,
        prefix: UnsafeRawBufferPointer(rebasing: up[..<right]))
      insertSeparator(
        tree, step: step - 1, up, left: .init(id: id, live: leftPart.live),
        right: .init(id: rightID, live: rightPart.live), prefixLength: prefixLength)
    }
  }

  /// The separator whose promotion halves the rest by size. Both halves keep at least one.
  private func middleByWeight(_ contents: BranchContents, level: Int) -> Int {
    let entry = 18 + BranchPage.countWidth(level: level)
    let weights = contents.separators.map { entry + $0.count }
    let total = weights.reduce(0, +)
    var left = 0
    for (i, weight) in weights.enumerated() {
      left += weight
      if 2 * left >= total { return max(1, min(contents.separators.count - 2, i)) }
    }
    return contents.separators.count / 2
  }
}
