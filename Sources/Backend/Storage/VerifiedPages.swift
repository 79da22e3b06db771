// One bit for each page that has been verified or written since the file was opened. A read tests the bit, and verifies
// the checksum only once for each page and open. So corruption on disk causes an error, never a wrong result. The test
// is cheap: the bits of 100,000 pages fit in the L1 cache, and their address is known before the page arrives.

import CNeedletail
import Glibc
import Synchronization

/// A trivial handle to the bits. Any thread may set them, and a race only verifies a page twice. A reused page keeps
/// its bit, because this process wrote its new contents.
struct VerifiedPages: @unchecked Sendable {
  private let words: UnsafeMutablePointer<Atomic<UInt64>>
  private let byteCount: Int
  /// Stored before the first bit, so that the handle stays small and a small file touches one page.
  private var newestWord: UnsafeMutablePointer<Atomic<UInt64>> { words - Self.headerWords }
  /// The number of bytes from `newestWord` on that are writable.
  private var writableBytes: UnsafeMutablePointer<Atomic<UInt64>> { newestWord + 1 }
  /// Keeps the writes of `newest` away from the cache lines of the bits.
  private static var headerWords: Int { 16 }
  /// Clearing this much takes less time than a mapping and its first fault.
  private static var heapBytesMax: Int { 32 << 10 }
  /// The bits of 512 MiB in pages of 4 KiB. Tests with small pages cross several steps.
  private static var stepBytes: Int { 16 << 10 }

  /// Reserves `pagesMax` bits, and covers `pages`. Memory is committed as bits are set. `newest`: the transaction that
  /// the database was opened at.
  init(pages: UInt64, of pagesMax: UInt64, newest: UInt64) throws(DatabaseError) {
    byteCount = Int(pagesMax / 64) * 8 + 4096
    let isSmall = byteCount <= Self.heapBytesMax
    let writable = isSmall ? byteCount : Self.bytes(covering: pages, atMost: byteCount)
    let memory = isSmall ? try Allocation.heap(byteCount) : try Allocation.reserve(byteCount)
    words = memory.bindMemory(to: Atomic<UInt64>.self, capacity: byteCount / 8) + Self.headerWords
    do throws(DatabaseError) {
      if isSmall { memset(memory, 0, byteCount) } else { try Allocation.makeWritable(memory, bytes: writable) }
    } catch {
      free()
      throw error
    }
    newestWord.pointee.store(newest, ordering: .relaxed)
    writableBytes.pointee.store(UInt64(writable), ordering: .relaxed)
  }

  private static func bytes(covering pages: UInt64, atMost byteCount: Int) -> Int {
    min(byteCount, ((Int(pages / 64) + headerWords) * 8 / stepBytes + 1) * stepBytes)
  }

  /// Allows `insert` and `remove` for that many pages. The bits beyond them can be read, and are clear.
  func cover(pages: UInt64) throws(DatabaseError) {
    let bytes = Self.bytes(covering: pages, atMost: byteCount)
    guard bytes > writableBytes.pointee.load(ordering: .acquiring) else { return }
    try Allocation.makeWritable(newestWord, bytes: bytes)
    writableBytes.pointee.max(UInt64(bytes), ordering: .releasing)
  }

  /// An unverified page with a higher transaction is corrupt.
  var newest: UInt64 { newestWord.pointee.load(ordering: .relaxed) }

  /// Raises `newest`. A process that reads what another process writes calls this for each new snapshot.
  func raiseNewest(to transaction: UInt64) {
    if transaction > newest { newestWord.pointee.max(transaction, ordering: .relaxed) }
  }

  /// The number of pages that have a bit.
  var capacity: UInt64 { UInt64(byteCount - 8 * Self.headerWords) * 8 }

  /// The raw bits, for the lookups in C.
  @inline(__always) var bits: UnsafeRawPointer { UnsafeRawPointer(words) }

  @inline(__always) func contains(_ id: PageID) -> Bool {
    words[Int(id &>> 6)].load(ordering: .relaxed) &>> UInt64(id & 63) & 1 == 1
  }

  func insert(_ id: PageID) {
    assert((Int(id >> 6) + Self.headerWords) * 8 < writableBytes.pointee.load(ordering: .relaxed))
    words[Int(id >> 6)].bitwiseOr(1 << UInt64(id & 63), ordering: .relaxed)
  }

  /// Clears the bits of an overflow run's continuation pages. They hold user bytes, which must never pass as a tree
  /// page.
  func remove(_ first: PageID, count: Int) {
    for id in Int(first)..<Int(first) + count {
      words[id >> 6].bitwiseAnd(~(1 << UInt64(id & 63)), ordering: .relaxed)
    }
  }

  /// These two take the 64 bits around the page's.
  func isWordClear(of id: PageID) -> Bool { words[Int(id >> 6)].load(ordering: .relaxed) == 0 }

  func clearWord(of id: PageID) { words[Int(id >> 6)].store(0, ordering: .relaxed) }

  func free() {
    if byteCount <= Self.heapBytesMax { Glibc.free(newestWord) } else { munmap(newestWord, byteCount) }
  }
}
