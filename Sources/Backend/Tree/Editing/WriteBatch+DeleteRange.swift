// Deletes a range of keys by removing whole subtrees.
//
// The first and the last entry of the range lie in two leaves. Below the branch where their paths diverge, everything
// right of the first path and left of the second is inside the range, as are the children between the two at that
// branch.
//
// The fence keys of the remaining pages must not move, because they determine a page's prefix, and a full page has no
// space for a shorter one. So in each branch that loses children, one empty child takes over their range. Ordinary
// merging then removes the empty children.
//
// Each removed leaf is read once, for its transaction, which determines when it can be reused, and for its overflow
// references. That takes a few hundred nanoseconds for each page. Entries are neither compared nor moved.

import Glibc

extension WriteBatch {
  /// Removes the entries from `from` (inclusive) to `to` (exclusive), and returns their number. A nil bound is
  /// unlimited. O(log n + pages freed). Throws `corrupt`, and then removes nothing.
  package func delete(
    _ tree: TreeID, from: UnsafeRawBufferPointer?, to: UnsafeRawBufferPointer?
  ) throws(DatabaseError) -> UInt64 {
    let view = try view(tree)
    let low = try from.map { (key) throws(DatabaseError) in try view.rank(key) } ?? 0
    let high = try to.map { (key) throws(DatabaseError) in try view.rank(key) } ?? view.count
    guard low < high else { return 0 }
    let removed = high - low
    guard removed <= view.count else { throw .corrupt(page: view.root.page, reason: .count) }
    defer { descent.forgetPositions() }
    if removed == view.count {
      try clear(tree)
    } else {
      var cursor = view.cursor()
      if let from { try cursor.seek(from) } else { try cursor.first() }
      guard cursor.isValid else { return 0 }
      let first = try [UInt8](cursor.storedKey)
      if let to, try cursor.seek(to) { try cursor.previous() } else { try cursor.last() }
      guard cursor.isValid else { return 0 }
      let last = try [UInt8](cursor.storedKey)
      try cut(tree, first, last, removed)
    }
    descent.forgetInsert()
    changed()
    return removed
  }

  /// Frees all pages of a tree.
  func clear(_ tree: TreeID) throws(DatabaseError) {
    let root = catalog.roots[Int(tree.raw)]
    guard root.page != 0 else { return }
    descent.forgetPositions()
    let page = try source.page(root.page, level: Int(root.level))
    if root.page & dirtyBit == 0 { try check(page, rootOf: tree) }
    try drop { (dropped) throws(DatabaseError) in try drop(root.page, page, &dropped) }
    catalog.setRoot(of: tree, .empty)
  }

  // MARK: Freeing pages

  /// Frees all pages that `collect` finds, or none if it throws.
  private func drop(_ collect: (inout DroppedPages) throws(DatabaseError) -> Void) throws(DatabaseError) {
    let mark = replaced.runs.count
    var dropped = DroppedPages()
    do throws(DatabaseError) { try collect(&dropped) } catch {
      keep(from: mark)
      throw error
    }
    for id in dropped.pages { scratch.release(id) }
    for run in dropped.runs { _ = releaseScratch(run) }
  }

  /// Collects a subtree whose root has been verified.
  private func drop(_ id: PageID, _ page: UnsafeRawPointer, _ dropped: inout DroppedPages) throws(DatabaseError) {
    if !mutant(.rangeDeletionKeepsPages) {
      if id & dirtyBit != 0 {
        dropped.pages.append(id)
      } else {
        try free(id, count: 1, born: PageHeader(page).transaction)
      }
    }
    if PageHeader(page).level == 0 {
      let leaf = LeafPage(page)
      try dropOverflows(leaf, from: 0, to: leaf.count, &dropped)
    } else {
      let branch = BranchPage(page)
      try drop(branch, 0..<branch.count + 1, &dropped)
    }
  }

  /// Collects some children of a branch. Each is verified first, because a corrupt page may refer to pages in use
  /// elsewhere.
  private func drop(
    _ branch: BranchPage, _ children: Range<Int>, _ dropped: inout DroppedPages
  ) throws(DatabaseError) {
    let level = branch.level - 1
    var requested = 0
    for i in children {
      source.willWalk(i..<children.upperBound, of: branch, requested: &requested)
      let id = branch.child(i)
      let page = try source.page(id, level: level)
      if id & dirtyBit == 0, !mutant(.rangeDeletionUnchecked) {
        let next = i + 1 < children.upperBound ? branch.child(i + 1) : nil
        try check(page, level: level, expecting: branch.checksum(i), next: next)
        if let reason = branch.fault(ofChild: i, page, geometry) { throw .corrupt(page: id, reason: reason) }
      }
      try drop(id, page, &dropped)
    }
  }

  private func dropOverflows(
    _ leaf: LeafPage, from: Int, to: Int, _ dropped: inout DroppedPages
  ) throws(DatabaseError) {
    let n = leaf.count
    for i in from..<to where !mutant(.rangeDeletionKeepsValues) {
      guard let run = leaf.overflow(at: leaf.recordOffset(i, count: n)) else { continue }
      if scratch.overflows[run.first] != nil { dropped.runs.append(run) } else { try free(run) }
    }
  }

  // MARK: Cutting

  /// Removes the `removed` entries from `first` to `last`. Both keys exist, and the tree does not become empty.
  private func cut(_ tree: TreeID, _ first: [UInt8], _ last: [UInt8], _ removed: UInt64) throws(DatabaseError) {
    let left = try edge(tree, first)
    let right = try edge(tree, last)
    if left.leaf.page == right.leaf.page {
      guard left.index <= right.index else { throw source.boundsError(UnsafeRawPointer(left.leaf.page)) }
      try drop { (dropped) throws(DatabaseError) in
        try dropOverflows(left.leaf.view, from: left.index, to: right.index + 1, &dropped)
      }
      rewrite(left.leaf, without: left.index..<right.index + 1)
      addLive(tree, -Int64(removed))
      merge(tree, around: [first])
      return
    }
    // The paths have the same length, and diverge because the leaves differ.
    guard let parting = (0..<depth).first(where: { left.path[$0].index != right.path[$0].index }),
      left.path[parting].index < right.path[parting].index
    else { throw source.boundsError(UnsafeRawPointer(left.leaf.page)) }
    // Each branch on the two paths may get an empty subtree, with one page for each level below it.
    try reservePages(depth * (depth + 1))
    try drop { (dropped) throws(DatabaseError) in
      try dropOverflows(left.leaf.view, from: left.index, to: left.leaf.view.count, &dropped)
      try dropOverflows(right.leaf.view, from: 0, to: right.index + 1, &dropped)
      for step in parting..<depth {
        let before = BranchPage(UnsafeRawPointer(left.path[step].page))
        let end = step == parting ? right.path[step].index : before.count + 1
        try drop(before, left.path[step].index + 1..<end, &dropped)
        guard step > parting else { continue }
        try drop(BranchPage(UnsafeRawPointer(right.path[step].page)), 0..<right.path[step].index, &dropped)
      }
    }

    rewrite(left.leaf, without: left.index..<left.leaf.view.count)
    rewrite(right.leaf, without: 0..<right.index + 1)
    var keys = [first, last]
    let leftLive = trim(tree, left, below: parting, isLeft: true, &keys)
    let rightLive = trim(tree, right, below: parting, isLeft: false, &keys)
    join(tree, left, right, at: parting, leftLive, rightLive, &keys)
    for step in 0..<parting where !mutant(.rangeDeletionKeepsCounts) {
      BranchEditor(left.path[step].page, pageSize: geometry.pageSize)
        .addLiveCount(left.path[step].index, -Int64(removed))
    }
    catalog.addLive(tree, -Int64(removed))
    merge(tree, around: keys)
  }

  /// One end of the range: its writable path, and its index in the leaf.
  private struct Edge {
    var path: [PathStep]
    var leaf: LeafEditor
    var index: Int
  }

  private func edge(_ tree: TreeID, _ key: [UInt8]) throws(DatabaseError) -> Edge {
    let pageSize = geometry.pageSize
    key.withUnsafeBytes { buffers.separator.copyMemory(from: $0.baseAddress.unsafelyUnwrapped, byteCount: $0.count) }
    let bytes = UnsafeRawPointer(buffers.separator)
    let leaf = LeafEditor(try descend(tree, bytes, key.count).1, pageSize: pageSize)
    let (index, found) = leaf.view.search(bytes, key.count, pageSize: pageSize)
    guard found else { throw source.boundsError(UnsafeRawPointer(leaf.page)) }
    return Edge(path: (0..<depth).map { path[$0] }, leaf: leaf, index: index)
  }

  private func rewrite(_ leaf: LeafEditor, without gap: Range<Int>) {
    memcpy(buffers.page, leaf.page, geometry.pageSize)
    let old = LeafPage(UnsafeRawPointer(buffers.page))
    let n = old.count
    reformat(leaf.page)
    var builder = LeafBuilder(
      leaf.page, pageSize: geometry.pageSize, count: n - gap.count, prefix: old.prefix,
      prefixLength: old.prefixLength)
    builder.append(old, from: 0, to: gap.lowerBound)
    builder.append(old, from: gap.upperBound, to: n)
  }

  /// Removes the children on one side of a path, from the leaf's parent up to just below step `parting`. Returns the
  /// number of entries left under the highest of these branches. Appends a key inside each empty child to `keys`.
  private func trim(
    _ tree: TreeID, _ edge: Edge, below parting: Int, isLeft: Bool, _ keys: inout [[UInt8]]
  ) -> UInt64 {
    var live = UInt64(edge.leaf.view.count)
    for step in stride(from: depth - 1, to: parting, by: -1) {
      let editor = BranchEditor(edge.path[step].page, pageSize: geometry.pageSize)
      let (branch, index) = (editor.view, edge.path[step].index)
      editor.setLiveCount(index, live)
      // The fence key comes from ancestors that are still unchanged. It is finite, because the paths diverge at a
      // separator.
      if isLeft, index < branch.count, let high = fence(edge.path, above: step, lower: false) {
        empty(tree, editor, index + 1...branch.count, separator(index, of: branch), high, &keys)
      } else if !isLeft, index > 0, let low = fence(edge.path, above: step, lower: true) {
        empty(tree, editor, 0...index - 1, low, separator(index - 1, of: branch), &keys)
      }
      live = branch.totalCount
    }
    return live
  }

  /// Replaces the children between the two paths with one empty child, in the branch where they diverge.
  private func join(
    _ tree: TreeID, _ left: Edge, _ right: Edge, at step: Int, _ leftLive: UInt64, _ rightLive: UInt64,
    _ keys: inout [[UInt8]]
  ) {
    let branch = BranchEditor(left.path[step].page, pageSize: geometry.pageSize)
    let (first, last) = (left.path[step].index, right.path[step].index)
    branch.setLiveCount(first, leftLive)
    branch.setLiveCount(last, rightLive)
    guard last > first + 1 else { return }
    let (low, high) = (separator(first, of: branch.view), separator(last - 1, of: branch.view))
    empty(tree, branch, first + 1...last - 1, low, high, &keys)
  }

  /// Replaces the children between two fence keys with one empty child, and appends a key inside it to `keys`.
  private func empty(
    _ tree: TreeID, _ branch: BranchEditor, _ children: ClosedRange<Int>, _ low: [UInt8], _ high: [UInt8],
    _ keys: inout [[UInt8]]
  ) {
    branch.remove(children.lowerBound..<children.upperBound)
    let id = makeEmptySubtree(tree, level: branch.view.level - 1, low, high)
    branch.set(children.lowerBound, BranchChild(id: id, live: 0))
    keys.append(low)
  }

  private func separator(_ i: Int, of branch: BranchPage) -> [UInt8] {
    [UInt8](UnsafeRawBufferPointer(start: buffers.fence, count: branch.copySeparator(i, to: buffers.fence)))
  }

  /// The lower (or upper) fence of the page at `steps[step]`; nil where it is infinite.
  private func fence(_ steps: [PathStep], above step: Int, lower: Bool) -> [UInt8]? {
    for above in steps[..<step].reversed() {
      let branch = BranchPage(UnsafeRawPointer(above.page))
      let i = lower ? above.index - 1 : above.index
      if 0..<branch.count ~= i { return separator(i, of: branch) }
    }
    return nil
  }

  /// A subtree without entries between two fences: an empty leaf, under branches of one child.
  private func makeEmptySubtree(_ tree: TreeID, level: Int, _ low: [UInt8], _ high: [UInt8]) -> PageID {
    let common = low.withUnsafeBytes { low in high.withUnsafeBytes { commonPrefix(low, $0) } }
    let shared = mutant(.emptyChildOfAnyPrefix) ? low.count : common
    let prefix = low[..<min(shared, geometry.prefixMax)]
    var (id, page) = newPage(tree: tree, level: 0)
    prefix.withUnsafeBytes { bytes in
      // An empty array has an address too; nothing is read from it then.
      let start = bytes.baseAddress ?? UnsafeRawPointer(buffers.entry)
      _ = LeafBuilder(page, pageSize: geometry.pageSize, count: 0, prefix: start, prefixLength: bytes.count)
    }
    for level in stride(from: 1, through: level, by: 1) {
      let child = BranchChild(id: id, live: 0)
      (id, page) = newPage(tree: tree, level: level)
      prefix.withUnsafeBytes { BranchBuilder(page, pageSize: geometry.pageSize, count: 0, prefix: $0).append(child) }
    }
    return id
  }

  // MARK: Merging

  /// Merges the underfull pages on the path to each key, from the leaf up. This is optional, so corrupt pages are
  /// skipped.
  private func merge(_ tree: TreeID, around keys: [[UInt8]]) {
    for key in keys {
      key.withUnsafeBytes { key in
        guard let bytes = key.baseAddress else { return }
        var level = 0
        while level <= Int(catalog.roots[Int(tree.raw)].level), catalog.roots[Int(tree.raw)].page != 0,
          let (_, leaf) = try? descend(tree, bytes, key.count)
        {
          rebalance(tree, level == 0 ? leaf : path[depth - level].page, step: depth - level, key)
          level += 1
        }
      }
    }
  }
}

/// The scratch pages and runs that a range deletion will free. They are kept until the deletion can no longer fail.
private struct DroppedPages {
  var pages: [PageID] = []
  var runs: [OverflowReference] = []
}
