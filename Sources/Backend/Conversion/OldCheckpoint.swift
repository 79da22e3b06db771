// The last checkpoint of a file of versions 1 to 3: its meta page and its bitmap.
//
// The files named Old* are all that knows these versions. They share no layout with the engine, whose pages may change.
// They read with system calls, so that neither a truncated file nor a disk error raises a signal.
//
// A meta page has 4,096 bytes. Slot 0 is at byte 0, and slot 1 at the page size, or at 4,096 if that is more.
//
//      0  u64  magic "NEEDLETL"          8  u32  format version        12  u32  page size
//     16  u64  checkpoint number        24  u64  transaction           32  u64  pages in the file
//     40  u64  store id                 48  u32  number of trees       52  u32  checksum of the bitmap, 0: none
//     64  8 × u64  user words
//    128  49 × tree { u8 name length · 31 name bytes · u32 root page · u32 root level · u64 entries · 16 unused }
//   3264  u32  first wide group, 0: none
//   4092  u32  crc32c of bytes 0..<4092

import CNeedletail
import Glibc
import NeedletailSystem

/// Fills `bytes` from a file. Returns false if the file is shorter.
func readFully(_ descriptor: Int32, _ bytes: UnsafeMutableRawPointer, count: Int, at offset: Int) throws(DatabaseError)
  -> Bool
{
  try File<DatabaseError>(descriptor, named: "the old file").read(into: .init(start: bytes, count: count), at: offset)
    == count
}

/// The bytes of a meta page. Every version has the first 16 and the checksum.
struct OldMetaPage {
  private var bytes = [UInt8](repeating: 0, count: 4096)

  /// A page that cannot be read counts as corrupt.
  init(_ descriptor: Int32, at offset: Int) {
    if (try? readFully(descriptor, &bytes, count: 4096, at: offset)) != true { bytes[0] = 1 }
  }

  /// The first page that is intact and in its place. Slot 0 may be corrupt, so every offset of slot 1 is tried.
  static func first(in descriptor: Int32) -> OldMetaPage? {
    for offset in [0, 4096, 8192, 16384, 32768, 65536] {
      let page = OldMetaPage(descriptor, at: offset)
      if page.isIntact, offset == 0 || offset == max(4096, page.pageSize) { return page }
    }
    return nil
  }

  func u32(_ offset: Int) -> UInt32 {
    bytes.withUnsafeBytes { $0.loadUnaligned(fromByteOffset: offset, as: UInt32.self) }
  }
  func u64(_ offset: Int) -> UInt64 {
    bytes.withUnsafeBytes { $0.loadUnaligned(fromByteOffset: offset, as: UInt64.self) }
  }

  var isIntact: Bool { u64(0) == 0x4C54_454C_4445_454E && u32(4092) == nt_crc32c(0, bytes, 4092) }
  var isZero: Bool { bytes.allSatisfy { $0 == 0 } }
  var version: UInt32 { u32(8) }
  var isOld: Bool { 1...3 ~= version }
  var pageSize: Int { Int(u32(12)) }
  var checkpoint: UInt64 { u64(16) }
  var storeID: UInt64 { u64(40) }

  func name(at offset: Int) -> String? {
    bytes[offset] > 31 ? nil : String(validating: bytes[(offset + 1)...].prefix(Int(bytes[offset])), as: UTF8.self)
  }
}

struct OldCheckpoint: Equatable {
  struct Tree: Equatable {
    let name: String
    /// 0 if the tree is empty.
    let root: PageID
    let level: Int
    let entries: UInt64
  }

  static var levelsMax: Int { 24 }

  let slot: Int
  let version: UInt32
  let pageSize: Int
  let number: UInt64
  let transaction: UInt64
  let pages: Int
  let storeID: UInt64
  let words: [UInt64]
  private(set) var trees: [Tree] = []
  private let bitmapChecksum: UInt32
  private let firstWide: Int

  /// Returns the valid meta page with the higher checkpoint number, or nil unless the file has version 1 to 3. An
  /// intact page with impossible contents is an error, because no crash causes that, and it may be the newer one.
  static func last(in descriptor: Int32, path: String, skipsDamage: Bool = false) throws(DatabaseError) -> Self? {
    guard let first = OldMetaPage.first(in: descriptor), first.isOld else { return nil }
    var found: [Self] = []
    var failure = DatabaseError.noValidMeta(path: path, detail: "the meta pages cannot be read")
    for slot in 0...1 {
      let page = OldMetaPage(descriptor, at: slot * max(4096, first.pageSize))
      guard page.isIntact else { continue }
      do throws(DatabaseError) { found.append(try Self(page, slot: slot, pageSize: first.pageSize, path: path)) } catch
      {
        guard skipsDamage else { throw error }
        failure = error
      }
    }
    guard let last = found.max(by: { $0.number < $1.number }) else { throw failure }
    return last
  }

  private init(_ page: OldMetaPage, slot: Int, pageSize: Int, path: String) throws(DatabaseError) {
    func invalid(_ field: String) -> DatabaseError { .noValidMeta(path: path, detail: "meta page \(slot): \(field)") }
    guard page.isOld else { throw invalid("version \(page.version)") }
    guard page.pageSize == pageSize, 512...65536 ~= pageSize, pageSize.nonzeroBitCount == 1 else {
      throw invalid("page size \(page.pageSize)")
    }
    (self.slot, version, self.pageSize) = (slot, page.version, pageSize)
    (number, transaction, pages, storeID) = (page.checkpoint, page.u64(24), Int(clamping: page.u64(32)), page.storeID)
    (bitmapChecksum, firstWide) = (page.u32(52), Int(page.u32(3264)))
    words = (0..<8).map { page.u64(64 + 8 * $0) }
    guard pages >= metaPages + 2, pages <= 1 << 31 else { throw invalid("page count \(pages)") }
    guard 1..<1 << 62 ~= number, 1..<1 << 62 ~= transaction else { throw invalid("counters") }
    guard page.u32(48) <= 49 else { throw invalid("\(page.u32(48)) trees") }
    for i in 0..<Int(page.u32(48)) {
      let at = 128 + 64 * i
      // The slot of a dropped tree has an empty name, and the name of the 49th tree has no meaning.
      guard let name = page.name(at: at), name.isEmpty || i == 48 || !trees.contains(where: { $0.name == name }) else {
        throw invalid("tree name")
      }
      let tree = Tree(name: name, root: page.u32(at + 32), level: Int(page.u32(at + 36)), entries: page.u64(at + 40))
      guard tree.level < Self.levelsMax, Int(tree.root) < pages,
        tree.entries <= (tree.root == 0 ? 0 : UInt64(pages * (pageSize / 14)))
      else { throw invalid("root of tree \(name)") }
      trees.append(tree)
    }
  }

  // MARK: The bitmap

  private var metaPages: Int { 2 * max(4096, pageSize) / pageSize }
  /// The pages that one bitmap page covers.
  private var groupPages: Int { (pageSize - 32) * 8 }
  /// The groups of a wide group.
  private var span: Int { (Int(Int32.max) / pageSize + 2) / (groupPages - 2) + 1 }

  /// The bitmap pages of a slot, in group order. A group begins with one for each slot. From `firstWide` on, `span`
  /// groups have all of theirs at the start of the first, and count only if a page follows those.
  private func bitmapPages(slot: Int) -> [PageID] {
    (0..<(pages + groupPages - 1) / groupPages).compactMap { group in
      let isWide = firstWide != 0 && group >= firstWide
      let start = (isWide ? group - (group - firstWide) % span : group) * groupPages
      let id = isWide ? start + slot * span + (group - firstWide) % span : start + (group == 0 ? metaPages : 0) + slot
      return (isWide ? start + 2 * span : id) < pages ? PageID(id) : nil
    }
  }

  /// The meta and bitmap pages.
  var reservedPages: Int {
    let groups = bitmapPages(slot: 0).count
    let wide = firstWide == 0 ? 0 : max(0, groups - firstWide)
    return metaPages + 2 * (groups - wide + (wide + span - 1) / span * span)
  }

  /// Returns the pages in use.
  func readBitmap(_ descriptor: Int32, path: String) throws(DatabaseError) -> Bitmap {
    guard pages <= Int(nt_file_size(descriptor)) / pageSize else {
      throw .noValidMeta(path: path, detail: "meta page \(slot): page count \(pages) exceeds the file size")
    }
    let page = try Allocation.heap(pageSize)
    defer { page.deallocate() }
    var (live, checksum) = (Bitmap(), UInt32(0))
    let ids = bitmapPages(slot: slot)
    for (group, id) in ids.enumerated() {
      try readBitmapPage(id, descriptor, into: page)
      guard PageHeader(page).transaction <= transaction else { throw .corrupt(page: id, reason: .transaction) }
      checksum = nt_crc32c(checksum, page, 4)
      live.grow(to: (group + 1) * groupPages)
      for i in 0..<groupPages / 64 {
        live.insert(UnsafeRawPointer(page).u64(32 + 8 * i), word: group * groupPages / 64 + i)
      }
      guard live.first(from: pages) == nil else { throw .corrupt(page: id, reason: .bounds) }
    }
    guard bitmapChecksum == 0 || bitmapChecksum == max(1, checksum) else {
      throw .corrupt(page: ids[0], reason: .stale)
    }
    live.grow(to: pages)
    // No crash zeroes a meta page. Its bitmap shows whether it was the newer one.
    for id in number > 1 && otherMetaPage(descriptor).isZero ? bitmapPages(slot: 1 - slot) : []
    where (try? readBitmapPage(id, descriptor, into: page)) != nil && PageHeader(page).transaction > transaction {
      throw .noValidMeta(
        path: path, detail: "the newest meta page is zeroed, and the previous checkpoint lacks later writes")
    }
    return live
  }

  func otherMetaPage(_ descriptor: Int32) -> OldMetaPage {
    OldMetaPage(descriptor, at: (1 - slot) * max(4096, pageSize))
  }

  private func readBitmapPage(_ id: PageID, _ descriptor: Int32, into page: UnsafeMutableRawPointer)
    throws(DatabaseError)
  {
    try read(id, count: pageSize, descriptor, into: page)
    guard PageHeader(page).type == 4 else { throw .corrupt(page: id, reason: .kind) }
  }

  /// Reads a page, or the header of a run, and verifies its number and its checksum.
  func read(_ id: PageID, count: Int, _ descriptor: Int32, into page: UnsafeMutableRawPointer) throws(DatabaseError) {
    guard id != 0, Int(id) < pages, try readFully(descriptor, page, count: count, at: Int(id) * pageSize) else {
      throw .corrupt(page: id, reason: .pageOutOfFile)
    }
    guard PageHeader(page).id == id else { throw .corrupt(page: id, reason: .identity) }
    guard PageHeader(page).crc == nt_crc32c(0, page + 4, count - 4) else { throw .corrupt(page: id, reason: .checksum) }
  }
}
