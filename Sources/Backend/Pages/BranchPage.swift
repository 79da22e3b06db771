// A branch: n separators between n + 1 children, with each child's checksum and the number of live entries under it.
//
//   header · samples u64[n/16] · pad to 64 · heads u64[n] · children u32[n+1] · counts[n+1] · slots u16[n]
//   · checksums u32[n+1] · prefix · free space · tails {u16 rest length, bytes past the head}
//
// samples[j] = heads[16j + 15]: one cache line of them picks the block of 16 heads to search.
// A separator's rest is its part after the prefix. A slot below 32 holds the length of a rest of at most 8 bytes, which
// lies entirely in the head. Any other slot holds the offset of a tail.
// Counts have the width that always suffices: a `LeafSummary` of 16 bits over leaves, u32 one level up, u64 above.
// Child i holds the keys in [separator i−1, separator i).
// A child's checksum tells its current version from an older one that a lost write has left. Only verification reads it.

import CDescent
import CNeedletail

struct BranchPage {
  let page: UnsafeRawPointer
  @inline(__always) init(_ page: UnsafeRawPointer) { self.page = page }

  @inline(__always) var header: PageHeader { PageHeader(page) }
  /// The number of separators. There is one more child.
  @inline(__always) var count: Int { page.u16(20) }
  @inline(__always) var prefixLength: Int { page.u16(22) }
  @inline(__always) var level: Int { Int(page.byte(17)) }

  // MARK: Offsets

  @inline(__always) static func headsOffset(_ n: Int) -> Int { (headerSize &+ (n &>> 4) &* 8 &+ 63) & ~63 }
  @inline(__always) static func childrenOffset(_ n: Int) -> Int { headsOffset(n) &+ n &* 8 }
  @inline(__always) static func countsOffset(_ n: Int) -> Int { childrenOffset(n) &+ (n &+ 1) &* 4 }
  @inline(__always) static func countWidth(level: Int) -> Int { level == 1 ? 2 : level == 2 ? 4 : 8 }
  @inline(__always) static func slotsOffset(_ n: Int, level: Int) -> Int {
    countsOffset(n) &+ (n &+ 1) &* countWidth(level: level)
  }
  @inline(__always) static func checksumsOffset(_ n: Int, level: Int) -> Int { slotsOffset(n, level: level) &+ n &* 2 }
  @inline(__always) static func prefixOffset(_ n: Int, level: Int) -> Int {
    checksumsOffset(n, level: level) &+ (n &+ 1) &* 4
  }

  @inline(__always) var prefix: UnsafeRawPointer { page + Self.prefixOffset(count, level: level) }
  @inline(__always) var lower: Int { Self.prefixOffset(count, level: level) &+ prefixLength }
  /// Every array and the prefix lie inside the page.
  @inline(__always) func isWellFormed(pageSize: Int) -> Bool { lower <= pageSize }

  // MARK: Search

  @inline(__always) func head(_ i: Int, count n: Int) -> UInt64 { page.u64(Self.headsOffset(n) &+ i &* 8) }
  @inline(__always) func child(_ i: Int) -> PageID { page.u32(Self.childrenOffset(count) &+ i &* 4) }

  /// `childIndex` for a page that may be corrupt. Nil if the search would read outside the page or the key.
  @inline(__always) func checkedChildIndex(_ key: UnsafeRawPointer, _ length: Int, pageSize: Int) -> Int? {
    guard _fastPath(isWellFormed(pageSize: pageSize) && prefixLength <= length) else { return nil }
    return childIndex(key, length, pageSize: pageSize)
  }

  /// The child whose range holds `key`: the number of separators not greater than it.
  @inline(__always) func childIndex(_ key: UnsafeRawPointer, _ length: Int, pageSize: Int) -> Int {
    let n = count
    let target = keyHead(key, prefixLength, length)
    let block = findBlock(target, count: n)
    return childIndex(inBlock: block, target, key, length, count: n, pageSize: pageSize)
  }

  /// The first step: finds the block of 16 heads from the samples, which arrive with the header. The block's child
  /// references are prefetched with its heads, which saves one dependent miss for each level (7–10 % of a get over 1M
  /// keys).
  @inline(__always) func findBlock(_ target: UInt64, count n: Int) -> Int {
    let block = n < 16 ? 0 : nt_search_heads(page + headerSize, n &>> 4, target)
    let heads = page + Self.headsOffset(n)
    let children = heads + n &* 8 + block &* 64
    nt_prefetch(heads + block &* 128)
    nt_prefetch(heads + block &* 128 + 64)
    nt_prefetch(children)
    nt_prefetch(children + 63)
    return block
  }

  /// The second step: finds the child within its block.
  @inline(__always) func childIndex(
    inBlock block: Int, _ target: UInt64, _ key: UnsafeRawPointer, _ length: Int, count n: Int, pageSize: Int
  ) -> Int {
    let heads = page + Self.headsOffset(n)
    let left = n &- block &* 16
    let low = block &* 16 &+ nt_search_heads(heads + block &* 128, left < 16 ? left : 16, target)
    if low == n || heads.u64(low &* 8) != target { return low }
    return searchTies(from: low, head: target, key, length, pageSize: pageSize)
  }

  /// Binary search among separators whose heads equal the key's.
  @inline(never) private func searchTies(
    from start: Int, head target: UInt64, _ key: UnsafeRawPointer, _ length: Int, pageSize: Int
  ) -> Int {
    // Comparing tails reads the whole layout.
    guard isWellFormed(pageSize: pageSize) else { return start }
    let n = count
    var low = start
    var high = n
    while low < high {
      let middle = (low &+ high) &>> 1
      if head(middle, count: n) == target, compare(middle, key, length, pageSize: pageSize) >= 0 {
        low = middle &+ 1
      } else {
        high = middle
      }
    }
    return low
  }

  /// Sign of key − separator i, whose heads are known to be equal. Never reads outside the page.
  func compare(_ i: Int, _ key: UnsafeRawPointer, _ length: Int, pageSize: Int) -> Int {
    let n = count
    let rest = length &- prefixLength
    let slot = page.u16(Self.slotsOffset(n, level: level) &+ i &* 2)
    if slot < headerSize { return rest &- slot }
    guard slot <= pageSize &- 2 else { return -1 }
    let separatorRest = page.u16(slot)
    guard slot &+ 2 &+ separatorRest &- 8 <= pageSize else { return -1 }
    return compareTails(key + prefixLength + 8, rest, page + slot + 2, separatorRest)
  }

  // MARK: Children

  /// All that the branch records of child i.
  func reference(_ i: Int) -> BranchChild {
    let summary = level == 1 ? LeafSummary(bits: page.u16(Self.countsOffset(count) &+ i &* 2)) : nil
    return BranchChild(id: child(i), live: liveCount(i), checksum: checksum(i), summary: summary)
  }

  @inline(__always) func checksum(_ i: Int) -> UInt32 { page.u32(Self.checksumsOffset(count, level: level) &+ i &* 4) }

  /// Live entries under child i.
  @inline(__always) func liveCount(_ i: Int) -> UInt64 {
    let offset = Self.countsOffset(count)
    switch level {
    case 1: return UInt64(truncatingIfNeeded: LeafSummary(bits: page.u16(offset &+ i &* 2)).count)
    case 2: return UInt64(page.u32(offset &+ i &* 4))
    default: return page.u64(offset &+ i &* 8)
    }
  }

  /// Live entries under the children before `end`.
  func liveCount(before end: Int) -> UInt64 {
    let offset = Self.countsOffset(count)
    var total: UInt64 = 0
    switch level {
    case 1: total = UInt64((0..<end).reduce(0) { $0 &+ LeafSummary(bits: page.u16(offset &+ $1 &* 2)).narrowCount })
    case 2: for i in 0..<end { total &+= UInt64(page.u32(offset &+ i &* 4)) }
    default: for i in 0..<end { total &+= page.u64(offset &+ i &* 8) }
    }
    return total
  }
  var totalCount: UInt64 { liveCount(before: count + 1) }

  // MARK: Separators

  /// Copies the whole separator, including the prefix, and returns its length. `out` must hold any key plus 8 bytes.
  func copySeparator(_ i: Int, to out: UnsafeMutableRawPointer) -> Int {
    let n = count
    let prefixLength = self.prefixLength
    out.copyMemory(from: prefix, byteCount: prefixLength)
    out.storeBytes(of: head(i, count: n).bigEndian, toByteOffset: prefixLength, as: UInt64.self)
    let slot = page.u16(Self.slotsOffset(n, level: level) + i * 2)
    if slot < headerSize { return prefixLength + slot }
    let rest = page.u16(slot)
    if rest > 8 { (out + prefixLength + 8).copyMemory(from: page + slot + 2, byteCount: rest - 8) }
    return prefixLength + rest
  }

  /// Whether every tail lies inside the page.
  func tailsAreInside(pageSize: Int) -> Bool {
    let slots = Self.slotsOffset(count, level: level)
    for i in 0..<count {
      let slot = page.u16(slots + i * 2)
      if slot < headerSize {
        if slot > 8 { return false }
        continue
      }
      if slot > pageSize - 2 || slot + 2 + max(0, page.u16(slot) - 8) > pageSize { return false }
    }
    return true
  }
}
