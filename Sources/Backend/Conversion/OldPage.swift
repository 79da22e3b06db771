// A leaf or a branch of versions 1 to 3.
//
//   header   22 bytes as in every version · u16 prefix length · u32 upper: the first record or tail · u32 garbage
//   leaf     header · heads u64[n] · slots u16[n] · prefix · free space · records
//   record   u16 rest length · u16 value length · tail · value
//   branch   header · samples u64[n/16] · pad to 64 · heads u64[n] · children u32[n+1] · counts[n+1]
//            · slots u16[n] · prefix · free space · {u16 rest length · tail}
//
// A key is the prefix and its rest. The head has the first 8 bytes of the rest, as a big-endian number, and the tail
// has the others. A branch's slot below 32 is the length of a rest without a tail. A value length with the high bit set
// means a reference to a run: u32 first page · u32 crc32c of the value · u64 length.

import Glibc

/// Only `fault` may be called on a page that has not passed it.
struct OldPage {
  /// What a page's ancestors say about it.
  struct Place {
    var level: Int
    var entries: UInt64
    /// Nothing under a branch is newer than the branch.
    var newest: UInt64
    /// The fence keys, or nil if they are infinite.
    var low: UnsafeRawBufferPointer?
    var high: UnsafeRawBufferPointer?
  }

  enum Value {
    case inline(UnsafeRawBufferPointer)
    case run(first: PageID, crc: UInt32, length: UInt64)
  }

  private typealias Rest = (head: UInt64, length: Int, tail: UnsafeRawPointer)

  private let page: UnsafeRawPointer
  private let pageSize: Int
  private let isLeaf: Bool
  /// The entries of a leaf, or the separators of a branch, which has one more child.
  let count: Int
  private let heads: Int
  private let slots: Int
  private let countWidth: Int

  init(_ page: UnsafeRawPointer, level: Int, pageSize: Int) {
    (self.page, self.pageSize, isLeaf, count) = (page, pageSize, level == 0, page.u16(20))
    countWidth = 1 << min(level, 3)
    heads = isLeaf ? 32 : (32 + count / 16 * 8 + 63) & ~63
    slots = heads + 8 * count + (isLeaf ? 0 : (count + 1) * (4 + countWidth))
  }

  private var prefixLength: Int { page.u16(22) }
  private var prefix: UnsafeRawPointer { page + slots + 2 * count }
  private var lower: Int { slots + 2 * count + prefixLength }
  private var upper: Int { Int(page.u32(24)) }
  private var garbage: Int { Int(page.u32(28)) }
  var usedBytes: Int { lower + pageSize - upper - garbage }

  func child(_ i: Int) -> PageID { page.u32(heads + 8 * count + 4 * i) }

  func entries(under i: Int) -> UInt64 {
    let at = heads + 12 * count + 4 + countWidth * i
    return countWidth == 2 ? UInt64(page.u16(at)) : countWidth == 4 ? UInt64(page.u32(at)) : page.u64(at)
  }

  private func slot(_ i: Int) -> Int { page.u16(slots + 2 * i) }

  private func rest(_ i: Int) -> Rest {
    let slot = slot(i)
    return (page.u64(heads + 8 * i), slot < 32 ? slot : page.u16(slot), page + slot + (isLeaf ? 4 : 2))
  }

  /// Copies key `i` to `buffer`, which has the size of a page.
  func key(_ i: Int, in buffer: UnsafeMutableRawPointer) -> UnsafeRawBufferPointer {
    let rest = rest(i)
    buffer.copyMemory(from: prefix, byteCount: prefixLength)
    buffer.storeBytes(of: rest.head.bigEndian, toByteOffset: prefixLength, as: UInt64.self)
    if rest.length > 8 { (buffer + prefixLength + 8).copyMemory(from: rest.tail, byteCount: rest.length - 8) }
    return UnsafeRawBufferPointer(start: buffer, count: prefixLength + rest.length)
  }

  func value(_ i: Int) -> Value {
    let (rest, length) = (rest(i), page.u16(slot(i) + 2))
    let start = rest.tail + max(0, rest.length - 8)
    guard length >= 0x8000 else { return .inline(UnsafeRawBufferPointer(start: start, count: length)) }
    return .run(first: start.u32(0), crc: start.u32(4), length: start.u64(8))
  }

  /// The page's defect, by itself or in its place. `buffer` is for `key`.
  func fault(tree: Int, at place: Place, keyMax: Int, buffer: UnsafeMutableRawPointer) -> CorruptionReason? {
    let header = PageHeader(page)
    guard header.type == (isLeaf ? 1 : 2), header.level == place.level, header.tree == tree else { return .kind }
    guard header.transaction <= place.newest else { return .transaction }
    if let reason = faultOfKeys(keyMax: keyMax) { return reason }
    var left = place.entries
    for i in 0..<(isLeaf ? 1 : count + 1) {
      let entries = isLeaf ? UInt64(count) : entries(under: i)
      guard entries <= left else { return .count }
      left -= entries
    }
    guard left == 0 else { return .count }
    guard hasPrefix(place.low), hasPrefix(place.high) else { return .prefix }
    // The prefix is as long as the fences allow.
    if let low = place.low, let high = place.high, prefixLength < min(low.count, high.count, pageSize / 8) {
      guard low[prefixLength] != high[prefixLength] else { return .prefix }
    }
    guard count > 0 else { return nil }
    // A leaf's key may equal its lower fence key, but a separator may not.
    if let low = place.low, compareKeys(low, key(0, in: buffer)) >= (isLeaf ? 1 : 0) { return .fences }
    if let high = place.high, compareKeys(high, key(count - 1, in: buffer)) <= 0 { return .fences }
    return nil
  }

  private func hasPrefix(_ fence: UnsafeRawBufferPointer?) -> Bool {
    guard let fence, let start = fence.baseAddress else { return true }
    return fence.count >= prefixLength && memcmp(start, prefix, prefixLength) == 0
  }

  private func faultOfKeys(keyMax: Int) -> CorruptionReason? {
    guard prefixLength <= pageSize / 8, lower <= upper, upper + garbage <= pageSize else { return .bounds }
    var free = pageSize - upper - garbage
    var last: Rest = (0, -1, page)
    for i in 0..<count {
      let slot = slot(i)
      let hasRecord = isLeaf || slot > 8
      guard !hasRecord || slot >= upper && slot <= pageSize - (isLeaf ? 4 : 2) else { return .bounds }
      let rest = rest(i)
      if hasRecord {
        let value = isLeaf ? page.u16(slot + 2) : 0
        let size = (isLeaf ? 4 : 2) + max(0, rest.length - 8) + (value >= 0x8000 ? 16 : value)
        guard slot + size <= pageSize else { return .bounds }
        free -= size
      }
      // A long key is stored as its first bytes and a label. A separator may end within the label.
      let length = prefixLength + rest.length
      guard length >= 1, length <= keyMax + (isLeaf ? 0 : 8) || length == keyMax + 8 else { return .bounds }
      guard rest.length >= 8 || rest.head << (8 * rest.length) == 0, Self.ascend(last, rest) else { return .order }
      last = rest
    }
    return free == 0 || free > 0 && !isLeaf ? nil : .bounds
  }

  private static func ascend(_ a: Rest, _ b: Rest) -> Bool {
    guard a.head == b.head else { return a.head < b.head }
    let order = memcmp(a.tail, b.tail, max(0, min(a.length, b.length) - 8))
    return order == 0 ? a.length < b.length : order < 0
  }
}
