// Predicts the offset of a key's record in its leaf, with one byte for each key. In a tree larger than the CPU caches,
// a get waits for two dependent misses: the leaf's heads, and then the record. A correct hint overlaps them.
//
// A hint is only used for a prefetch, so a wrong one cannot affect the result. Copying a page keeps its record offsets,
// so hints survive copy-on-write. Any thread may correct them.

import CNeedletail
import Glibc
import Synchronization

/// Trivial handle to the table, which all trees of a database share.
struct RecordHints: @unchecked Sendable {
  private let bytes: UnsafeMutablePointer<Atomic<UInt8>>

  /// A tree with fewer entries uses no hints, because it fits in the CPU caches.
  private static var entriesMin: UInt64 { 1 << 16 }
  /// A tree uses two to four bytes of the table for each entry, which makes four in five hints correct. The table's
  /// size is limited to 16 MiB.
  private static var bitsMax: Int { 24 }
  private static var byteCount: Int { 1 << bitsMax }

  /// Under `ulimit -v`, the table must not take more address space than the file.
  static func suit(fileSize: UInt64) -> Bool { fileSize >= byteCount || FileMapping.addressSpaceLimit == nil }

  /// Memory is committed as trees grow. Nil if address space is short, which disables hints.
  init?() {
    guard
      let memory = mmap(
        nil, Self.byteCount, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0),
      memory != MAP_FAILED
    else { return nil }
    // With small pages, most hints would cause a TLB miss.
    madvise(memory, Self.byteCount, MADV_HUGEPAGE)
    bytes = memory.bindMemory(to: Atomic<UInt8>.self, capacity: Self.byteCount)
  }

  func free() { munmap(bytes, Self.byteCount) }

  /// Returns and prefetches the hint for a key, or nil if the tree is too small or the key too short. `prefix`: the
  /// length of the tree's common prefix.
  @inline(__always) func hint(
    for key: UnsafeRawPointer, _ length: Int, prefix: Int, entries: UInt64, pageShift: UInt64
  ) -> RecordHint? {
    guard entries >= Self.entriesMin, length >= 8 else { return nil }
    // Hash only the 8 bytes after the common prefix and the last 8 bytes, because keys mostly differ there.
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
