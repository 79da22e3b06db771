// Finds the place of an edit, and makes the path to it writable.

import CNeedletail

/// The position of a key, or its insertion point, in a writable leaf.
package struct EntryPosition {
  let id: PageID
  let page: UnsafeMutableRawPointer
  let index: Int
  let isFound: Bool
  let generation: UInt64
}

/// Keys are in their stored form, and not empty.
extension WriteBatch {
  /// The position for a put, in a tree that has a root. `isLikely`: the key probably exists, so its tag is tried first.
  @inline(__always)
  func find(_ tree: TreeID, _ key: UnsafeRawBufferPointer, isLikely: Bool = false) throws(DatabaseError)
    -> EntryPosition
  {
    if let place = findInLastLeaf(tree, key) { return place }
    try admit(tree, key)
    let bytes = key.baseAddress.unsafelyUnwrapped
    let (id, page) = try descend(tree, bytes, key.count)
    let (leaf, pageSize) = (LeafPage(page), geometry.pageSize)
    let tagged = isLikely ? leaf.firstEntry(tagged: keyTag(bytes, key.count)) : nil
    let (index, isFound) =
      tagged.map { leaf.search(bytes, key.count, near: $0, pageSize: pageSize) }
      ?? leaf.search(bytes, key.count, pageSize: pageSize)
    return EntryPosition(id: id, page: page, index: index, isFound: isFound, generation: descent.generation)
  }

  /// The position of an existing entry. A miss copies no page.
  @inline(__always)
  func findEntry(_ tree: TreeID, _ key: UnsafeRawBufferPointer) throws(DatabaseError) -> EntryPosition? {
    guard let place = findInLastLeaf(tree, key) else { return try descendToEntry(tree, key) }
    return place.isFound ? place : nil
  }

  /// Nil unless the key is sure to belong in the leaf of the previous edit.
  @inline(__always) private func findInLastLeaf(_ tree: TreeID, _ key: UnsafeRawBufferPointer) -> EntryPosition? {
    guard let last = descent.leaf, last.tree == tree else { return nil }
    let (leaf, bytes) = (LeafPage(last.page), key.baseAddress.unsafelyUnwrapped)
    guard leaf.hasPrefix(of: bytes, key.count) else { return nil }
    let (index, isFound) = leaf.search(bytes, key.count, near: descent.lastEdit.index, pageSize: geometry.pageSize)
    guard isFound || index > 0 || descent.isLeftmost,
      index < leaf.count || descent.isRightmost || mutant(.lastLeafTakesAnyKey)
    else { return nil }
    descent.stay(in: tree)
    return EntryPosition(id: last.id, page: last.page, index: index, isFound: isFound, generation: descent.generation)
  }

  @inline(never)
  private func descendToEntry(_ tree: TreeID, _ key: UnsafeRawBufferPointer) throws(DatabaseError) -> EntryPosition? {
    try beginDescent(tree)
    let (path, depth) = (path, depth)
    let found = try view(tree).findChecked(key) { path[depth &- $0].index = $1 }
    guard let found else { return nil }
    var (id, page) = try writableRoot(tree)
    for step in 0..<depth {
      path[step].page = page
      (id, page) = try writableChild(step)
    }
    descent.arrive(at: WritableLeaf(tree: tree, id: id, page: page))
    return EntryPosition(id: id, page: page, index: found.index, isFound: true, generation: descent.generation)
  }

  /// Descends to the leaf for `key`, makes every page on the way writable, and records the branches in `path`.
  func descend(
    _ tree: TreeID, _ key: UnsafeRawPointer, _ length: Int
  ) throws(DatabaseError) -> (PageID, UnsafeMutableRawPointer) {
    try beginDescent(tree)
    var (id, page) = try writableRoot(tree)
    for step in 0..<depth {
      let branch = BranchPage(UnsafeRawPointer(page))
      guard let index = branch.checkedChildIndex(key, length, pageSize: geometry.pageSize) else {
        throw source.boundsError(branch.page)
      }
      path[step] = PathStep(page: page, index: index)
      (id, page) = try writableChild(step)
    }
    if depth > 0 {
      let parent = path[depth - 1]
      LeafPage(page).prefetchForEdit(count: Int(BranchPage(parent.page).liveCount(parent.index)))
    }
    guard PageHeader(UnsafeRawPointer(page)).prefixLength <= length else {
      throw source.boundsError(UnsafeRawPointer(page))
    }
    descent.arrive(at: WritableLeaf(tree: tree, id: id, page: page))
    return (id, page)
  }

  @inline(__always) private func beginDescent(_ tree: TreeID) throws(DatabaseError) {
    let root = catalog.roots[Int(tree.raw)]
    descent.forgetLeaf()
    descent.setDepth(root.level)
    // A split may add one level.
    guard depth < depthLimit - 1 else { throw .corrupt(page: root.page, reason: .depth) }
  }
}

extension LeafPage {
  /// Overlaps the cache misses of the header, the arrays and the next record. `count` is from the parent.
  @inline(__always) fileprivate func prefetchForEdit(count: Int) {
    for offset in stride(from: 0, to: min(Self.prefixOffset(count: count) &+ 128, 1536), by: 64) {
      nt_prefetch(page + offset)
    }
    nt_prefetch(page + header.upper - 1)
    nt_prefetch(page + header.upper - 65)
  }
}
