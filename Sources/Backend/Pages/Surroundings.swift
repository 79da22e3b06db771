// Whether a page is the one that the branches above it mean. A sound page may still be a wrong one: an older or newer
// version of it, or another file's. Its number, type and level say nothing of that; its entries do.

import Glibc

/// What the way down to a page says of it.
struct Surroundings {
  var tree: UInt8
  /// Entries under it.
  var live: UInt64
  /// Nothing under a branch is newer than the branch.
  var newest: UInt64
  /// The fences as far as they are known; nil: infinite, or in a branch further up.
  var low: UnsafeRawBufferPointer?
  var high: UnsafeRawBufferPointer?
  /// Lengths that its prefix can have.
  var prefix: ClosedRange<Int>
}

extension PageGeometry {
  /// What makes a page, which is sound by itself, none that belongs there.
  func fault(in page: UnsafeRawPointer, level: Int, under place: Surroundings) -> CorruptionReason? {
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

  private func areKeysInside(_ page: UnsafeRawPointer, level: Int, _ place: Surroundings) -> Bool {
    withUnsafeTemporaryAllocation(byteCount: storedKeyMax + 8, alignment: 8) { buffer in
      // A buffer of some bytes has an address.
      let key = buffer.baseAddress.unsafelyUnwrapped
      func compare(_ i: Int, to fence: UnsafeRawBufferPointer) -> Int {
        let length = level == 0 ? LeafPage(page).copyKey(i, to: key) : BranchPage(page).copySeparator(i, to: key)
        return compareKeys(UnsafeRawBufferPointer(start: key, count: length), fence)
      }
      if let low = place.low {
        // An entry may be its fence; a separator inside a branch cannot.
        let order = compare(0, to: low)
        if order < 0 || order == 0 && level > 0 { return false }
      }
      guard let high = place.high else { return true }
      return compare(PageHeader(page).count - 1, to: high) < 0
    }
  }

  /// What follows of a page's prefix from its fences.
  func impliedPrefix(_ low: UnsafeRawBufferPointer, _ high: UnsafeRawBufferPointer) -> Int {
    min(commonPrefix(low, high), prefixMax)
  }
}

extension BranchPage {
  /// What makes a page, which is sound by itself, not child `i`: as far as this branch alone can tell. Its own bytes may have
  /// been judged long ago, so they are followed with care.
  func fault(ofChild i: Int, _ page: UnsafeRawPointer, _ geometry: PageGeometry) -> CorruptionReason? {
    guard isWellFormed(pageSize: geometry.pageSize), prefixLength <= geometry.storedKeyMax else { return .bounds }
    return withUnsafeTemporaryAllocation(byteCount: 2 * (geometry.storedKeyMax + 8), alignment: 8) { buffer in
      // A buffer of some bytes has an address.
      let start = buffer.baseAddress.unsafelyUnwrapped
      let low = i > 0 ? separator(i - 1, to: start, geometry) : nil
      let high = i < count ? separator(i, to: start + geometry.storedKeyMax + 8, geometry) : nil
      guard (low != nil || i == 0) && (high != nil || i == count) else { return .bounds }
      var prefix = prefixLength...max(prefixLength, geometry.prefixMax)
      if let low, let high {
        let implied = geometry.impliedPrefix(low, high)
        prefix = implied...implied
      }
      let place = Surroundings(
        tree: header.tree, live: liveCount(i), newest: header.transaction, low: low, high: high, prefix: prefix)
      return geometry.fault(in: page, level: level - 1, under: place)
    }
  }

  /// Separator i in `out`, which has room for the longest key and 8 bytes more; nil where it leaves the page, or is longer.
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
