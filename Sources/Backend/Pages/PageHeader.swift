// The 32 bytes that every leaf, branch and bitmap page begins with, and raw loads and stores on pages.
//
//   0  u32  crc32c of bytes 4..<page size
//   4  u32  page number (in a batch not yet published: the scratch reference)
//   8  u64  transaction that wrote the page
//  16  u8   type      17 u8  level (leaf 0)      18 u8  tree      19 u8  reserved, 0
//  20  u16  count: entries of a leaf, separators of a branch
//  22  u16  prefix length
//  24  u32  upper: records or tails begin here and reach to the page's end
//  28  u16  garbage: dead bytes above `upper`, reclaimed when the page is rewritten
//  30  u16  of a leaf: `LeafPage.arrangedBytes`
//
// A bitmap page of a wide group has its group's number at 28, as u32.
//
// All integers are little-endian: native order on every machine we run on.

import CDescent
import CNeedletail

/// A page number, or within a batch (`dirtyBit` set) the index of a scratch page without a number yet.
package typealias PageID = UInt32

let dirtyBit: PageID = 1 << 31
@inlinable var headerSize: Int { 32 }
/// The maximum value length in bytes, including the part of a long key that is stored with it.
let valueMax = Int(Int32.max)
var depthLimit: Int { NT_DEPTH_LIMIT }

enum PageType: UInt8 {
  case leaf = 1
  case branch = 2
  case bitmap = 4
}

extension UnsafeRawPointer {
  @inline(__always) func u16(_ offset: Int) -> Int {
    Int(truncatingIfNeeded: loadUnaligned(fromByteOffset: offset, as: UInt16.self))
  }
  @inline(__always) func u32(_ offset: Int) -> UInt32 { loadUnaligned(fromByteOffset: offset, as: UInt32.self) }
  @inline(__always) func u64(_ offset: Int) -> UInt64 { loadUnaligned(fromByteOffset: offset, as: UInt64.self) }
  @inline(__always) func byte(_ offset: Int) -> UInt8 { load(fromByteOffset: offset, as: UInt8.self) }
}

extension UnsafeMutableRawPointer {
  @inline(__always) func setU16(_ offset: Int, _ value: Int) {
    storeBytes(of: UInt16(truncatingIfNeeded: value), toByteOffset: offset, as: UInt16.self)
  }
  @inline(__always) func setU32(_ offset: Int, _ value: UInt32) {
    storeBytes(of: value, toByteOffset: offset, as: UInt32.self)
  }
  @inline(__always) func setU64(_ offset: Int, _ value: UInt64) {
    storeBytes(of: value, toByteOffset: offset, as: UInt64.self)
  }
}

/// A page as bytes. Views of it (`LeafPage`, `BranchPage`) trust what `PageSource.page` has checked.
struct PageHeader {
  let page: UnsafeRawPointer
  @inline(__always) init(_ page: UnsafeRawPointer) { self.page = page }

  @inline(__always) var crc: UInt32 { page.u32(0) }
  @inline(__always) var id: PageID { page.u32(4) }
  @inline(__always) var transaction: UInt64 { page.u64(8) }
  @inline(__always) var type: UInt8 { page.byte(16) }
  @inline(__always) var level: Int { Int(page.byte(17)) }
  @inline(__always) var tree: UInt8 { page.byte(18) }
  @inline(__always) var count: Int { page.u16(20) }
  @inline(__always) var prefixLength: Int { page.u16(22) }
  @inline(__always) var upper: Int { Int(page.u32(24)) }
  @inline(__always) var garbage: Int { page.u16(28) }
  var wideGroup: Int { Int(page.u32(28)) }
  /// Type and level in one load: `kind(level:)` of what the descent expects.
  @inline(__always) var kind: Int { page.u16(16) }

  @inline(__always) static func kind(level: Int) -> Int {
    level == 0 ? Int(PageType.leaf.rawValue) : Int(PageType.branch.rawValue) | level << 8
  }

  /// Computes the page's checksum, and prefetches up to two other pages meanwhile.
  func checksum(pageSize: Int, fetching one: UnsafeRawPointer? = nil, _ other: UnsafeRawPointer? = nil) -> UInt32 {
    nt_crc32c_fetching(0, page + 4, pageSize - 4, one, other)
  }
}

/// The write side of a header. Only scratch pages are ever written.
struct MutablePageHeader {
  let page: UnsafeMutableRawPointer
  @inline(__always) init(_ page: UnsafeMutableRawPointer) { self.page = page }

  func format(id: PageID, transaction: UInt64, level: Int, tree: UInt8, pageSize: Int) {
    page.setU32(0, 0)
    page.setU32(4, id)
    page.setU64(8, transaction)
    page.setU16(16, PageHeader.kind(level: level))
    page.setU16(18, Int(tree))
    page.setU16(20, 0)
    page.setU16(22, 0)
    page.setU32(24, UInt32(pageSize))
    page.setU32(28, 0)
  }
  @inline(__always) func setID(_ id: PageID) { page.setU32(4, id) }
  @inline(__always) func setTransaction(_ transaction: UInt64) { page.setU64(8, transaction) }
  @inline(__always) func setCount(_ count: Int) { page.setU16(20, count) }
  @inline(__always) func setPrefixLength(_ length: Int) { page.setU16(22, length) }
  @inline(__always) func setUpper(_ upper: Int) { page.setU32(24, UInt32(truncatingIfNeeded: upper)) }
  @inline(__always) func setGarbage(_ bytes: Int) { page.setU16(28, bytes) }
  @inline(__always) func setArrangedBytes(_ bytes: Int) { page.setU16(30, bytes) }
  func setWideGroup(_ group: Int) { page.setU32(28, UInt32(group)) }
  func seal(pageSize: Int, fetching next: UnsafeRawPointer? = nil) {
    page.setU32(0, PageHeader(page).checksum(pageSize: pageSize, fetching: next))
  }
}

/// Limits that follow from the page size alone.
///
/// `entryMax` guarantees that an insertion succeeds. It splits the leaf until the entry fits, and each split leaves fewer
/// entries beside the new one. So two entries must fit in a page. An entry's size includes its whole key. The page's prefix
/// needs no room of its own, because it saves each entry as much as it takes.
package struct PageGeometry: Sendable {
  package let pageSize: Int
  package let shift: UInt64
  /// The longest key that a page stores in full. A longer key is stored as `storedKeyMax` bytes.
  package let keyMax: Int
  var storedKeyMax: Int { keyMax + labelSize }
  let prefixMax: Int
  let entryMax: Int

  static var pageSizeMin: Int { 512 }
  static var pageSizeMax: Int { 65536 }

  /// All valid page sizes, ascending.
  static var pageSizes: [Int] { (pageSizeMin.trailingZeroBitCount...pageSizeMax.trailingZeroBitCount).map { 1 << $0 } }

  package init(pageSize: Int) throws(DatabaseError) {
    guard pageSize >= Self.pageSizeMin, pageSize <= Self.pageSizeMax, pageSize & (pageSize - 1) == 0 else {
      throw .pageSizeInvalid(pageSize)
    }
    self.init(known: pageSize)
    precondition(entryMax >= leafEntryOverhead + storedKeyMax + overflowReferenceSize)
  }

  /// For a page size that has been validated.
  init(known pageSize: Int) {
    self.pageSize = pageSize
    shift = UInt64(pageSize.trailingZeroBitCount)
    keyMax = Self.keyMax(pageSize: pageSize)
    prefixMax = pageSize / 8
    entryMax = (pageSize - headerSize) / 2
  }

  @inline(__always) static func keyMax(pageSize: Int) -> Int { pageSize &>> 2 &- 24 }

  /// The bytes of a page that entries may use: all but the header.
  package var capacity: Int { pageSize - headerSize }

  /// The pages of such an entry's overflow run, or 0 if its leaf holds the value.
  @inline(__always) package func runPages(keyLength: Int, valueLength: Int) -> Int {
    let (key, value) = storedLengths(keyLength, valueLength)
    return leafEntryOverhead &+ key &+ value <= entryMax ? 0 : (value &+ pageSize &- 1) &>> Int(shift)
  }

  /// What such an entry takes in a leaf that has no prefix.
  package func leafBytes(keyLength: Int, valueLength: Int) -> Int {
    let (key, value) = storedLengths(keyLength, valueLength)
    return leafEntryOverhead + key + (leafEntryOverhead + key + value <= entryMax ? value : overflowReferenceSize)
  }

  /// The rest of a long key precedes the value: see `LongKeys`.
  @inline(__always) private func storedLengths(_ key: Int, _ value: Int) -> (key: Int, value: Int) {
    key <= keyMax ? (key, value) : (storedKeyMax, 4 &+ key &- keyMax &+ value)
  }
}
