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
  /// Keeps the writes of `newest` away from the cache lines of the bits.
  private static var headerWords: Int { 16 }
  /// Clearing this much takes less time than a mapping and its first fault.
  private static var heapBytesMax: Int { 32 << 10 }

  /// Reserves `pages` bits. Memory is committed as bits are set. `newest`: the transaction that the database was opened
  /// at.
  init(pages: UInt64, newest: UInt64) throws(DatabaseError) {
    byteCount = Int(pages / 64) * 8 + 4096
    let memory =
      byteCount <= Self.heapBytesMax
      ? calloc(1, byteCount)
      : mmap(nil, byteCount, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0)
    guard let memory, memory != MAP_FAILED else { throw .reservation(bytes: pages / 8, errno: errno) }
    words = memory.bindMemory(to: Atomic<UInt64>.self, capacity: byteCount / 8) + Self.headerWords
    newestWord.pointee.store(newest, ordering: .relaxed)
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
    words[Int(id >> 6)].bitwiseOr(1 << UInt64(id & 63), ordering: .relaxed)
  }

  /// Clears the bits of an overflow run's continuation pages. They hold user bytes, which must never pass as a tree
  /// page.
  func remove(_ first: PageID, count: Int) {
    for id in Int(first)..<Int(first) + count {
      words[id >> 6].bitwiseAnd(~(1 << UInt64(id & 63)), ordering: .relaxed)
    }
  }

  func free() {
    if byteCount <= Self.heapBytesMax { Glibc.free(newestWord) } else { munmap(newestWord, byteCount) }
  }
}
