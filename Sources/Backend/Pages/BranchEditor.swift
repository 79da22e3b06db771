// Edits a branch in scratch memory, in place and without allocating.

import Glibc

struct BranchEditor {
  let page: UnsafeMutableRawPointer
  let pageSize: Int
  init(_ page: UnsafeMutableRawPointer, pageSize: Int) {
    self.page = page
    self.pageSize = pageSize
  }

  var view: BranchPage { BranchPage(UnsafeRawPointer(page)) }

  @inline(__always) func setChild(_ i: Int, _ child: PageID) {
    page.setU32(BranchPage.childrenOffset(view.count) &+ i &* 4, child)
  }

  /// Replaces the reference to a scratch page that has been sealed.
  @inline(__always) func adopt(_ i: Int, _ child: PageHeader) {
    setChild(i, child.id)
    setChecksum(i, child.crc)
    if view.level == 1 { setSummary(i, LeafPage(child.page).summary(pageSize: pageSize)) }
  }

  @inline(__always) func setChecksum(_ i: Int, _ checksum: UInt32) {
    page.setU32(BranchPage.checksumsOffset(view.count, level: view.level) &+ i &* 4, checksum)
  }

  @inline(__always) private func setSummary(_ i: Int, _ summary: LeafSummary) {
    page.setU16(BranchPage.countsOffset(view.count) &+ i &* 2, summary.bits)
  }

  /// Calls `body` with the index of each child that is a scratch page.
  @inline(__always) func forEachScratchChild(_ body: (Int) -> Void) {
    let children = page + BranchPage.childrenOffset(view.count)
    let count = view.count + 1
    var i = 0
    while i < count {
      let some = UnsafeRawPointer(children + 4 &* i)
      // Most children are not dirty, so test eight or two at a time.
      let both = UInt64(dirtyBit) << 32 | UInt64(dirtyBit)
      if i & 7 == 0, i &+ 8 <= count, (some.u64(0) | some.u64(8) | some.u64(16) | some.u64(24)) & both == 0 {
        i &+= 8
      } else if i &+ 2 <= count, some.u64(0) & both == 0 {
        i &+= 2
      } else {
        if some.u32(0) & dirtyBit != 0 { body(i) }
        if i &+ 1 < count, some.u32(4) & dirtyBit != 0 { body(i &+ 1) }
        i &+= 2
      }
    }
  }

  @inline(__always) func setLiveCount(_ i: Int, _ value: UInt64) {
    let offset = BranchPage.countsOffset(view.count)
    switch view.level {
    case 1:
      assert(value < 0x8000)
      page.setU16(offset &+ i &* 2, Int(truncatingIfNeeded: value))
    case 2: page.setU32(offset &+ i &* 4, UInt32(truncatingIfNeeded: value))
    default: page.setU64(offset &+ i &* 8, value)
    }
  }

  @inline(__always) func addLiveCount(_ i: Int, _ delta: Int64) {
    setLiveCount(i, view.liveCount(i) &+ UInt64(bitPattern: delta))
  }
}

extension BranchEditor {
  func set(_ i: Int, _ child: BranchChild) {
    setChild(i, child.id)
    setChecksum(i, child.checksum)
    if let summary = child.summary { setSummary(i, summary) } else { setLiveCount(i, child.live) }
  }

  /// Inserts separator i and the child to its right. Returns false if they do not fit. The caller must update the left
  /// child's count.
  func insert(at i: Int, separator: UnsafeRawBufferPointer, right: BranchChild, _ buffers: EditBuffers) -> Bool {
    let needed = BranchPage.size(
      separators: view.count + 1, tails: tailSize(separator), prefixLength: view.prefixLength, level: view.level)
    guard needed <= view.header.upper + view.header.garbage else { return false }
    if needed > view.header.upper { rewrite(prefixLength: view.prefixLength, buffers) }
    resize(i..<i, to: 1)
    writeSeparator(i, separator)
    set(i + 1, right)
    return true
  }

  /// Removes separators, and the child to the right of each.
  func remove(_ separators: Range<Int>) {
    discardTails(separators)
    resize(separators, to: 0)
  }

  /// Replaces separator i. Returns false, and changes nothing, if it does not fit.
  func replaceSeparator(at i: Int, _ separator: UnsafeRawBufferPointer, _ buffers: EditBuffers) -> Bool {
    let (old, new) = (view.tailsSize(i..<i + 1, prefixLength: view.prefixLength), tailSize(separator))
    let free = view.header.upper - view.lower
    guard new <= free + view.header.garbage + old else { return false }
    let sample = view.page.u64(headerSize + 8 * (i >> 4))
    if new <= old {
      MutablePageHeader(page).setGarbage(view.header.garbage + old - new)
      writeSeparator(i, separator, tailAt: view.page.u16(slotOffset(i)))
    } else {
      discardTails(i..<i + 1)
      page.setU16(slotOffset(i), 0)
      if new > free { rewrite(prefixLength: view.prefixLength, buffers) }
      writeSeparator(i, separator)
    }
    if i & 15 == 15, mutant(.replacedSampleKept) { page.setU64(headerSize + 8 * (i >> 4), sample) }
    return true
  }

  /// Rebuilds the branch without garbage, with a prefix of the same or a shorter length. Uses `buffers.page` and
  /// `buffers.entry`.
  func rewrite(prefixLength: Int, _ buffers: EditBuffers) {
    memcpy(buffers.page, page, pageSize)
    let old = BranchPage(buffers.page)
    var builder = BranchBuilder(
      page, pageSize: pageSize, count: old.count, prefix: .init(start: old.prefix, count: prefixLength))
    builder.append(old, buffer: buffers.entry)
  }

  /// Sets separator i, with its tail in the free space.
  func writeSeparator(_ i: Int, _ separator: UnsafeRawBufferPointer) {
    let upper = view.header.upper - tailSize(separator)
    assert(i < view.count && upper >= view.lower)
    MutablePageHeader(page).setUpper(upper)
    writeSeparator(i, separator, tailAt: upper)
  }

  private func writeSeparator(_ i: Int, _ separator: UnsafeRawBufferPointer, tailAt offset: Int) {
    guard let key = separator.baseAddress else { return }
    let (head, rest) = (keyHead(key, view.prefixLength, separator.count), separator.count - view.prefixLength)
    page.setU64(BranchPage.headsOffset(view.count) + 8 * i, head)
    if i & 15 == 15 { page.setU64(headerSize + 8 * (i >> 4), head) }
    page.setU16(slotOffset(i), rest > 8 ? offset : rest)
    guard rest > 8 else { return }
    page.setU16(offset, rest)
    memcpy(page + offset + 2, key + view.prefixLength + 8, rest - 8)
  }

  private func slotOffset(_ i: Int) -> Int { BranchPage.slotsOffset(view.count, level: view.level) + 2 * i }

  private func tailSize(_ separator: UnsafeRawBufferPointer) -> Int {
    BranchPage.tailSize(rest: separator.count - view.prefixLength)
  }

  private func discardTails(_ separators: Range<Int>) {
    let size = view.tailsSize(separators, prefixLength: view.prefixLength)
    MutablePageHeader(page).setGarbage(view.header.garbage + size)
  }

  /// Replaces the separators in `gap`, and the child to the right of each, with `length` undefined ones.
  private func resize(_ gap: Range<Int>, to length: Int) {
    let (old, new) = (view.count, view.count - gap.count + length)
    let (level, prefixLength) = (view.level, view.prefixLength)
    // The gap cuts each of the five arrays, which leaves six pieces. Piece k lies between cuts k and k + 1.
    func cut(_ k: Int, at i: Int, of n: Int) -> Int {
      switch k {
      case 0: BranchPage.headsOffset(n)
      case 1: BranchPage.headsOffset(n) + 8 * i
      case 2: BranchPage.childrenOffset(n) + 4 * (i + 1)
      case 3: BranchPage.countsOffset(n) + BranchPage.countWidth(level: level) * (i + 1)
      case 4: BranchPage.slotsOffset(n, level: level) + 2 * i
      case 5: BranchPage.checksumsOffset(n, level: level) + 4 * (i + 1)
      default: BranchPage.prefixOffset(n, level: level) + prefixLength
      }
    }
    for step in 0..<6 {
      // In this order, a piece overwrites only those that have already moved.
      let k = new > old ? 5 - step : step
      let (from, to) = (cut(k, at: gap.upperBound, of: old), cut(k, at: gap.lowerBound + length, of: new))
      if from != to { memmove(page + to, page + from, cut(k + 1, at: gap.lowerBound, of: old) - from) }
    }
    MutablePageHeader(page).setCount(new)
    if new > old || !mutant(.removalKeepsSamples) { writeSamples() }
  }

  private func writeSamples() {
    let n = view.count
    let heads = BranchPage.headsOffset(n)
    let samples = n >> 4
    for j in 0..<samples { page.setU64(headerSize + 8 * j, view.head(16 * j + 15, count: n)) }
    memset(page + headerSize + 8 * samples, 0, heads - headerSize - 8 * samples)
  }
}
