// Edits a leaf in scratch memory, in place and without allocating.

import Glibc

struct LeafEditor {
  let page: UnsafeMutableRawPointer
  let pageSize: Int
  init(_ page: UnsafeMutableRawPointer, pageSize: Int) {
    self.page = page
    self.pageSize = pageSize
  }

  var view: LeafPage { LeafPage(UnsafeRawPointer(page)) }
  private var header: MutablePageHeader { MutablePageHeader(page) }

  /// The free bytes between the arrays and the records. `freeAfterRewrite` adds the garbage that a rewrite would
  /// reclaim.
  var free: Int { view.header.upper - view.lower }
  var freeAfterRewrite: Int { free + view.header.garbage }

  /// Whether entry i would follow the record that was added last. That reveals each of several ascending streams.
  func followsNewestRecord(_ i: Int) -> Bool {
    i > 0 && view.recordOffset(i - 1, count: view.count) == view.header.upper
  }

  /// Inserts an entry at index `i`, given its whole key. The caller has checked that it fits.
  ///
  /// `isCached`: the page is in the CPU cache, so moving records to make room for this one is cheaper than `arrange`.
  func insert(at i: Int, _ key: UnsafeRawPointer, _ length: Int, value: StoredValue, isCached: Bool = false) {
    let (n, prefix, hash) = (view.count, view.prefixLength, keyTag(key, length))
    let size = 4 &+ length &- prefix &+ value.bytes.count
    assert(i <= n && size + leafArrayBytes <= free)
    var record = view.header.upper &- size
    if isCached {
      let end = startOfRecords(fromTag: hash)
      moveRecords(below: end, by: size)
      header.setArrangedBytes(view.arrangedBytes &+ size)
      record = end &- size
    } else {
      header.setUpper(record)
    }
    // From the caller's key: a vector load of the new record would wait for the stores that write it.
    let own =
      i > 0 ? Fork(of: key + prefix, shared: view.compare(key, length, to: i &- 1, pageSize: pageSize).shared) : .first
    // The successor's fork stays if the key shares more with its predecessor.
    if i < n, i == 0 || own.depth == view.fork(i).depth, !mutant(.successorKeepsFork) {
      let shared = view.compare(key, length, to: i, pageSize: pageSize).shared
      setFork(i, Fork(of: view.rest(view.recordOffset(i, count: n)), shared: shared))
    }
    // The entry cuts each array. Highest piece first: each move's target overlaps only what has already moved.
    let (tag, slot) = (LeafPage.tagOffset(i), LeafPage.slotOffset(i, count: n))
    let (depth, byte) = (LeafPage.depthOffset(i, count: n), LeafPage.byteOffset(i, count: n))
    memmove(page + byte + 6, page + byte, view.lower &- byte)
    memmove(page + depth + 5, page + depth, byte &- depth)
    memmove(page + slot + 4, page + slot, depth &- slot)
    memmove(page + tag + 2, page + tag, slot &- tag)
    page.setU16(tag, hash)
    page.setU16(slot &+ 2, record)
    header.setCount(n &+ 1)
    page.setU16(record, length &- prefix)
    copyShort(key + prefix, to: page + record + 4, length &- prefix)
    writeValue(value, of: record)
    setFork(i, own)
  }

  /// Overwrites entry i's value. Returns false if the stored length would change.
  func replaceInPlace(at i: Int, value: StoredValue) -> Bool {
    let record = view.recordOffset(i, count: view.count)
    guard view.storedValueLength(record) == value.bytes.count else { return false }
    writeValue(value, of: record)
    return true
  }

  /// Overwrites entry i's value with one of another length, and moves the records below it. That keeps them arranged.
  /// Returns false if the value does not fit, or if more than the size of a usual page would move.
  func replaceByMoving(at i: Int, value: StoredValue) -> Bool {
    let record = view.recordOffset(i, count: view.count)
    let growth = value.bytes.count &- view.storedValueLength(record)
    guard growth <= free, record &- view.header.upper <= 4096 else { return false }
    moveRecords(below: view.valueOffset(record), by: growth)
    if record >= pageSize &- view.arrangedBytes { header.setArrangedBytes(max(0, view.arrangedBytes &+ growth)) }
    writeValue(value, of: record &- growth)
    return true
  }

  /// Moves the bytes from `upper` to `end` towards the page's start, or away from it if `distance` is negative.
  private func moveRecords(below end: Int, by distance: Int) {
    let (n, upper) = (view.count, view.header.upper)
    memmove(page + upper - distance, page + upper, end &- upper)
    let slots = (page + LeafPage.slotOffset(0, count: n)).assumingMemoryBound(to: UInt16.self)
    let (last, step) = (UInt16(truncatingIfNeeded: end &- 1), UInt16(truncatingIfNeeded: distance))
    for i in 0..<n where !mutant(.movedRecordsKeepSlots) || i > 0 { slots[i] &-= slots[i] <= last ? step : 0 }
    header.setUpper(upper &- distance)
  }

  /// The lowest arranged record with at least that tag, or the page's end.
  private func startOfRecords(fromTag tag: Int) -> Int {
    let (n, tags) = (view.count, (page + LeafPage.tagOffset(0)).assumingMemoryBound(to: UInt16.self))
    // In 16 bits, so that the compiler uses vectors. No record begins at the highest offset.
    let (tag, first) = (UInt16(truncatingIfNeeded: tag), UInt16(clamping: pageSize &- view.arrangedBytes))
    var lowest = UInt16.max
    for i in 0..<n {
      lowest = min(lowest, tags[n &+ i] | (tags[i] < tag ? .max : 0) | (tags[n &+ i] < first ? .max : 0))
    }
    return lowest == .max ? pageSize : Int(lowest)
  }

  func remove(at i: Int) {
    let n = view.count
    assert(i < n)
    header.setGarbage(view.header.garbage &+ view.recordLength(view.recordOffset(i, count: n)))
    if i &+ 1 < n, i == 0 || view.fork(i).depth < view.fork(i &+ 1).depth, !mutant(.removalKeepsFork) {
      setFork(i &+ 1, view.fork(i))
    }
    let (tag, slot) = (LeafPage.tagOffset(i), LeafPage.slotOffset(i, count: n))
    let (depth, byte) = (LeafPage.depthOffset(i, count: n), LeafPage.byteOffset(i, count: n))
    memmove(page + tag, page + tag + 2, slot &- tag &- 2)
    memmove(page + slot - 2, page + slot + 2, depth &- slot &- 2)
    memmove(page + depth - 4, page + depth + 1, byte &- depth &- 1)
    memmove(page + byte - 5, page + byte + 1, view.lower &- byte &- 1)
    header.setCount(n &- 1)
  }

  @inline(__always) private func writeValue(_ value: StoredValue, of record: Int) {
    page.setU16(record &+ 2, value.lengthField)
    guard let source = value.bytes.baseAddress else { return }
    copyShort(source, to: page + view.valueOffset(record), value.bytes.count)
  }

  /// Sets entry i's fork from its record and its predecessor's.
  @inline(__always) func deriveFork(_ i: Int) {
    guard i > 0 else { return setFork(0, .first) }
    let record = view.recordOffset(i, count: view.count)
    setFork(
      i, Fork(of: view.rest(record), shared: view.sharedRest(view.recordOffset(i &- 1, count: view.count), record)))
  }

  @inline(__always) private func setFork(_ i: Int, _ fork: Fork) {
    let n = view.count
    page.storeBytes(
      of: UInt8(truncatingIfNeeded: fork.depth), toByteOffset: LeafPage.depthOffset(i, count: n), as: UInt8.self)
    page.storeBytes(of: fork.byte, toByteOffset: LeafPage.byteOffset(i, count: n), as: UInt8.self)
  }

  /// Sorts the records by the first 6 bits of their tags, which is as exact as a prefetch, and drops the garbage. `buffer`
  /// holds a page.
  func arrange(buffer: UnsafeMutableRawPointer) {
    let (n, old, upper) = (view.count, LeafPage(buffer), view.header.upper)
    let (page, tags, slots) = (page, UnsafeRawPointer(page) + headerSize, page + LeafPage.slotOffset(0, count: n))
    memcpy(buffer + upper, page + upper, pageSize &- upper)
    var ends = InlineArray<64, Int32>(repeating: 0)
    for i in 0..<n {
      ends[tags.u16(2 &* i) &>> 10] &+= Int32(truncatingIfNeeded: old.recordLength(UnsafeRawPointer(slots).u16(2 &* i)))
    }
    var start = Int32(truncatingIfNeeded: pageSize)
    for bucket in ends.indices.reversed() { start &-= exchange(&ends[bucket], with: start) }
    for i in 0..<n {
      let (bucket, record) = (tags.u16(2 &* i) &>> 10, UnsafeRawPointer(slots).u16(2 &* i))
      let length = old.recordLength(record)
      let place = Int(ends[bucket]) &- length
      ends[bucket] = Int32(truncatingIfNeeded: place)
      slots.setU16(2 &* i, place)
      copyShort(old.page + record, to: page + place, length)
    }
    header.setUpper(Int(start))
    header.setGarbage(0)
    header.setArrangedBytes(pageSize &- Int(start))
  }
}

extension LeafPage {
  /// Whether the leaf is to be arranged before it is written. A large batch thus sorts each leaf once, and a leaf of many
  /// small records is not sorted for each one.
  @inline(__always) func needsArranging(pageSize: Int) -> Bool {
    pageSize &- header.upper &- arrangedBytes > pageSize &>> 5 && !mutant(.leavesNotArranged)
  }

  /// What the parent records of a sealed leaf.
  @inline(__always) func summary(pageSize: Int) -> LeafSummary {
    LeafSummary(count: count, size: (64 &* arrangedBytes &+ pageSize / 2) &>> pageSize.trailingZeroBitCount)
  }
}
