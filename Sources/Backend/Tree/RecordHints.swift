// Guesses where in its leaf a key's record lies, one byte for each. A get of a tree that is larger than the processor's
// caches waits for two misses: the leaf's heads, then the record that they name. With a good guess it waits for both at
// once.
//
// A guess is only ever prefetched: a wrong one costs some fetches, never an answer. Copies of a page keep its records
// where they are, so guesses stay right while pages are written anew. Any thread corrects them, in any order.

import CNeedletail
import Glibc
import Synchronization

/// Trivial handle to the table, which all trees of a database share.
struct RecordHints: @unchecked Sendable {
  private let bytes: UnsafeMutablePointer<Atomic<UInt8>>

  /// Trees of fewer entries lie in the caches.
  private static var entriesMin: UInt64 { 1 << 16 }
  /// Two to four bytes an entry, of which four in five guesses are right, up to 16 MiB.
  private static var bitsMax: Int { 24 }
  private static var byteCount: Int { 1 << bitsMax }

  /// Memory is taken as trees grow. Nil where the process may not have the address space: then nobody guesses.
  init?() {
    guard
      let memory = mmap(
        nil, Self.byteCount, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0),
      memory != MAP_FAILED
    else { return nil }
    // In small pages most guesses would wait for their address to be translated.
    madvise(memory, Self.byteCount, MADV_HUGEPAGE)
    bytes = memory.bindMemory(to: Atomic<UInt8>.self, capacity: Self.byteCount)
  }

  func free() { munmap(bytes, Self.byteCount) }

  /// The guess for a key of a tree with so many entries, on its way into the cache; nil where none is worth it.
  /// `prefix`: bytes that all keys begin with.
  @inline(__always) func hint(
    for key: UnsafeRawPointer, _ length: Int, prefix: Int, entries: UInt64, pageShift: UInt64
  ) -> RecordHint? {
    guard entries >= Self.entriesMin, length >= 8 else { return nil }
    // What differs between keys is mostly where they begin to, or at their end.
    let product = (keyHead(key, prefix, length) ^ 0x9e37_79b9_7f4a_7c15).multipliedFullWidth(
      by: key.u64(length &- 8) ^ 0xe703_7ed1_a0b4_28db)
    let shift = max(UInt64(truncatingIfNeeded: entries.leadingZeroBitCount) &- 2, UInt64(64 - Self.bitsMax))
    let place = bytes + Int(truncatingIfNeeded: (product.high ^ product.low) &>> shift)
    nt_prefetch(place)
    return RecordHint(place: place, unit: pageShift &- 8)
  }
}

struct RecordHint {
  fileprivate let place: UnsafeMutablePointer<Atomic<UInt8>>
  /// A byte names one of 256 parts of a page.
  fileprivate let unit: UInt64

  @inline(__always) var offset: Int { Int(place.pointee.load(ordering: .relaxed)) &<< Int(truncatingIfNeeded: unit) }

  /// True if the hint was right. A wrong one is corrected only sometimes: two keys that share a hint would otherwise write it
  /// alternately for ever, and each write takes the cache line from all other readers.
  @inline(__always) func confirm(_ record: Int) -> Bool {
    let found = UInt8(truncatingIfNeeded: record &>> Int(truncatingIfNeeded: unit))
    let guessed = place.pointee.load(ordering: .relaxed)
    if guessed == found { return true }
    if guessed == 0 || nt_one_in_eight() != 0 { place.pointee.store(found, ordering: .relaxed) }
    return false
  }
}
