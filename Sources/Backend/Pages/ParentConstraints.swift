// Verifies a page against its ancestors. An intact page may still be the wrong one: an older or newer version, or a
// page of another file. Its number, type and level do not show that, but its entries do.

import Glibc

/// The constraints that a page's ancestors impose on it.
struct ParentConstraints {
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
  /// The constraint that the page violates, or nil. The page must be valid by itself.
  func fault(in page: UnsafeRawPointer, level: Int, under place: ParentConstraints) -> CorruptionReason? {
    let header = PageHeader(page)
    guard header.tree == place.tree else { return .kind }
    guard header.transaction <= place.newest else { return .transaction }
    let live = level == 0 ? UInt64(header.count) : BranchPage(page).totalCount
    guard live == place.live else { return .count }
    guard place.prefix.contains(header.prefixLength) else { return .prefix }
    let stored = level == 0 ? LeafPage(page).prefix : BranchPage(page).prefix
    func begins(_ fence: UnsafeRawBufferPointer?) -> Bool {
      guard let fence else { return true }
      guard let bytes = fence.baseAddress, fence.count >= header.prefixLength else { return false }
      return equalBytes(bytes, stored, header.prefixLength)
    }
    guard begins(place.low), begins(place.high) else { return .prefix }
    return header.count == 0 || areKeysInside(page, level: level, place) ? nil : .fences
  }

  private func areKeysInside(_ page: UnsafeRawPointer, level: Int, _ place: ParentConstraints) -> Bool {
    withUnsafeTemporaryAllocation(byteCount: storedKeyMax + 8, alignment: 8) { buffer in
      // The buffer is not empty.
      let key = buffer.baseAddress.unsafelyUnwrapped
      func compare(_ i: Int, to fence: UnsafeRawBufferPointer) -> Int {
        let length = level == 0 ? LeafPage(page).copyKey(i, to: key) : BranchPage(page).copySeparator(i, to: key)
        return compareKeys(UnsafeRawBufferPointer(start: key, count: length), fence)
      }
      if let low = place.low {
        // A leaf's key may equal its lower fence key, but a separator may not.
        let order = compare(0, to: low)
        if order < 0 || order == 0 && level > 0 { return false }
      }
      guard let high = place.high else { return true }
      return compare(PageHeader(page).count - 1, to: high) < 0
    }
  }

  /// The prefix length that two fence keys imply.
  func impliedPrefix(_ low: UnsafeRawBufferPointer, _ high: UnsafeRawBufferPointer) -> Int {
    min(commonPrefix(low, high), prefixMax)
  }
}

extension BranchPage {
  /// Verifies `page`, which is valid by itself, as child `i` against this branch alone. The branch may have been
  /// verified long ago, so its own offsets are checked again.
  func fault(ofChild i: Int, _ page: UnsafeRawPointer, _ geometry: PageGeometry) -> CorruptionReason? {
    guard isWellFormed(pageSize: geometry.pageSize), prefixLength <= geometry.storedKeyMax else { return .bounds }
    return withUnsafeTemporaryAllocation(byteCount: 2 * (geometry.storedKeyMax + 8), alignment: 8) { buffer in
      // The buffer is not empty.
      let start = buffer.baseAddress.unsafelyUnwrapped
      let low = i > 0 ? separator(i - 1, to: start, geometry) : nil
      let high = i < count ? separator(i, to: start + geometry.storedKeyMax + 8, geometry) : nil
      guard (low != nil || i == 0) && (high != nil || i == count) else { return .bounds }
      var prefix = prefixLength...max(prefixLength, geometry.prefixMax)
      if let low, let high {
        let implied = geometry.impliedPrefix(low, high)
        prefix = implied...implied
      }
      let place = ParentConstraints(
        tree: header.tree, live: liveCount(i), newest: header.transaction, low: low, high: high, prefix: prefix)
      return geometry.fault(in: page, level: level - 1, under: place)
    }
  }

  /// Copies separator i. Returns nil if it extends beyond the page or is too long. `out` must hold the longest key plus
  /// 8 bytes.
  private func separator(
    _ i: Int, to out: UnsafeMutableRawPointer, _ geometry: PageGeometry
  ) -> UnsafeRawBufferPointer? {
    let slot = page.u16(Self.slotsOffset(count, level: level) + 2 * i)
    let rest = slot < headerSize || slot > geometry.pageSize - 2 ? slot : page.u16(slot)
    guard slot < headerSize ? rest <= 8 : slot + 2 + max(0, rest - 8) <= geometry.pageSize,
      prefixLength + rest <= geometry.storedKeyMax
    else { return nil }
    return UnsafeRawBufferPointer(start: out, count: copySeparator(i, to: out))
  }
}
