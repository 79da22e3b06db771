// Merges underfull pages with their neighbours, without allocating.
//
// A page is merged below one third full, if the result is at most seven eighths full. The gap keeps it from splitting
// or merging again soon. An empty page is merged whenever the result fits. It may not fit, because wider fence keys can
// shorten the neighbour's prefix. The empty page then stays until a neighbour becomes underfull.

import Glibc

extension WriteBatch {
  @inline(__always) func isUnderfull(_ page: UnsafeRawPointer) -> Bool {
    (weight(page) &+ PageHeader(page).prefixLength) &* 3 < geometry.capacity
  }

  /// The bytes of a page's entries or separators, according to its header.
  @inline(__always) private func weight(_ page: UnsafeRawPointer) -> Int {
    let header = PageHeader(page)
    guard header.level > 0 else { return LeafPage(page).weight(pageSize: geometry.pageSize) }
    return BranchPage.prefixOffset(header.count, level: header.level) + geometry.capacity - header.upper
      - header.garbage
  }

  /// Merges `page` while it is underfull, and then its ancestors. It is the branch at `path[step]`, or the leaf if `step`
  /// is `depth`. `key` lies between its fence keys. `path` and `Descent.lastEdit` follow the entries that move.
  @inline(never)
  func rebalance(_ tree: TreeID, _ page: UnsafeMutableRawPointer, step: Int, _ key: UnsafeRawBufferPointer) {
    guard step > 0 else { return shrinkRoot(tree) }
    var hasMerged = false
    while isUnderfull(page), mergeWithNeighbour(page, under: step - 1, key) {
      hasMerged = true
      if mutant(.mergesOnce) { break }
    }
    guard hasMerged || PageHeader(page).count == 0 else { return }
    rebalance(tree, path[step - 1].page, step: step - 1, key)
  }

  /// Tries the neighbour with fewer entries first, so that empty pages do not pile up behind a queue.
  private func mergeWithNeighbour(_ page: UnsafeMutableRawPointer, under step: Int, _ key: UnsafeRawBufferPointer)
    -> Bool
  {
    let (parent, index) = (BranchPage(path[step].page), path[step].index)
    let side = index > 0 && index < parent.count && parent.liveCount(index - 1) < parent.liveCount(index + 1) ? -1 : 1
    return merge(page, with: index + side, under: step, key) || merge(page, with: index - side, under: step, key)
  }

  /// Moves the contents of another child of `path[step]` into `page`, if they fit.
  private func merge(
    _ page: UnsafeMutableRawPointer, with neighbour: Int, under step: Int, _ key: UnsafeRawBufferPointer
  ) -> Bool {
    let (parent, header) = (BranchEditor(path[step].page, pageSize: geometry.pageSize), PageHeader(page))
    guard 0...parent.view.count ~= neighbour else { return false }
    let (id, first) = (parent.view.child(neighbour), min(neighbour, path[step].index))
    let limit = header.count == 0 ? geometry.capacity : geometry.capacity / 8 * 7
    // Most neighbours are too full. Their header shows that, and declining a merge needs no verified page.
    guard let unverified = try? source.page(id, level: header.level), weight(page) + weight(unverified) <= limit,
      let other = sibling(step, neighbour)
    else { return false }
    let prefix = UnsafeRawBufferPointer(start: key.baseAddress, count: mergedPrefix(step, first, key))
    let isBefore = neighbour == first
    if header.level == 0 {
      guard mergeLeaves(page, LeafPage(other), isBefore: isBefore, prefix, limit: limit) else { return false }
      if isBefore, !mutant(.mergeKeepsIndex) { descent.lastEdit.index += PageHeader(other).count }
    } else {
      let length = parent.view.copySeparator(first, to: buffers.separator)
      let separator = UnsafeRawBufferPointer(start: buffers.separator, count: length)
      guard mergeBranches(page, separator, BranchPage(other), isBefore: isBefore, prefix, limit: limit) else {
        return false
      }
      if isBefore, !mutant(.mergeKeepsPath) { path[step + 1].index += PageHeader(other).count + 1 }
    }
    discard(id)
    let gained = mutant(.mergeLosesCount) ? 0 : parent.view.liveCount(first + 1)
    parent.set(first, BranchChild(id: header.id, live: parent.view.liveCount(first) + gained))
    parent.remove(first..<first + 1)
    path[step].index = first
    return true
  }

  /// `isBefore`: `other` is the left neighbour.
  private func mergeLeaves(
    _ page: UnsafeMutableRawPointer, _ other: LeafPage, isBefore: Bool, _ prefix: UnsafeRawBufferPointer, limit: Int
  ) -> Bool {
    func weight(_ leaf: LeafPage) -> Int {
      leaf.weight(from: 0, to: leaf.count, prefixLength: prefix.count, pageSize: geometry.pageSize)
    }
    guard prefix.count + weight(LeafPage(page)) + weight(other) <= limit else { return false }
    memcpy(buffers.page, page, geometry.pageSize)
    let (first, second) = isBefore ? (other, LeafPage(buffers.page)) : (LeafPage(buffers.page), other)
    var builder = LeafBuilder(
      page, pageSize: geometry.pageSize, count: first.count + second.count,
      prefix: prefix.baseAddress.unsafelyUnwrapped, prefixLength: prefix.count)
    builder.append(first, from: 0, to: first.count)
    builder.append(second, from: 0, to: second.count)
    return true
  }

  /// The parent's separator between the two comes down.
  private func mergeBranches(
    _ page: UnsafeMutableRawPointer, _ separator: UnsafeRawBufferPointer, _ other: BranchPage, isBefore: Bool,
    _ prefix: UnsafeRawBufferPointer, limit: Int
  ) -> Bool {
    func tails(_ branch: BranchPage) -> Int { branch.tailsSize(0..<branch.count, prefixLength: prefix.count) }
    let count = BranchPage(page).count + 1 + other.count
    let all = tails(BranchPage(page)) + BranchPage.tailSize(rest: separator.count - prefix.count) + tails(other)
    let size = BranchPage.size(separators: count, tails: all, prefixLength: prefix.count, level: other.level)
    guard size <= headerSize + limit else { return false }
    memcpy(buffers.page, page, geometry.pageSize)
    var builder = BranchBuilder(page, pageSize: geometry.pageSize, count: count, prefix: prefix)
    builder.append(isBefore ? other : BranchPage(buffers.page), buffer: buffers.entry)
    builder.append(separator: separator)
    builder.append(isBefore ? BranchPage(buffers.page) : other, buffer: buffers.entry)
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

  /// Frees the pages of a tree without entries, or else replaces a root that has one child with that child. Both have
  /// infinite fence keys, so the prefix stays valid.
  private func shrinkRoot(_ tree: TreeID) {
    // A corrupt page among the empty ones leaves them all in place.
    if count(tree) == 0, (try? clear(tree)) != nil { return }
    let slot = Int(tree.raw)
    while catalog.roots[slot].level > 0 {
      let id = catalog.roots[slot].page
      guard id & dirtyBit != 0 else { return }
      let root = BranchPage(UnsafeRawPointer(scratch[id]))
      guard root.count == 0 else { return }
      catalog.moveRoot(of: tree, to: root.child(0), checksum: root.checksum(0), level: catalog.roots[slot].level - 1)
      scratch.release(id)
      descent.forgetLeaf()
    }
  }
}
