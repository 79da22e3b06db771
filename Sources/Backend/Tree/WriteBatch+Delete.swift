// Deleting entries, and merging pages that grew too empty.

import Glibc

extension WriteBatch {
  /// Removes `key`. Returns false if it was absent. O(log n).
  package func delete(_ tree: TreeID, _ key: UnsafeRawBufferPointer) throws(DatabaseError) -> Bool {
    if key.count > geometry.keyMax {
      return try withStored(tree, long: key) { (name) throws(DatabaseError) in try remove(tree, name) } ?? false
    }
    // Look first: a miss must not copy the path.
    guard try view(tree).get(key) != nil else { return false }
    return try remove(tree, key)
  }

  /// Removes an entry by its stored key. Frees its overflow run, unless `keep` is given to take the value over.
  func remove(
    _ tree: TreeID, _ key: UnsafeRawBufferPointer, keep: ((LeafPage, Int) -> Void)? = nil
  ) throws(DatabaseError) -> Bool {
    guard let bytes = key.baseAddress else { return false }
    let (id, page) = try descend(tree, bytes, key.count)
    let leaf = LeafEditor(page, pageSize: geometry.pageSize)
    let (index, found) = leaf.view.search(bytes, key.count, pageSize: geometry.pageSize)
    guard found else { return false }
    if let keep { keep(leaf.view, index) } else { try discardOverflow(leaf.view, index) }
    leaf.remove(at: index)
    addLive(tree, -1)
    changed()
    descent.forgetInsert()
    rebalanceLeaf(tree, leaf, id, key)
    return true
  }

  /// A page is merged below one third full, if the result is at most seven eighths full. The gap keeps it from
  /// splitting or merging again soon.
  private func isUnderfull(_ used: Int) -> Bool { used * 3 < geometry.capacity }
  private var mergedMax: Int { geometry.capacity / 8 * 7 }

  func rebalanceLeaf(
    _ tree: TreeID, _ leaf: LeafEditor, _ id: PageID, _ key: UnsafeRawBufferPointer
  ) {
    guard depth > 0 else {
      if leaf.view.count == 0 {
        scratch.release(id)
        catalog.setRoot(of: tree, .empty)
      }
      return
    }
    guard isUnderfull(leaf.used) else { return }
    let step = depth - 1
    let parent = BranchEditor(path[step].page, pageSize: geometry.pageSize)
    let index = path[step].index
    for neighbour in [index + 1, index - 1] where neighbour >= 0 && neighbour <= parent.view.count {
      if mergeLeaves(tree, leaf, id, with: neighbour, key) {
        rebalanceBranch(tree, step: step, key)
        return
      }
    }
  }

  /// Merges the leaf at the end of `path` with its neighbour under the same parent, where both fit in one page.
  private func mergeLeaves(
    _ tree: TreeID, _ leaf: LeafEditor, _ id: PageID, with neighbour: Int, _ key: UnsafeRawBufferPointer
  ) -> Bool {
    let step = depth - 1
    let parent = BranchEditor(path[step].page, pageSize: geometry.pageSize)
    let index = path[step].index
    let siblingID = parent.view.child(neighbour)
    guard let sibling = sibling(step, neighbour) else { return false }
    let prefixLength = mergedPrefix(step, min(index, neighbour), key)
    let other = LeafPage(sibling)
    let size =
      prefixLength + leaf.view.weight(from: 0, to: leaf.view.count, prefixLength: prefixLength)
      + other.weight(from: 0, to: other.count, prefixLength: prefixLength)
    // An empty leaf is merged whenever its neighbour's entries fit in a page, even beyond `mergedMax`.
    let limit = leaf.view.count == 0 ? geometry.capacity : mergedMax
    guard size <= limit else { return false }

    memcpy(buffers.page, leaf.page, geometry.pageSize)
    let own = LeafPage(UnsafeRawPointer(buffers.page))
    reformat(leaf.page)
    var builder = LeafBuilder(
      leaf.page, pageSize: geometry.pageSize, count: own.count + other.count,
      prefix: key.baseAddress.unsafelyUnwrapped, prefixLength: prefixLength)
    let (first, second) = index < neighbour ? (own, other) : (other, own)
    builder.append(first, from: 0, to: first.count, buffer: buffers.entry)
    builder.append(second, from: 0, to: second.count, buffer: buffers.entry)
    discard(siblingID)
    removeSeparator(step, min(index, neighbour), keeping: id)
    return true
  }

  /// The prefix length of the merged children `first` and `first` + 1 of `path[step]`: the common prefix of their outer
  /// fence keys. `key` lies between those.
  private func mergedPrefix(_ step: Int, _ first: Int, _ key: UnsafeRawBufferPointer) -> Int {
    let index = path[step].index
    defer { path[step].index = index }
    // For ordered keys a ≤ b ≤ c, the common prefix of a and c is the shorter of those of a, b and of b, c.
    path[step].index = first
    let low = commonPrefixWithFence(step, lower: true, key)
    path[step].index = first + 1
    let high = commonPrefixWithFence(step, lower: false, key)
    let treePrefix = PageHeader(UnsafeRawPointer(path[0].page)).prefixLength
    guard let low, let high else { return treePrefix }
    return mutant(.mergeKeepsLongerPrefix) ? max(low, high) : min(low, high)
  }

  /// Replaces children `first` and `first` + 1 of `path[step]` with the single page `id`.
  private func removeSeparator(_ step: Int, _ first: Int, keeping id: PageID) {
    let parent = BranchEditor(path[step].page, pageSize: geometry.pageSize)
    let level = parent.view.level
    var contents = BranchContents(parent.view, keyBuffer: buffers.entry)
    contents.separators.remove(at: first)
    let gained = mutant(.mergeLosesCount) ? 0 : contents.children[first + 1].live
    contents.children[first] = .init(id: id, live: contents.children[first].live + gained)
    contents.children.remove(at: first + 1)
    let prefixLength = parent.view.prefixLength
    memcpy(buffers.fence, parent.view.prefix, prefixLength)
    reformat(parent.page)
    contents.encode(
      into: parent.page, pageSize: geometry.pageSize, level: level,
      prefix: UnsafeRawBufferPointer(start: buffers.fence, count: prefixLength))
    path[step].index = first
  }

  func rebalanceBranch(
    _ tree: TreeID, step: Int, _ key: UnsafeRawBufferPointer
  ) {
    let branch = BranchEditor(path[step].page, pageSize: geometry.pageSize)
    guard step > 0 else {
      collapseRoot(tree)
      return
    }
    let header = branch.view.header
    let used = branch.view.lower - headerSize + geometry.pageSize - header.upper - header.garbage
    guard isUnderfull(used) || branch.view.count == 0 else { return }
    let parent = BranchEditor(path[step - 1].page, pageSize: geometry.pageSize)
    let index = path[step - 1].index
    for neighbour in [index + 1, index - 1] where neighbour >= 0 && neighbour <= parent.view.count {
      if mergeBranches(branch, step: step, with: neighbour, key) {
        rebalanceBranch(tree, step: step - 1, key)
        return
      }
    }
  }

  /// Merges the branch at `path[step]` with its neighbour; the separator between them comes down.
  private func mergeBranches(
    _ branch: BranchEditor, step: Int, with neighbour: Int, _ key: UnsafeRawBufferPointer
  ) -> Bool {
    let parent = BranchEditor(path[step - 1].page, pageSize: geometry.pageSize)
    let index = path[step - 1].index
    let level = branch.view.level
    let siblingID = parent.view.child(neighbour)
    guard let siblingPage = self.sibling(step - 1, neighbour) else { return false }
    let sibling = BranchPage(siblingPage)
    let prefixLength = mergedPrefix(step - 1, min(index, neighbour), key)

    let own = BranchContents(branch.view, keyBuffer: buffers.entry)
    let other = BranchContents(sibling, keyBuffer: buffers.entry)
    let (first, second) = index < neighbour ? (own, other) : (other, own)
    let length = parent.view.copySeparator(min(index, neighbour), to: buffers.entry)
    var merged = first
    merged.separators.append([UInt8](UnsafeRawBufferPointer(start: buffers.entry, count: length)))
    merged.separators += second.separators
    merged.children += second.children
    // A branch with one child and no separator is merged whenever it fits at all.
    let limit = branch.view.count == 0 ? geometry.pageSize : headerSize + mergedMax
    guard merged.encodedSize(prefixLength: prefixLength, level: level) <= limit else { return false }

    let id = PageHeader(UnsafeRawPointer(branch.page)).id
    reformat(branch.page)
    merged.encode(
      into: branch.page, pageSize: geometry.pageSize, level: level,
      prefix: UnsafeRawBufferPointer(start: key.baseAddress, count: prefixLength))
    discard(siblingID)
    removeSeparator(step - 1, min(index, neighbour), keeping: id)
    return true
  }

  /// Replaces a root that has one child with that child. Both have infinite fence keys, so the prefix stays valid.
  private func collapseRoot(_ tree: TreeID) {
    let slot = Int(tree.raw)
    while catalog.roots[slot].level > 0 {
      let id = catalog.roots[slot].page
      guard id & dirtyBit != 0 else { return }
      let root = BranchPage(UnsafeRawPointer(scratch[id]))
      guard root.count == 0 else { return }
      catalog.moveRoot(of: tree, to: root.child(0), level: catalog.roots[slot].level - 1)
      scratch.release(id)
    }
  }
}
