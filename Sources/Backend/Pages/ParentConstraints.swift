// Verifies a page against its ancestors. An intact page may still be the wrong one: an older or newer version, or a
// page of another file. The checksum in its parent shows that. Its entries are verified too, because a checksum can be
// forged.

import CNeedletail
import Glibc

/// The constraints that a page's ancestors impose on it.
struct ParentConstraints {
  var checksum: UInt32
  var tree: UInt8
  /// The number of entries under the page.
  var live: UInt64
  /// The highest valid transaction of the page. Nothing under a branch is newer than the branch.
  var newest: UInt64
  /// The fence keys. Nil if one is infinite, or is in a higher branch and unknown.
  var low: UnsafeRawBufferPointer?
  var high: UnsafeRawBufferPointer?
  /// The valid lengths of the page's prefix.
  var prefix: ClosedRange<Int>
}

extension PageGeometry {
  /// The constraint that the page violates, or nil. The page's header and its first and last keys must be valid.
  @inline(__always)
  func fault(in page: UnsafeRawPointer, level: Int, under place: ParentConstraints) -> CorruptionReason? {
    let header = PageHeader(page)
    guard header.crc == place.checksum || mutant(.parentChecksumIgnored) else { return .stale }
    guard header.tree == place.tree else { return .kind }
    guard header.transaction <= place.newest else { return .transaction }
    let live = level == 0 ? UInt64(header.count) : BranchPage(page).totalCount
    guard live == place.live else { return .count }
    guard place.prefix.contains(header.prefixLength) else { return .prefix }
    let stored = level == 0 ? LeafPage(page).prefix : BranchPage(page).prefix
    @inline(__always) func begins(_ fence: UnsafeRawBufferPointer?) -> Bool {
      guard let fence else { return true }
      guard let bytes = fence.baseAddress, fence.count >= header.prefixLength else { return false }
      return equalBytes(bytes, stored, header.prefixLength)
    }
    guard begins(place.low), begins(place.high) else { return .prefix }
    return header.count == 0 || areKeysInside(page, level: level, place) ? nil : .fences
  }

  /// The fence keys begin with the page's prefix.
  @inline(__always)
  private func areKeysInside(_ page: UnsafeRawPointer, level: Int, _ place: ParentConstraints) -> Bool {
    let (count, prefix) = (PageHeader(page).count, PageHeader(page).prefixLength)
    /// The sign of the fence key minus key i.
    @inline(__always) func compare(_ fence: UnsafeRawBufferPointer, to i: Int) -> Int {
      guard let bytes = fence.baseAddress else { return -1 }
      guard level > 0 else { return LeafPage(page).compare(bytes, fence.count, to: i, pageSize: pageSize).order }
      let (head, own) = (keyHead(bytes, prefix, fence.count), BranchPage(page).head(i, count: count))
      guard head == own else { return head < own ? -1 : 1 }
      return BranchPage(page).compare(i, bytes, fence.count, pageSize: pageSize)
    }
    // A leaf's key may equal its lower fence key, but a separator may not.
    if let low = place.low, compare(low, to: 0) >= (level == 0 ? 1 : 0) { return false }
    return place.high.map { compare($0, to: count - 1) > 0 } ?? true
  }

  /// The prefix length that two fence keys imply.
  func impliedPrefix(_ low: UnsafeRawBufferPointer, _ high: UnsafeRawBufferPointer) -> Int {
    min(commonPrefix(low, high), prefixMax)
  }
}

extension BranchPage {
  /// Verifies `page` as child `i` against this branch alone. The branch may have been
  /// verified long ago, so its own offsets are checked again.
  func fault(ofChild i: Int, _ page: UnsafeRawPointer, _ geometry: PageGeometry) -> CorruptionReason? {
    let (count, shared, common) = (count, prefixLength, prefix)
    guard isWellFormed(pageSize: geometry.pageSize), shared <= geometry.storedKeyMax else { return .bounds }
    let none: Separator = (0, 0, page)
    guard let below = i > 0 ? separator(i &- 1, geometry) : none, let above = i < count ? separator(i, geometry) : none
    else { return .bounds }
    // Room for two keys of any length would come from the heap.
    return withUnsafeTemporaryAllocation(byteCount: 2 &* shared &+ below.rest &+ above.rest &+ 8, alignment: 8) {
      buffer in
      @inline(__always) func copy(_ key: Separator, to offset: Int) -> UnsafeRawBufferPointer {
        // The buffer is not empty.
        let start = buffer.baseAddress.unsafelyUnwrapped + offset
        start.copyMemory(from: common, byteCount: shared)
        start.setU64(shared, key.head.bigEndian)
        if key.rest > 8 { (start + shared + 8).copyMemory(from: key.tail, byteCount: key.rest &- 8) }
        return UnsafeRawBufferPointer(start: start, count: shared &+ key.rest)
      }
      let low = i > 0 ? copy(below, to: 0) : nil
      let high = i < count ? copy(above, to: shared &+ below.rest) : nil
      var prefix = shared...max(shared, geometry.prefixMax)
      if let low, let high {
        let implied = geometry.impliedPrefix(low, high)
        prefix = implied...implied
      }
      let place = ParentConstraints(
        checksum: checksum(i), tree: header.tree, live: liveCount(i), newest: header.transaction, low: low, high: high,
        prefix: prefix)
      return geometry.fault(in: page, level: level &- 1, under: place)
    }
  }

  /// What `fault(ofChild:)` reads of this branch, and a descent may not have.
  @inline(__always) func prefetchFences(of i: Int, pageSize: Int) {
    guard isWellFormed(pageSize: pageSize), count > 0 else { return }
    nt_prefetch(prefix)
    nt_prefetch(page + Self.checksumsOffset(count, level: level) + 4 &* i)
    let slots = page + Self.slotsOffset(count, level: level)
    let (low, high) = (page + slots.u16(2 &* max(0, i &- 1)), page + slots.u16(2 &* min(i, count &- 1)))
    // Few separators are probably long ones.
    for line in 0..<(count < 32 ? 4 : 1) {
      nt_prefetch(low + 64 &* line)
      nt_prefetch(high + 64 &* line)
    }
  }

  private typealias Separator = (head: UInt64, rest: Int, tail: UnsafeRawPointer)

  /// Nil if separator i extends beyond the page or is too long.
  @inline(__always) private func separator(_ i: Int, _ geometry: PageGeometry) -> Separator? {
    let slot = page.u16(Self.slotsOffset(count, level: level) &+ 2 &* i)
    let rest = slot < headerSize || slot > geometry.pageSize &- 2 ? slot : page.u16(slot)
    guard slot < headerSize ? rest <= 8 : slot &+ max(2, rest &- 6) <= geometry.pageSize,
      prefixLength &+ rest <= geometry.storedKeyMax
    else { return nil }
    return (head(i, count: count), rest, page + slot + 2)
  }
}
