// Verifies the structure of a page.
//
// A checksum shows only that a page is as it was written, not who wrote it or when: files get copied, disks lose
// writes, and a CRC can be forged. So every length, count and offset is verified before a writer follows it. A page that
// passes can be edited without checks: its lengths are valid, nothing overlaps, its keys ascend, and their tags and forks
// are right. Readers check the
// bounds of each record that they use, and so can do with less: see `LeafChecks`.

import Glibc

extension PageGeometry {
  /// The defect of a leaf or branch of that level, or nil if the page is valid by itself.
  func fault(in page: UnsafeRawPointer, level: Int) -> CorruptionReason? {
    guard isValid(PageHeader(page), lower: level == 0 ? LeafPage(page).lower : BranchPage(page).lower) else {
      return .bounds
    }
    return withUnsafeTemporaryAllocation(of: UInt64.self, capacity: pageSize / 64 + 1) { words in
      words.initialize(repeating: 0)
      var room = Occupancy(words: words)
      return level == 0 ? fault(in: LeafPage(page), &room) : fault(in: BranchPage(page), level: level, &room)
    }
  }

  /// The same for any bytes, which a parent expects to be page `id` with that checksum.
  func fault(in page: UnsafeRawPointer, id: PageID, level: Int, checksum: UInt32) -> CorruptionReason? {
    let header = PageHeader(page)
    guard header.checksum(pageSize: pageSize) == header.crc else { return .checksum }
    guard header.id == id else { return .identity }
    guard header.kind == PageHeader.kind(level: level) else { return .kind }
    return header.crc == checksum ? fault(in: page, level: level) : .stale
  }

  /// The defect of a leaf's header, or of its first or last record. The check against its parent reads nothing else.
  @inline(__always) func fault(inEndsOf leaf: LeafPage) -> CorruptionReason? {
    @inline(__always) func isBounded(_ i: Int) -> Bool {
      leaf.isRecordInside(leaf.recordOffset(i, count: leaf.count), pageSize: pageSize)
        && leaf.keyLength(i) > 0 && leaf.keyLength(i) <= storedKeyMax
    }
    guard isValid(leaf.header, lower: leaf.lower) else { return .bounds }
    return leaf.count == 0 || isBounded(0) && isBounded(leaf.count &- 1) ? nil : .bounds
  }

  @inline(__always) private func isValid(_ header: PageHeader, lower: Int) -> Bool {
    header.prefixLength <= prefixMax && lower <= header.upper && header.upper <= pageSize
      && header.garbage <= pageSize - header.upper
  }

  private func fault(in leaf: LeafPage, _ room: inout Occupancy) -> CorruptionReason? {
    let (n, prefix) = (leaf.count, leaf.prefixLength)
    let (restMax, sizeMax) = (storedKeyMax &- prefix, entryMax &- leafEntryOverhead &- prefix)
    return withUnsafeTemporaryAllocation(byteCount: storedKeyMax, alignment: 16) { buffer in
      // The buffer is not empty.
      let key = buffer.baseAddress.unsafelyUnwrapped
      copyShort(leaf.prefix, to: key, prefix)
      var (previous, areDerived) = (0, true)
      for i in 0..<n {
        let record = leaf.recordOffset(i, count: n)
        guard leaf.isKeyInside(record, pageSize: pageSize) else { return .bounds }
        let (rest, stored) = (leaf.restLength(record), leaf.storedValueLength(record))
        let end = record &+ 4 &+ rest &+ stored
        // One test for all: no difference is negative.
        guard
          _fastPath((pageSize &- end) | (restMax &- rest) | (sizeMax &- rest &- stored) | (prefix &+ rest &- 1) >= 0)
        else { return .bounds }
        room.take(record, end)
        copyShort(leaf.rest(record), to: key + prefix, rest)
        var fork = Fork.first
        if i > 0 {
          let shared = leaf.sharedRest(previous, record)
          guard _fastPath(shared < rest),
            shared == leaf.restLength(previous) || leaf.rest(previous).byte(shared) < leaf.rest(record).byte(shared)
          else { return .order }
          fork = Fork(of: leaf.rest(record), shared: shared)
        }
        if _slowPath(fork != leaf.fork(i) || keyTag(key, prefix &+ rest) != leaf.tag(i)) { areDerived = false }
        previous = record
      }
      let upper = leaf.header.upper
      guard room.isDisjoint(from: upper), room.taken &+ leaf.header.garbage == pageSize &- upper else { return .bounds }
      return areDerived || mutant(.tagsUnchecked) ? nil : .tag
    }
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
        guard rest > 8, slot &+ rest &- 6 <= pageSize else { return .bounds }
        room.take(slot, slot &+ rest &- 6)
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
    return room.isDisjoint(from: upper) && room.taken &+ branch.header.garbage <= pageSize &- upper ? nil : .bounds
  }
}

/// A separator without the page's prefix. `tail` is read only if both compared keys have one.
private struct SortedKey {
  let head: UInt64
  let rest: Int
  let tail: UnsafeRawPointer

  /// Whether the unused bytes of a short key's head are zero.
  @inline(__always) var isPadded: Bool { rest >= 8 || head &<< UInt64(truncatingIfNeeded: 8 &* rest) == 0 }

  @inline(__always) static func < (a: SortedKey, b: SortedKey) -> Bool {
    _fastPath(a.head < b.head) || a.head == b.head && compareTails(a.tail, a.rest, b.tail, b.rest) < 0
  }
}

/// Finds overlapping records without visiting their bytes.
///
/// Each record flips one bit at its start and one at its end. The remaining bits enclose the bytes that an odd number of
/// records cover. Those add up to the records' lengths only if no byte is covered twice.
private struct Occupancy {
  /// A bit for each offset, including the page's end.
  let words: UnsafeMutableBufferPointer<UInt64>
  private(set) var taken = 0

  init(words: UnsafeMutableBufferPointer<UInt64>) { self.words = words }

  @inline(__always) private func flip(_ offset: Int) { words[offset &>> 6] ^= 1 &<< UInt64(truncatingIfNeeded: offset) }

  /// The range must be nonempty and inside the page.
  @inline(__always) mutating func take(_ start: Int, _ end: Int) {
    taken &+= end &- start
    flip(start)
    flip(end)
  }

  /// Whether no ranges overlap or begin before `lowest`.
  @inline(__always) func isDisjoint(from lowest: Int) -> Bool {
    var covered = 0
    for index in words.indices {
      var bits = words[index]
      while bits != 0 {
        let offset = index &<< 6 &+ bits.trailingZeroBitCount
        guard offset >= lowest else { return false }
        // Starts and ends alternate, and so do their signs.
        covered = offset &- covered
        bits &= bits &- 1
      }
    }
    return covered == taken
  }
}
