// The two meta pages: each names one complete checkpoint. 4,096 bytes at any page size. The two unsynced meta pages have
// the same layout, and name a commit after a checkpoint.
//
//      0  u64  magic "NEEDLETL"          8  u32  format version        12  u32  page size
//     16  u64  checkpoint number        24  u64  transaction           32  u64  pages in the file
//     40  u64  store id                 48  u32  number of trees       52  u32  checksum of the bitmap
//     64  8 × u64  user words
//    128  49 × tree { u8 name length · 31 name bytes · u32 root page · u32 root level · u64 live entries
//                     · u32 root checksum · 12 reserved }
//   3264  u32  first wide group, 0: none
//   3268  12 reserved
//   3280  u32  1: the last writer took turns and has closed the file
//   4092  u32  crc32c of bytes 0..<4092

import CNeedletail
import Glibc

let metaSize = 4096
/// The only version of the file that the engine reads and writes.
let formatVersion: UInt32 = 4
private let magic: UInt64 = 0x4C54_454C_4445_454E  // "NEEDLETL", read as a little-endian integer
private let treesOffset = 128
private let treeSize = 64
let nameMax = 31
private let wideOffset = treesOffset + treeSize * treesMax
private let closedOffset = wideOffset + 16

/// The contents of a meta page. The page with the higher checkpoint number is current. Transaction numbers would tie
/// when a checkpoint is repeated after a crash.
struct Meta: Equatable {
  /// No transaction after this one has written a page or been visible, so the next numbers are unused.
  var isClosedCleanly = false
  var checkpoint: UInt64
  var transaction: UInt64
  var pages: UInt64
  var storeID: UInt64
  /// A checksum over the checksums of the slot's bitmap pages. It detects the bitmap of another checkpoint, with which
  /// live pages would be overwritten. 0 means none, and is not verified.
  var bitmap: UInt32 = 0
  var firstWide: Int?
  var words = UserWords(repeating: 0)
  var trees: [(name: String, root: TreeRoot)] = []

  var wordList: [UInt64] { words.indices.map { words[$0] } }

  static func == (a: Meta, b: Meta) -> Bool {
    a.checkpoint == b.checkpoint && a.transaction == b.transaction && a.pages == b.pages && a.storeID == b.storeID
      && a.bitmap == b.bitmap && a.firstWide == b.firstWide && a.wordList == b.wordList
      && a.isClosedCleanly == b.isClosedCleanly
      && a.trees.elementsEqual(b.trees) { $0.name == $1.name && $0.root == $1.root }
  }

  /// Computes `bitmap` from the checksums of the bitmap pages, in group order.
  static func bitmapChecksum(_ pages: some Collection<UInt32>) -> UInt32 {
    max(1, Array(pages).withUnsafeBytes { bytes in bytes.baseAddress.map { nt_crc32c(0, $0, bytes.count) } ?? 0 })
  }

  /// The exclusive upper bound of checkpoint and transaction numbers.
  static let countersEnd: UInt64 = 1 << 62

  /// Whether a tree of that name can have a root here.
  static func isValidName(_ name: String) -> Bool { !name.isEmpty && name.utf8.count <= nameMax }

  func layout(pageSize: Int) -> FileLayout { FileLayout(pageSize: pageSize, firstWide: firstWide) }

  private func encode(intoZeros page: UnsafeMutableRawPointer, pageSize: Int) {
    page.setU64(0, magic)
    page.setU32(8, formatVersion)
    page.setU32(12, UInt32(pageSize))
    page.setU64(16, checkpoint)
    page.setU64(24, transaction)
    page.setU64(32, pages)
    page.setU64(40, storeID)
    page.setU32(48, UInt32(trees.count))
    page.setU32(52, bitmap)
    for i in words.indices { page.setU64(64 + 8 * i, words[i]) }
    for (i, tree) in trees.enumerated() {
      let at = page + treesOffset + treeSize * i
      var name = tree.name
      name.withUTF8 { name in
        at.storeBytes(of: UInt8(min(name.count, nameMax)), as: UInt8.self)
        if let bytes = name.baseAddress { memcpy(at + 1, bytes, min(name.count, nameMax)) }
      }
      at.setU32(32, tree.root.page)
      at.setU32(36, UInt32(tree.root.level))
      at.setU64(40, tree.root.live)
      at.setU32(48, tree.root.checksum)
    }
    page.setU32(wideOffset, UInt32(firstWide ?? 0))
    page.setU32(closedOffset, isClosedCleanly ? 1 : 0)
    page.setU32(metaSize - 4, nt_crc32c(0, page, metaSize - 4))
  }

  /// Calls `body` with the encoded page, which belongs at `offset`.
  func withPage(at offset: Int, pageSize: Int, _ body: (PageRun) throws(DatabaseError) -> Void) throws(DatabaseError) {
    var page = InlineArray<512, UInt64>(repeating: 0)
    try withUnsafeMutableBytes(of: &page) { (page) throws(DatabaseError) in
      page.baseAddress.map { encode(intoZeros: $0, pageSize: pageSize) }
      try body(PageRun(offset: UInt64(offset), bytes: UnsafeRawBufferPointer(page)))
    }
  }

  /// Why a meta page is invalid, for the error when neither is usable.
  enum Problem: Error, Equatable, CustomStringConvertible {
    case noMagic
    case version(UInt32)
    case damaged(String)

    var description: String {
      switch self {
      case .noMagic: "not a meta page"
      case .version(let version): "unknown format version \(version)"
      case .damaged(let field): "corrupt (\(field))"
      }
    }
  }

  /// Returns the page size in a meta page, after checking its magic number, checksum and version.
  static func statedPageSize(_ page: UnsafeRawPointer) throws(Problem) -> Int {
    guard page.u64(0) == magic else { throw .noMagic }
    guard page.u32(metaSize - 4) == nt_crc32c(0, page, metaSize - 4) else { throw .damaged("checksum") }
    guard page.u32(8) == formatVersion else { throw .version(page.u32(8)) }
    return Int(page.u32(12))
  }

  /// Checks nothing.
  static func statedTransaction(_ page: UnsafeRawPointer) -> UInt64 { page.u64(24) }

  /// The bytes that cover the magic number of the second meta page at any page size.
  static var startBytes: Int { FileLayout.metaOffset(slot: 1, pageSize: PageGeometry.pageSizeMax) + 8 }

  /// Whether a file that begins with these bytes has the magic number of a meta page.
  static func hasMagic(start: [UInt8]) -> Bool {
    start.withUnsafeBytes { bytes in
      FileLayout.metaOffsets.contains { $0 + 8 <= bytes.count && bytes.baseAddress?.u64($0) == magic }
    }
  }

  /// False for a file that is neither a database nor an unfinished one.
  static func mayBeDatabase(start: [UInt8]) -> Bool { hasMagic(start: start) || start.prefix(8).allSatisfy { $0 == 0 } }

  /// Whether a torn write of the first meta page can have left this: it is invalid, and begins with zeros or the magic
  /// number.
  static func isFragment(_ page: UnsafeRawPointer) -> Bool {
    guard page.u64(0) == 0 || page.u64(0) == magic else { return false }
    do throws(Problem) { _ = try statedPageSize(page) } catch {
      return error == .noMagic || error == .damaged("checksum")
    }
    return false
  }

  init(checkpoint: UInt64, transaction: UInt64, pages: UInt64, storeID: UInt64) {
    self.checkpoint = checkpoint
    self.transaction = transaction
    self.pages = pages
    self.storeID = storeID
  }

  init(decoding page: UnsafeRawPointer, fileSize: UInt64) throws(Problem) {
    let pageSize = try Self.statedPageSize(page)
    guard (try? PageGeometry(pageSize: pageSize)) != nil else { throw .damaged("page size \(pageSize)") }
    self.init(
      checkpoint: page.u64(16), transaction: page.u64(24), pages: page.u64(32), storeID: page.u64(40))
    guard pages <= fileSize / UInt64(pageSize), pages <= UInt64(dirtyBit) else {
      throw .damaged("page count \(pages) exceeds the file size")
    }
    let firstPage = UInt64(FileLayout(pageSize: pageSize).firstDataPage)
    guard pages >= firstPage else { throw .damaged("page count \(pages) is below the minimum") }
    guard 1..<Self.countersEnd ~= checkpoint, 1..<Self.countersEnd ~= transaction else { throw .damaged("counters") }
    isClosedCleanly = page.u32(closedOffset) == 1
    bitmap = page.u32(52)
    firstWide = page.u32(wideOffset) == 0 ? nil : Int(page.u32(wideOffset))
    let count = Int(page.u32(48))
    guard count <= treesMax else { throw .damaged("\(count) trees") }
    for i in 0..<wordsMax { words[i] = page.u64(64 + 8 * i) }
    for i in 0..<count {
      let at = page + treesOffset + treeSize * i
      let length = Int(at.byte(0))
      // The slot of a dropped tree has an empty name.
      guard length <= nameMax,
        let name = String(validating: UnsafeRawBufferPointer(start: at + 1, count: length), as: UTF8.self),
        length == 0 || i == namedTreesMax || !trees.contains(where: { $0.name == name })
      else { throw .damaged("tree name") }
      let (root, level, live) = (at.u32(32), at.u32(36), at.u64(40))
      let isPossible =
        root == 0
        ? level == 0 && live == 0
        : firstPage..<pages ~= UInt64(root) && level < depthLimit
          && live <= pages * UInt64(pageSize / leafEntryOverhead)
      guard isPossible else { throw .damaged("root of tree \(name)") }
      trees.append((name, TreeRoot(page: root, checksum: at.u32(48), level: Int32(level), live: live)))
    }
  }
}
