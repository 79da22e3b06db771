// Moves entries from a full leaf to a neighbour instead of splitting it.
//
// Leaves that split in the middle are 69% full in the long run. Using a neighbour's free space first raises that to
// 84%, and shrinks the file accordingly. It costs one more written page in about a fifth of the insertions.

import Glibc

extension WriteBatch {
  /// Balances the full leaf at the end of `path` with a sibling, allowing for a new entry of `key` and `value` at
  /// `index`. If it returns true, the caller must descend again. If false, no sibling has space and no entry has moved.
  func redistribute(
    _ leaf: LeafEditor, _ index: Int, _ key: UnsafeRawBufferPointer, _ value: StoredValue
  ) -> Bool {
    guard depth > 0, let neighbour = emptierNeighbour(of: leaf.view.count) else { return false }
    let step = depth - 1
    let own = path[step].index
    let parent = BranchEditor(path[step].page, pageSize: geometry.pageSize)
    guard let sibling = sibling(step, neighbour) else { return false }
    let first = min(own, neighbour)
    let pair = LeafPair(
      left: own == first ? leaf.view : LeafPage(sibling), right: own == first ? LeafPage(sibling) : leaf.view,
      pageSize: geometry.pageSize)
    let count = pair.count
    let position = own == first ? index : pair.left.count + index
    let entry = leafEntryOverhead + value.bytes.count
    let newWeight = entry + max(0, key.count - leaf.view.prefixLength - 8)
    let cut = pair.middle(adding: newWeight, at: position)
    // A cut that moves nothing leaves the full leaf full.
    guard cut > 0, cut < count, cut != pair.left.count else { return false }

    let separator = pair.shortestSeparator(before: cut, buffers.entry, buffers.separator)
    let (left, right) =
      mutant(.redistributionKeepsPrefixes)
      ? (pair.left.prefixLength, pair.right.prefixLength) : prefixes(around: separator, step, first)
    // The separator determines which side gets the new entry. Each possible side must have space for it.
    let leftSize = pair.size(from: 0, to: cut, prefixLength: left)
    let rightSize = pair.size(from: cut, to: count, prefixLength: right)
    let leftNew = position <= cut ? entry + max(0, key.count - left - 8) : 0
    let rightNew = position >= cut ? entry + max(0, key.count - right - 8) : 0
    guard leftSize + leftNew <= geometry.capacity, rightSize + rightNew <= geometry.capacity else { return false }

    guard let siblingPage = writableSibling(step, neighbour) else { return false }
    guard
      mutant(.redistributionKeepsSeparator) || parent.replaceSeparator(at: first, separator, buffers)
    else { return false }
    let pages = own == first ? (leaf.page, siblingPage) : (siblingPage, leaf.page)
    rebuild(pages, cut: cut, separator, left, right)
    if !mutant(.redistributionLosesCounts) {
      parent.setLiveCount(first, UInt64(cut))
      parent.setLiveCount(first + 1, UInt64(count - cut))
    }
    descent.forgetInsert()
    return true
  }

  /// The sibling with fewer entries, if it has at least an eighth fewer than the leaf. The parent's counts show that
  /// without reading the pages. With less space, the same two leaves would soon need balancing again.
  private func emptierNeighbour(of count: Int) -> Int? {
    let step = depth - 1
    let parent = BranchPage(UnsafeRawPointer(path[step].page))
    let index = path[step].index
    var best: (index: Int, live: UInt64)?
    for neighbour in [index + 1, index - 1] where neighbour >= 0 && neighbour <= parent.count {
      let live = parent.liveCount(neighbour)
      if live * 8 <= UInt64(count) * 7, live < best?.live ?? .max { best = (neighbour, live) }
    }
    return best?.index
  }

  /// Prefixes of children `first` and `first` + 1 of `path[step]` with `separator` between them.
  private func prefixes(around separator: UnsafeRawBufferPointer, _ step: Int, _ first: Int) -> (Int, Int) {
    let index = path[step].index
    defer { path[step].index = index }
    let treePrefix = PageHeader(UnsafeRawPointer(path[0].page)).prefixLength
    path[step].index = first
    let left = commonPrefixWithFence(step, lower: true, separator) ?? treePrefix
    path[step].index = first + 1
    let right = commonPrefixWithFence(step, lower: false, separator) ?? treePrefix
    return (left, right)
  }

  /// Rebuilds two neighbours, with their first `cut` entries in the left one. The separator lies between the fence
  /// keys, so it begins with both prefixes.
  private func rebuild(
    _ pages: (UnsafeMutableRawPointer, UnsafeMutableRawPointer), cut: Int, _ separator: UnsafeRawBufferPointer,
    _ leftPrefix: Int, _ rightPrefix: Int
  ) {
    let pageSize = geometry.pageSize
    memcpy(buffers.page, pages.0, pageSize)
    memcpy(buffers.sibling, pages.1, pageSize)
    let old = LeafPair(
      left: LeafPage(UnsafeRawPointer(buffers.page)), right: LeafPage(UnsafeRawPointer(buffers.sibling)),
      pageSize: pageSize)
    let prefix = separator.baseAddress.unsafelyUnwrapped
    reformat(pages.0)
    var builder = LeafBuilder(pages.0, pageSize: pageSize, count: cut, prefix: prefix, prefixLength: leftPrefix)
    old.append(from: 0, to: cut, to: &builder, buffer: buffers.entry)
    reformat(pages.1)
    builder = LeafBuilder(
      pages.1, pageSize: pageSize, count: old.count - cut, prefix: prefix, prefixLength: rightPrefix)
    old.append(from: cut, to: old.count, to: &builder, buffer: buffers.entry)
  }
}

/// Two neighbours read as one sequence of entries.
private struct LeafPair {
  let left: LeafPage
  let right: LeafPage
  let pageSize: Int
  var count: Int { left.count + right.count }

  /// The bytes that entries [from, to) and their prefix need in one page.
  func size(from: Int, to: Int, prefixLength: Int) -> Int {
    let n = left.count
    let inLeft = left.weight(from: min(from, n), to: min(to, n), prefixLength: prefixLength, pageSize: pageSize)
    let inRight = right.weight(
      from: max(from, n) - n, to: max(to, n) - n, prefixLength: prefixLength, pageSize: pageSize)
    return prefixLength + inLeft + inRight
  }

  /// Where to cut so that both sides weigh the same, with an entry of `newWeight` at `position`.
  func middle(adding newWeight: Int, at position: Int) -> Int {
    let n = left.count
    func weight(_ i: Int) -> Int { i < n ? left.weight(of: i) : right.weight(of: i - n) }
    // Start at the present boundary, so that only the entries that move are read.
    var (cut, before) = (n, left.weight(pageSize: pageSize))
    let total = before + right.weight(pageSize: pageSize) + newWeight
    func goesRight(_ i: Int, before: Int) -> Bool {
      2 * (before + (position <= i ? newWeight : 0)) + weight(i) >= total
    }
    while cut > 0, goesRight(cut - 1, before: before - weight(cut - 1)) {
      (cut, before) = (cut - 1, before - weight(cut - 1))
    }
    while cut < count, !goesRight(cut, before: before) { (cut, before) = (cut + 1, before + weight(cut)) }
    return cut
  }

  private func copyKey(_ i: Int, to out: UnsafeMutableRawPointer) -> Int {
    i < left.count ? left.copyKey(i, to: out) : right.copyKey(i - left.count, to: out)
  }

  /// The shortest key that is greater than entry cut−1 and not greater than entry `cut`, in the second buffer.
  func shortestSeparator(
    before cut: Int, _ lowBuffer: UnsafeMutableRawPointer, _ highBuffer: UnsafeMutableRawPointer
  ) -> UnsafeRawBufferPointer {
    let low = UnsafeRawBufferPointer(start: lowBuffer, count: copyKey(cut - 1, to: lowBuffer))
    let high = UnsafeRawBufferPointer(start: highBuffer, count: copyKey(cut, to: highBuffer))
    return UnsafeRawBufferPointer(rebasing: high[..<min(high.count, commonPrefix(low, high) + 1)])
  }

  func append(from: Int, to: Int, to builder: inout LeafBuilder, buffer: UnsafeMutableRawPointer) {
    let n = left.count
    builder.append(left, from: min(from, n), to: min(to, n), buffer: buffer)
    builder.append(right, from: max(from, n) - n, to: max(to, n) - n, buffer: buffer)
  }
}
