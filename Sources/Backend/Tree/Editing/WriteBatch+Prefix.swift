// The tree-wide prefix. All keys of a tree begin with its root's prefix; a key that does not shortens it first.

import Glibc

extension WriteBatch {
  /// Shortens the tree's prefix if `key` does not begin with it. Only the pages on the two spines, which have an
  /// infinite fence key, are rewritten. All other pages derive their prefix from two finite fence keys.
  @inline(__always) func admit(_ tree: TreeID, _ key: UnsafeRawBufferPointer) throws(DatabaseError) {
    let root = PageHeader(try writableRoot(tree).page)
    let prefix = root.level == 0 ? LeafPage(root.page).prefix : BranchPage(root.page).prefix
    if let bytes = key.baseAddress, root.prefixLength <= key.count, equalBytes(prefix, bytes, root.prefixLength) {
      return
    }
    let shared = commonPrefix(key, UnsafeRawBufferPointer(start: prefix, count: root.prefixLength))
    try shortenPrefix(tree, to: shared)
  }

  @inline(never) private func shortenPrefix(_ tree: TreeID, to shared: Int) throws(DatabaseError) {
    // Copy both spines first, so that a corrupt page is found before anything has changed.
    for rightSpine in [false, true] { try copySpine(tree, right: rightSpine) }
    for rightSpine in [false, true] where !(rightSpine && mutant(.rightSpineKeepsPrefix)) {
      while try !shortenSpine(tree, to: shared, right: rightSpine) {}
    }
  }

  private func copySpine(_ tree: TreeID, right: Bool) throws(DatabaseError) {
    descent.setDepth(catalog.roots[Int(tree.raw)].level)
    var page = try writableRoot(tree).page
    for step in 0..<depth {
      path[step] = PathStep(page: page, index: right ? BranchPage(UnsafeRawPointer(page)).count : 0)
      page = try writableChild(step).page
    }
  }

  /// Walks down a spine and rewrites the pages with a longer prefix. Returns false if a page had to be split first, and
  /// the caller must repeat the walk. Each split leaves fewer entries on the spine, so this terminates.
  private func shortenSpine(
    _ tree: TreeID, to prefixLength: Int, right: Bool
  ) throws(DatabaseError) -> Bool {
    let slot = Int(tree.raw)
    descent.setDepth(catalog.roots[slot].level)
    guard depth < depthLimit - 1 else { throw .corrupt(page: catalog.roots[slot].page, reason: .depth) }
    var (id, page) = try writableRoot(tree)
    for step in 0..<depth {
      let branch = BranchEditor(page, pageSize: geometry.pageSize)
      let index = right ? branch.view.count : 0
      path[step] = PathStep(page: page, index: index)
      if branch.view.prefixLength > prefixLength {
        guard try shorten(tree, branch, step: step, to: prefixLength) else { return false }
      }
      (id, page) = try writableChild(step)
    }
    let leaf = LeafEditor(page, pageSize: geometry.pageSize)
    return leaf.view.prefixLength <= prefixLength ? true : try shorten(tree, leaf, id, to: prefixLength)
  }

  private func shorten(_ tree: TreeID, _ branch: BranchEditor, step: Int, to prefixLength: Int) throws(DatabaseError)
    -> Bool
  {
    let view = branch.view
    let tails = view.tailsSize(0..<view.count, prefixLength: prefixLength)
    let size = BranchPage.size(separators: view.count, tails: tails, prefixLength: prefixLength, level: view.level)
    guard size <= geometry.pageSize else {
      // Its separators all begin with the longer prefix, so it splits like any page.
      try reserveSplit()
      splitBranch(tree, step: step, BranchContents(view, keyBuffer: buffers.entry), appended: false)
      return false
    }
    branch.rewrite(prefixLength: prefixLength, buffers)
    return true
  }

  private func shorten(_ tree: TreeID, _ leaf: LeafEditor, _ id: PageID, to prefixLength: Int) throws(DatabaseError)
    -> Bool
  {
    let n = leaf.view.count
    let size = leaf.view.weight(from: 0, to: n, prefixLength: prefixLength, pageSize: geometry.pageSize) + prefixLength
    guard size <= geometry.capacity else {
      try splitLeaf(tree, leaf, id, at: max(1, n / 2), newKey: noKey)
      return false
    }
    rewrite(leaf, prefixLength: prefixLength)
    return true
  }
}
