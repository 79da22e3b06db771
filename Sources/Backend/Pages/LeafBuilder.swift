// Writes a whole leaf from parts of other leaves, and predicts its size.

import Glibc

/// Fills a formatted leaf from left to right. The number of entries must be known in advance, because it determines
/// where the arrays begin. The caller has checked that they fit.
struct LeafBuilder {
  private let editor: LeafEditor
  private var written = 0

  init(_ page: UnsafeMutableRawPointer, pageSize: Int, count: Int, prefix: UnsafeRawPointer, prefixLength: Int) {
    editor = LeafEditor(page, pageSize: pageSize)
    memcpy(page + LeafPage.prefixOffset(count: count), prefix, prefixLength)
    let header = MutablePageHeader(page)
    header.setCount(count)
    header.setPrefixLength(prefixLength)
    header.setGarbage(0)
    header.setArrangedBytes(0)
    header.setUpper(pageSize)
  }

  /// Adds entries [from, to) of another leaf. Their keys begin with both prefixes.
  mutating func append(_ source: LeafPage, from: Int, to: Int) {
    guard from < to else { return }
    let (page, count, n, entries) = (editor.page, editor.view.count, source.count, to - from)
    assert(written + entries <= count)
    let slots = page + LeafPage.slotOffset(written - from, count: count)
    // The end of the source's prefix joins each rest, or else each rest loses its start.
    let change = source.prefixLength - editor.view.prefixLength
    let (gained, lost, ending) = (max(0, change), max(0, -change), source.prefix + editor.view.prefixLength)
    var upper = editor.view.header.upper
    for i in from..<to {
      let record = source.recordOffset(i, count: n)
      let length = source.recordLength(record)
      upper &-= length &+ change
      slots.setU16(2 &* i, upper)
      page.setU16(upper, source.restLength(record) &+ change)
      page.setU16(upper &+ 2, source.page.u16(record &+ 2))
      if gained > 0 { copyShort(ending, to: page + upper + 4, gained) }
      copyShort(source.rest(record) + lost, to: page + upper + 4 + gained, length &- 4 &- lost)
    }
    assert(upper >= editor.view.lower)
    MutablePageHeader(page).setUpper(upper)
    memcpy(page + LeafPage.tagOffset(written), source.page + LeafPage.tagOffset(from), 2 * entries)
    memcpy(
      page + LeafPage.byteOffset(written, count: count), source.page + LeafPage.byteOffset(from, count: n), entries)
    let depths = page + LeafPage.depthOffset(written - from, count: count)
    for i in from..<to {
      let old = source.fork(i).depth
      if i > from, max(old, old &+ change) < Fork.depthMax || mutant(.deepForksShifted) {
        depths.storeBytes(of: UInt8(truncatingIfNeeded: old &+ change), toByteOffset: i, as: UInt8.self)
      } else {
        editor.deriveFork(written &- from &+ i)
      }
    }
    written += entries
  }
}

/// An entry's weight is the bytes that it takes in a leaf. Weights exclude the leaf's prefix.
extension LeafPage {
  /// Of all entries. Reads only the header.
  @inline(__always) func weight(pageSize: Int) -> Int {
    leafArrayBytes &* count &+ pageSize &- header.upper &- header.garbage
  }

  @inline(__always) func weight(of i: Int) -> Int { leafArrayBytes &+ recordLength(recordOffset(i, count: count)) }

  /// The cut within `reach` entries of cut i that needs the shortest separator. For keys such as paths, branches then have
  /// more children and fewer ties.
  func shallowestFork(near i: Int, within reach: Int) -> Int {
    var best = i
    for distance in stride(from: 1, through: reach, by: 1) {
      if i + distance < count, fork(i + distance).depth < fork(best).depth { best = i + distance }
      if i - distance > 0, fork(i - distance).depth < fork(best).depth { best = i - distance }
    }
    return best
  }

  /// Of entries [from, to) in a page with that prefix.
  func weight(from: Int, to: Int, prefixLength newPrefix: Int, pageSize: Int) -> Int {
    func sum(_ entries: Range<Int>) -> Int { entries.reduce(0) { $0 &+ weight(of: $1) } }
    // Each record is a likely cache miss, so read the smaller part.
    let own = 2 * (to - from) > count ? weight(pageSize: pageSize) - sum(0..<from) - sum(to..<count) : sum(from..<to)
    return own + (to - from) * (prefixLength - newPrefix)
  }
}
