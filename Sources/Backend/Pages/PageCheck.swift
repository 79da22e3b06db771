// Verifies the structure of a page.
//
// A checksum shows only that a page is as it was written, not who wrote it or when: files get copied, disks lose
// writes, and a CRC can be forged. So every length, count and offset is verified before it is followed: on the page's
// first read after opening (`PageSource.verify`), and before a writer copies a page that has not been verified. A page
// that passes can be edited without checks: its lengths are valid, nothing overlaps, and its keys ascend.

import CNeedletail
import Glibc

extension PageGeometry {
  /// The defect of a leaf or branch of that level, or nil if the page is valid by itself.
  func fault(in page: UnsafeRawPointer, level: Int) -> CorruptionReason? {
    let header = PageHeader(page)
    let lower = level == 0 ? LeafPage(page).lower : BranchPage(page).lower
    guard header.prefixLength <= prefixMax, lower <= header.upper, header.upper <= pageSize,
      header.garbage <= pageSize - header.upper
    else { return .bounds }
    return withUnsafeTemporaryAllocation(of: UInt64.self, capacity: pageSize / 64) { words in
      words.initialize(repeating: 0)
      // The buffer is not empty.
      var room = Occupancy(words: words.baseAddress.unsafelyUnwrapped)
      return level == 0 ? fault(in: LeafPage(page), &room) : fault(in: BranchPage(page), level: level, &room)
    }
  }

  private func fault(in leaf: LeafPage, _ room: inout Occupancy) -> CorruptionReason? {
    let page = leaf.page
    let upper = leaf.header.upper
    let n = leaf.count
    let prefix = leaf.prefixLength
    var previous = SortedKey(head: 0, rest: -1, tail: page)
    for i in 0..<n {
      let record = leaf.recordOffset(i, count: n)
      guard record >= upper, record <= pageSize &- 4 else { return .bounds }
      let length = prefix &+ page.u16(record)
      let end = record &+ leaf.recordLength(record)
      guard end <= pageSize, length >= 1, length <= storedKeyMax,
        leafEntryOverhead &+ length &+ leaf.storedValueLength(record) <= entryMax, room.take(record, end)
      else { return .bounds }
      let key = SortedKey(head: leaf.head(i), rest: length &- prefix, tail: page + record + 4)
      guard key.isPadded, previous < key else { return .order }
      previous = key
    }
    return room.taken &+ leaf.header.garbage == pageSize &- upper ? nil : .bounds
  }

  private func fault(in branch: BranchPage, level: Int, _ room: inout Occupancy) -> CorruptionReason? {
    let page = branch.page
    let upper = branch.header.upper
    let n = branch.count
    let slots = BranchPage.slotsOffset(n, level: level)
    var previous = SortedKey(head: 0, rest: -1, tail: page)
    for i in 0..<n {
      let slot = page.u16(slots &+ i &* 2)
      var rest = slot
      if slot >= headerSize {
        guard slot >= upper, slot <= pageSize &- 2 else { return .bounds }
        rest = page.u16(slot)
        guard rest > 8, slot &+ rest &- 6 <= pageSize, room.take(slot, slot &+ rest &- 6) else { return .bounds }
      } else if slot > 8 {
        return .bounds
      }
      let length = branch.prefixLength &+ rest
      guard length >= 1, length <= storedKeyMax else { return .bounds }
      let key = SortedKey(head: branch.head(i, count: n), rest: rest, tail: page + slot + 2)
      guard key.isPadded, previous < key else { return .order }
      if i & 15 == 15, page.u64(headerSize &+ 8 &* (i &>> 4)) != key.head { return .order }
      previous = key
    }
    // A published page never refers to a scratch page.
    for i in 0...n where branch.child(i) == 0 || branch.child(i) & dirtyBit != 0 { return .pageOutOfFile }
    return room.taken &+ branch.header.garbage <= pageSize &- upper ? nil : .bounds
  }
}

/// A stored key without the page's prefix. `tail` is read only if both compared keys have one.
private struct SortedKey {
  let head: UInt64
  let rest: Int
  let tail: UnsafeRawPointer

  /// Whether the unused bytes of a short key's head are zero.
  @inline(__always) var isPadded: Bool { rest >= 8 || head &<< UInt64(truncatingIfNeeded: 8 &* rest) == 0 }

  @inline(__always) static func < (a: SortedKey, b: SortedKey) -> Bool {
    a.head == b.head ? compareTails(a.tail, a.rest, b.tail, b.rest) < 0 : a.head < b.head
  }
}

/// Which bytes of a page belong to a record: a bit each.
private struct Occupancy {
  let words: UnsafeMutablePointer<UInt64>
  private(set) var taken = 0

  /// Returns false if one of the bytes is taken. The range must be nonempty and inside the page.
  mutating func take(_ start: Int, _ end: Int) -> Bool {
    taken &+= end &- start
    let last = (end &- 1) &>> 6
    var word = start &>> 6
    var mask = UInt64.max &<< UInt64(truncatingIfNeeded: start & 63)
    while word < last {
      guard words[word] & mask == 0 else { return false }
      words[word] |= mask
      mask = .max
      word &+= 1
    }
    mask &= UInt64.max &>> UInt64(truncatingIfNeeded: 63 &- (end &- 1) & 63)
    guard words[word] & mask == 0 else { return false }
    words[word] |= mask
    return true
  }
}
