// Which pages have been verified or written since the file was opened. A read tests the page's bit, and so verifies the
// checksum only once for each page and open. The test is cheap: the bit's address is known before the page arrives.

import Glibc
import Synchronization

/// What a reader verifies of a leaf. It verifies branches and large values in full.
package enum LeafChecks: Int, Sendable {
  /// The checksum, the header, and the leaf against its parent. That detects what a disk or a crash can do. With a forged
  /// checksum, keys may be out of order, so the reader's caller must not rely on their order to terminate.
  case page
  /// Also each entry's bounds, order and overlap.
  case entries
}

/// A trivial handle to the bits for one kind of `LeafChecks`. Any thread may set them, and a race only verifies a page
/// twice. A reused page keeps its bits, because this process wrote its new contents.
struct VerifiedPages: @unchecked Sendable {
  private struct Header: ~Copyable {
    let newest: Atomic<UInt64>
    /// These two include the header.
    let writableBytes: Atomic<Int>
    let byteCount: Int
  }

  /// A word of 64 bits covers 32 pages. Its low half is for `page`, and its high half for `entries`. This points to the
  /// handle's half of the first word, so that a test need not know the kind.
  let bits: UnsafeRawPointer

  /// Keeps the writes of `newest` away from the cache lines of the bits.
  private static var headerBytes: Int { 128 }
  /// Clearing this much takes less time than a mapping and its first fault.
  private static var heapBytesMax: Int { 64 << 10 }
  /// The bits of 512 MiB in pages of 4 KiB. Tests with small pages cross several steps.
  private static var stepBytes: Int { 32 << 10 }
  private static var bothHalves: UInt64 { 1 << 32 | 1 }

  init(bits: UnsafeRawPointer) { self.bits = bits }

  /// Reserves the bits of `pagesMax` pages, and covers `pages`. Memory is committed as bits are set. `newest`: the
  /// transaction that the database was opened at. The handle is for `entries`.
  init(pages: UInt64, of pagesMax: UInt64, newest: UInt64) throws(DatabaseError) {
    let byteCount = Int(pagesMax / 32) * 8 + 4096
    let isSmall = byteCount <= Self.heapBytesMax
    let writable = isSmall ? byteCount : Self.bytes(covering: pages, atMost: byteCount)
    let memory = isSmall ? try Allocation.heap(byteCount) : try Allocation.reserve(byteCount)
    do throws(DatabaseError) {
      if isSmall { memset(memory, 0, byteCount) } else { try Allocation.makeWritable(memory, bytes: writable) }
    } catch {
      munmap(memory, byteCount)
      throw error
    }
    self = VerifiedPages(bits: memory + Self.headerBytes).with(.entries)
    header.initialize(to: Header(newest: Atomic(newest), writableBytes: Atomic(writable), byteCount: byteCount))
  }

  private static func bytes(covering pages: UInt64, atMost byteCount: Int) -> Int {
    min(byteCount, ((Int(pages / 32) * 8 + headerBytes) / stepBytes + 1) * stepBytes)
  }

  var checks: LeafChecks { Int(bitPattern: bits) & 4 == 0 ? .page : .entries }

  func with(_ checks: LeafChecks) -> VerifiedPages { VerifiedPages(bits: start + 4 * checks.rawValue) }

  private var start: UnsafeMutableRawPointer { UnsafeMutableRawPointer(mutating: bits - Int(bitPattern: bits) & 4) }
  private var header: UnsafeMutablePointer<Header> { (start - Self.headerBytes).assumingMemoryBound(to: Header.self) }

  private func word(of id: PageID) -> UnsafeMutablePointer<Atomic<UInt64>> {
    start.assumingMemoryBound(to: Atomic<UInt64>.self) + Int(id / 32)
  }

  /// Allows `insert` and `remove` for that many pages. The bits beyond them can be read, and are clear.
  func cover(pages: UInt64) throws(DatabaseError) {
    let bytes = Self.bytes(covering: pages, atMost: header.pointee.byteCount)
    guard bytes > header.pointee.writableBytes.load(ordering: .acquiring) else { return }
    try Allocation.makeWritable(header, bytes: bytes)
    header.pointee.writableBytes.max(bytes, ordering: .releasing)
  }

  /// An unverified page with a higher transaction is corrupt.
  var newest: UInt64 { header.pointee.newest.load(ordering: .relaxed) }

  /// Raises `newest`. A process that reads what another process writes calls this for each new snapshot.
  func raiseNewest(to transaction: UInt64) {
    if transaction > newest { header.pointee.newest.max(transaction, ordering: .relaxed) }
  }

  /// The number of pages that have bits.
  var capacity: UInt64 { UInt64(header.pointee.byteCount - Self.headerBytes) * 4 }

  @inline(__always) func contains(_ id: PageID) -> Bool {
    bits.assumingMemoryBound(to: Atomic<UInt32>.self)[Int(id / 32) &* 2].load(ordering: .relaxed) &>> id & 1 == 1
  }

  /// `entries` implies `page`.
  func insert(_ id: PageID, passed checks: LeafChecks = .entries) {
    assert(Int(id / 32) * 8 + Self.headerBytes < header.pointee.writableBytes.load(ordering: .relaxed))
    let halves = checks == .entries || mutant(.readsVouchForEntries) ? Self.bothHalves : 1
    word(of: id).pointee.bitwiseOr(halves << UInt64(id % 32), ordering: .relaxed)
  }

  /// A run is marked by the bit of its first page. That holds the user's bytes, which must never pass as a tree page. So a
  /// value that begins like one stays unmarked, and is verified at each read. `value` has a page's length.
  func insert(run first: PageID, value: UnsafeRawPointer) {
    let header = PageHeader(value)
    let resemblesPage = header.id == first && header.kind == PageHeader.kind(level: header.level)
    if !resemblesPage || mutant(.valuePassesAsPage) { insert(first) }
  }

  /// Clears the bits of pages that are to hold a value.
  func remove(_ first: PageID, count: Int) {
    for id in first..<first + PageID(count) {
      word(of: id).pointee.bitwiseAnd(~(Self.bothHalves << UInt64(id % 32)), ordering: .relaxed)
    }
  }

  /// These four take the 32 pages that share a word with this one.
  func pages(inWordOf id: PageID) -> UInt32 {
    bits.assumingMemoryBound(to: Atomic<UInt32>.self)[Int(id / 32) * 2].load(ordering: .relaxed)
  }

  func insert(_ pages: UInt32, inWordOf id: PageID) {
    word(of: id).pointee.bitwiseOr(UInt64(pages) * Self.bothHalves, ordering: .relaxed)
  }

  func isWordClear(of id: PageID) -> Bool { word(of: id).pointee.load(ordering: .relaxed) == 0 }

  func clearWord(of id: PageID) { word(of: id).pointee.store(0, ordering: .relaxed) }

  func free() {
    let byteCount = header.pointee.byteCount
    if byteCount <= Self.heapBytesMax { Glibc.free(header) } else { munmap(header, byteCount) }
  }
}
