// The positions of a file's meta and bitmap pages.
//
// The file is divided into groups of as many pages as one bitmap page has bits. Each group begins with two bitmap
// pages, one for each meta slot; in group 0 they follow the meta pages. The bitmaps therefore grow with the file and
// need no allocation themselves.
//
// The longest values need more contiguous pages than one group has. From group `firstWide` on, enough groups are
// therefore combined into a wide group, with all their bitmap pages at its start. Wide groups begin at the end of the
// file when the first such value is stored, so nothing moves and a crash leaves the file valid.

struct FileLayout: Equatable {
  let pageSize: Int
  /// A group number, or nil if the file has no wide groups.
  var firstWide: Int?

  static func groupPages(pageSize: Int) -> Int { (pageSize - headerSize) * 8 }
  var groupPages: Int { Self.groupPages(pageSize: pageSize) }

  /// Bytes between the two meta pages: never less than 4 KiB, so that no sector or flash page holds both.
  static func metaStride(pageSize: Int) -> Int { max(4096, pageSize) }
  static func metaOffset(slot: Int, pageSize: Int) -> Int { slot * metaStride(pageSize: pageSize) }

  /// Every offset that a meta page can have if the page size is unknown, ascending. Only the first is that of slot 0.
  static var metaOffsets: [Int] { [0] + PageGeometry.pageSizes.filter { metaStride(pageSize: $0) == $0 } }

  static func metaPages(pageSize: Int) -> Int { 2 * metaStride(pageSize: pageSize) / pageSize }

  /// The two unsynced meta pages follow the bitmap pages of group 0.
  static func unsyncedMetaOffset(slot: Int, pageSize: Int) -> Int {
    2 * metaStride(pageSize: pageSize) + 2 * pageSize + slot * metaSize
  }

  var firstDataPage: Int {
    (Self.unsyncedMetaOffset(slot: 1, pageSize: pageSize) + metaSize + pageSize - 1) >> pageSize.trailingZeroBitCount
  }

  /// The longest run of pages that fits in every group.
  var runMax: Int { groupPages - firstDataPage }

  /// The number of groups in a wide group: enough for the longest value and their bitmap pages.
  private var span: Int { (valueMax / pageSize + 2) / (groupPages - 2) + 1 }

  /// The number of groups in a file of `pages` pages. A final wide group with only bitmap pages does not count.
  func groups(pages: Int) -> Int {
    guard let firstWide, pages > firstWide * groupPages else { return (pages + groupPages - 1) / groupPages }
    let behind = pages - firstWide * groupPages
    let rest = behind % (span * groupPages)
    let begun = rest > 2 * span ? (rest + groupPages - 1) / groupPages : 0
    return firstWide + behind / (span * groupPages) * span + begun
  }

  /// The page that holds group `group`'s bits in area `area`.
  func bitmapPage(group: Int, area: Int) -> Int {
    guard let firstWide, group >= firstWide else {
      return group * groupPages + (group == 0 ? Self.metaPages(pageSize: pageSize) : 0) + area
    }
    let place = (group - firstWide) % span
    return (group - place) * groupPages + area * span + place
  }

  /// Whether the page is a meta or a bitmap page.
  func isReserved(_ page: Int) -> Bool {
    if let firstWide, page >= firstWide * groupPages {
      return (page - firstWide * groupPages) % (span * groupPages) < 2 * span
    }
    // A division of 32 bits is several times faster.
    let place = Int(UInt32(truncatingIfNeeded: page) % UInt32(groupPages))
    return place < (page < groupPages ? firstDataPage : 2)
  }

  /// The reserved pages among the 64 of a bitmap word. Groups begin at a word boundary, and so do all reserved runs.
  func reservedMask(word index: Int) -> UInt64 {
    let count = (0..<64).first { !isReserved(index << 6 | $0) } ?? 64
    return ~(UInt64.max << count)
  }
}
