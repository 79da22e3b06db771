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
    guard let pair = pair(leaf, neighbour) else { return false }
    let position = neighbour > path[depth - 1].index ? index : pair.left.count + index
    let size = leafEntryOverhead + key.count + value.bytes.count
    let cut = pair.shallowestFork(near: pair.middle(adding: size - leaf.view.prefixLength, at: position))
    return move(pair, of: leaf, neighbour, cut: cut, leavingRoomFor: (size, position))
  }

  /// For ascending keys: moves the first entries of the full leaf at the end of `path` to its left sibling. The result is
  /// that of `redistribute`.
  ///
  /// A leaf at which keys arrive has a distant upper fence key, and so a short prefix. The split that leaves it behind
  /// lengthens the prefix, which can free most of the page.
  func fillPredecessor(of leaf: LeafEditor) -> Bool {
    guard depth > 0, path[depth - 1].index > 0, !mutant(.appendsLeaveRoom) else { return false }
    let (parent, neighbour) = (BranchPage(path[depth - 1].page), path[depth - 1].index - 1)
    // Most predecessors are full. Their header shows that, and declining needs no verified page.
    guard let other = (try? source.page(parent.child(neighbour), level: 0)).map(LeafPage.init),
      geometry.capacity - other.prefixLength - other.weight(pageSize: geometry.pageSize)
        >= max(geometry.capacity / 32, leaf.view.weight(of: 0) + leaf.view.prefixLength - other.prefixLength),
      let pair = pair(leaf, neighbour)
    else { return false }
    return move(pair, of: leaf, neighbour, cut: pair.fullestCut(capacity: geometry.capacity), leavingRoomFor: nil)
  }

  /// The leaf at the end of `path` and that sibling. Nil if the sibling is corrupt.
  private func pair(_ leaf: LeafEditor, _ neighbour: Int) -> LeafPair? {
    guard let other = sibling(depth - 1, neighbour).map(LeafPage.init) else { return nil }
    let (left, right) = neighbour > path[depth - 1].index ? (leaf.view, other) : (other, leaf.view)
    return LeafPair(left: left, right: right, pageSize: geometry.pageSize)
  }

  /// Leaves the pair's first `cut` entries in the left leaf, if all fit. The size of `entry` includes its whole key.
  private func move(
    _ pair: LeafPair, of leaf: LeafEditor, _ neighbour: Int, cut: Int, leavingRoomFor entry: (size: Int, position: Int)?
  ) -> Bool {
    let (step, count) = (depth - 1, pair.count)
    let (parent, first) = (BranchEditor(path[step].page, pageSize: geometry.pageSize), min(path[step].index, neighbour))
    // A cut that moves nothing leaves the full leaf full.
    guard cut > 0, cut < count, cut != pair.left.count else { return false }

    let separator = pair.shortestSeparator(before: cut, buffers.entry, buffers.separator)
    let (left, right) =
      mutant(.redistributionKeepsPrefixes)
      ? (pair.left.prefixLength, pair.right.prefixLength) : prefixes(around: separator, step, first)
    var leftSize = pair.size(from: 0, to: cut, prefixLength: left)
    var rightSize = pair.size(from: cut, to: count, prefixLength: right)
    // The separator determines which side gets the new entry. Each possible side must have space for it.
    if let entry, entry.position <= cut { leftSize += max(0, entry.size - left) }
    if let entry, entry.position >= cut { rightSize += max(0, entry.size - right) }
    guard max(leftSize, rightSize) <= geometry.capacity, let siblingPage = writableSibling(step, neighbour),
      mutant(.redistributionKeepsSeparator) || parent.replaceSeparator(at: first, separator, buffers)
    else { return false }
    rebuild(neighbour > first ? (leaf.page, siblingPage) : (siblingPage, leaf.page), cut: cut, separator, left, right)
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
    old.append(from: 0, to: cut, to: &builder)
    reformat(pages.1)
    builder = LeafBuilder(
      pages.1, pageSize: pageSize, count: old.count - cut, prefix: prefix, prefixLength: rightPrefix)
    old.append(from: cut, to: old.count, to: &builder)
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

  /// As `LeafPage.shallowestFork`, among the cuts that move from half as many to half again as many entries.
  func shallowestFork(near cut: Int) -> Int {
    let n = left.count
    guard cut > 0, cut < count else { return cut }
    let reach = abs(cut - n) / 2
    return cut < n
      ? left.shallowestFork(near: cut, within: reach) : n + right.shallowestFork(near: cut - n, within: reach)
  }

  /// The last cut with which the left leaf's entries fit. Each further key may shorten its prefix.
  func fullestCut(capacity: Int) -> Int {
    // The left leaf's prefix can only shrink to what the entry after the cut shares with it.
    var prefix = left.prefixLength
    func shorten(for i: Int) {
      let record = right.recordOffset(i, count: right.count)
      let rest = UnsafeRawBufferPointer(start: right.rest(record), count: right.restLength(record))
      let own = UnsafeRawBufferPointer(start: left.prefix, count: prefix)
      prefix = commonPrefix(own, UnsafeRawBufferPointer(start: right.prefix, count: right.prefixLength))
      if prefix == right.prefixLength { prefix += commonPrefix(.init(rebasing: own[prefix...]), rest) }
    }
    // Of whole keys.
    var (moved, weight) = (0, left.weight(pageSize: pageSize) + left.count * left.prefixLength)
    while moved + 1 < right.count {
      weight += right.weight(of: moved) + right.prefixLength
      shorten(for: moved + 1)
      guard weight - (left.count + moved) * prefix <= capacity else { break }
      moved += 1
    }
    return left.count + moved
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

  func append(from: Int, to: Int, to builder: inout LeafBuilder) {
    let n = left.count
    builder.append(left, from: min(from, n), to: min(to, n))
    builder.append(right, from: max(from, n) - n, to: max(to, n) - n)
  }
}
