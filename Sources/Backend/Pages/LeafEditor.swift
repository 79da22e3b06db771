// Editing a leaf in scratch memory: insert, remove, and rewriting entries into a page with another prefix.

import Glibc

/// A value as a leaf stores it: its bytes, or the 16 bytes of an overflow reference.
struct StoredValue {
  let bytes: UnsafeRawBufferPointer
  let isOverflow: Bool
  var lengthField: Int { isOverflow ? overflowFlag : bytes.count }
}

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

  /// Inserts an entry at index `i`. The caller has checked that it fits.
  func insert(at i: Int, head: UInt64, rest: Int, tail: UnsafeRawPointer, value: StoredValue) {
    let n = view.count
    let tailLength = max(0, rest - 8)
    let upper = view.header.upper - 4 - tailLength - value.bytes.count
    assert(i <= n && upper >= view.lower + 10)
    // Highest part first: each move's target overlaps only what has already moved.
    let (headAt, slotAt) = (headerSize &+ 8 &* i, LeafPage.slotOffset(i, count: n))
    memmove(page + slotAt + 10, page + slotAt, view.lower &- slotAt)
    memmove(page + headAt + 8, page + headAt, slotAt &- headAt)
    page.setU64(headAt, head)
    page.setU16(slotAt &+ 8, upper)
    header.setCount(n + 1)
    header.setUpper(upper)
    writeRecord(at: upper, rest: rest, tail: tail, value: value)
  }

  @inline(__always)
  fileprivate func writeRecord(at offset: Int, rest: Int, tail: UnsafeRawPointer, value: StoredValue) {
    let tailLength = max(0, rest - 8)
    page.setU16(offset, rest)
    page.setU16(offset + 2, value.lengthField)
    if tailLength > 0 { memcpy(page + offset + 4, tail, tailLength) }
    if let source = value.bytes.baseAddress, value.bytes.count > 0 {
      memcpy(page + offset + 4 + tailLength, source, value.bytes.count)
    }
  }

  /// Overwrites entry i's value. Returns false if the stored length would change.
  func replaceInPlace(at i: Int, value: StoredValue) -> Bool {
    let record = view.recordOffset(i, count: view.count)
    guard view.storedValueLength(record) == value.bytes.count else { return false }
    page.setU16(record + 2, value.lengthField)
    if let source = value.bytes.baseAddress, value.bytes.count > 0 {
      memcpy(page + record + 4 + view.tailLength(record), source, value.bytes.count)
    }
    return true
  }

  func remove(at i: Int) {
    let n = view.count
    assert(i < n)
    let record = view.recordOffset(i, count: n)
    let length = view.recordLength(record)
    if record == view.header.upper {
      header.setUpper(record + length)
    } else {
      header.setGarbage(view.header.garbage + length)
    }
    let (headEnd, slotAt) = (headerSize &+ 8 &* i &+ 8, LeafPage.slotOffset(i, count: n))
    memmove(page + headEnd - 8, page + headEnd, slotAt &- headEnd)
    memmove(page + slotAt - 8, page + slotAt + 2, view.lower &- slotAt &- 2)
    header.setCount(n - 1)
  }
}

/// Writes entries in order into a formatted, empty leaf. Their number must be known in advance, because the slots
/// follow the heads.
struct LeafBuilder {
  let page: UnsafeMutableRawPointer
  let count: Int
  let prefixLength: Int
  private(set) var written = 0
  private var upper: Int
  private let pageSize: Int

  init(
    _ page: UnsafeMutableRawPointer, pageSize: Int, count: Int, prefix: UnsafeRawPointer, prefixLength: Int
  ) {
    self.page = page
    self.pageSize = pageSize
    self.count = count
    self.prefixLength = prefixLength
    upper = pageSize
    memcpy(page + LeafPage.prefixOffset(count: count), prefix, prefixLength)
    let header = MutablePageHeader(page)
    header.setCount(count)
    header.setPrefixLength(prefixLength)
    header.setGarbage(0)
    header.setUpper(upper)
  }

  /// Adds an entry whose whole key is given.
  @inline(__always) mutating func append(key: UnsafeRawPointer, length: Int, value: StoredValue) {
    let rest = length &- prefixLength
    upper &-= 4 &+ max(0, rest &- 8) &+ value.bytes.count
    assert(written < count && rest >= 0 && upper >= LeafPage.prefixOffset(count: count) + prefixLength)
    page.setU64(headerSize &+ 8 &* written, keyHead(key, prefixLength, length))
    page.setU16(LeafPage.slotOffset(written, count: count), upper)
    LeafEditor(page, pageSize: pageSize).writeRecord(at: upper, rest: rest, tail: key + prefixLength + 8, value: value)
    written &+= 1
    MutablePageHeader(page).setUpper(upper)
  }

  /// Adds entries [from, to) of another leaf. `buffer` must hold any key plus 8 bytes.
  mutating func append(_ source: LeafPage, from: Int, to: Int, buffer: UnsafeMutableRawPointer) {
    guard source.prefixLength != prefixLength else { return copy(source, from: from, to: to) }
    let (n, oldPrefix) = (source.count, source.prefixLength)
    buffer.copyMemory(from: source.prefix, byteCount: oldPrefix)
    for i in from..<to {
      let record = source.recordOffset(i, count: n)
      let stored = UnsafeRawBufferPointer(
        start: source.page + record + 4 + source.tailLength(record), count: source.storedValueLength(record))
      append(
        key: buffer, length: oldPrefix &+ source.copyRest(i, to: buffer + oldPrefix, count: n),
        value: StoredValue(bytes: stored, isOverflow: source.isOverflow(record)))
    }
  }

  /// With an equal prefix, heads and records stay as they are. Adjacent records move in one copy.
  private mutating func copy(_ source: LeafPage, from: Int, to: Int) {
    assert(written + to - from <= count)
    memcpy(page + headerSize + 8 * written, source.page + headerSize + 8 * from, 8 * (to - from))
    let (n, page, slots) = (source.count, page, page + LeafPage.slotOffset(written - from, count: count))
    var (upper, start, end) = (upper, 0, 0)
    for i in from..<to {
      let record = source.recordOffset(i, count: n)
      let length = source.recordLength(record)
      if record &+ length != start {
        memcpy(page + upper, source.page + start, end &- start)
        end = record &+ length
      }
      (start, upper) = (record, upper &- length)
      slots.setU16(2 &* i, upper)
    }
    assert(upper >= LeafPage.prefixOffset(count: count) + prefixLength)
    memcpy(page + upper, source.page + start, end &- start)
    (self.upper, written) = (upper, written + to - from)
    MutablePageHeader(page).setUpper(upper)
  }

}

/// An entry's weight is the bytes that it takes in a leaf. Weights exclude the leaf's prefix.
extension LeafPage {
  /// Of all entries. Reads only the header.
  @inline(__always) func weight(pageSize: Int) -> Int { 10 &* count &+ pageSize &- header.upper &- header.garbage }

  @inline(__always) func weight(of i: Int) -> Int { 10 &+ recordLength(recordOffset(i, count: count)) }

  /// Of entries [from, to) in a page with that prefix.
  func weight(from: Int, to: Int, prefixLength newPrefix: Int, pageSize: Int) -> Int {
    let (n, shift) = (count, prefixLength - newPrefix)
    func sum(_ entries: Range<Int>) -> Int {
      entries.reduce(0) { total, i in
        let record = recordOffset(i, count: n)
        return total &+ leafEntryOverhead &+ max(0, page.u16(record) &+ shift &- 8) &+ storedValueLength(record)
      }
    }
    // Each record is a likely cache miss, so read the smaller part.
    return shift == 0 && 2 * (to - from) > n ? weight(pageSize: pageSize) - sum(0..<from) - sum(to..<n) : sum(from..<to)
  }
}
