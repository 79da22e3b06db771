// Which pages have been judged since the file was opened, or were written since: a bit each. A read tests
// the bit (the words of 100,000 pages fit in a first-level cache, and their address is known before the page arrives) and
// pays for the checksum once per page and open; so damage on disk is an error, never an answer.

import CNeedletail
import Glibc
import Synchronization

/// Trivial handle to the bits. Any thread sets them, in any order: the worst that a race costs is a second look at the same
/// page. A number that is used again keeps its bit, because what it holds then was written by us.
struct VerifiedPages: @unchecked Sendable {
  private let words: UnsafeMutablePointer<Atomic<UInt64>>
  private let byteCount: Int
  /// Behind the last bit, so that the handle stays small.
  private var newestWord: UnsafeMutablePointer<Atomic<UInt64>> { words + byteCount / 8 - 1 }

  /// Room for `pages` bits. Memory is taken as bits are set. `newest`: the transaction that the database was opened at.
  init(pages: UInt64, newest: UInt64) throws(DatabaseError) {
    byteCount = Int(pages / 64) * 8 + 4096
    guard
      let memory = mmap(
        nil, byteCount, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0),
      memory != MAP_FAILED
    else { throw .reservation(bytes: pages / 8, errno: errno) }
    words = memory.bindMemory(to: Atomic<UInt64>.self, capacity: byteCount / 8)
    newestWord.pointee.store(newest, ordering: .relaxed)
  }

  /// No page without its bit is newer, unless it is damaged.
  var newest: UInt64 { newestWord.pointee.load(ordering: .relaxed) }

  /// For a process that reads what another one writes.
  func raiseNewest(to transaction: UInt64) {
    if transaction > newest { newestWord.pointee.max(transaction, ordering: .relaxed) }
  }

  /// The number of pages that have a bit.
  var capacity: UInt64 { UInt64(byteCount - 8) * 8 }

  /// The bits, for those who test them elsewhere.
  @inline(__always) var bits: UnsafeRawPointer { UnsafeRawPointer(words) }

  @inline(__always) func contains(_ id: PageID) -> Bool {
    words[Int(id &>> 6)].load(ordering: .relaxed) &>> UInt64(id & 63) & 1 == 1
  }

  func insert(_ id: PageID) {
    words[Int(id >> 6)].bitwiseOr(1 << UInt64(id & 63), ordering: .relaxed)
  }

  /// Pages inside a value: their bytes are a client's, and nothing refers to them.
  func remove(_ first: PageID, count: Int) {
    for id in Int(first)..<Int(first) + count {
      words[id >> 6].bitwiseAnd(~(1 << UInt64(id & 63)), ordering: .relaxed)
    }
  }

  func free() { munmap(words, byteCount) }
}
