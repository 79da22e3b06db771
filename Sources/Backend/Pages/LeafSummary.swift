// What a branch of level 1 records of each leaf, in 16 bits. With a key's tag, it locates all that a lookup reads there.

import CNeedletail

struct LeafSummary {
  /// With the high bit: 6 bits of size, and 9 of count. Without it, only the count, which a large page needs.
  let bits: Int

  @inline(__always) init(bits: Int) { self.bits = bits }

  /// `size`: the leaf's arranged records, in 64ths of a page.
  @inline(__always) init(count: Int, size: Int) { bits = count < 512 ? 0x8000 | min(size, 63) &<< 9 | count : count }

  @inline(__always) var count: Int { Int(narrowCount) }
  /// For sums, which the compiler then makes in narrow lanes.
  @inline(__always) var narrowCount: UInt32 { UInt32(truncatingIfNeeded: bits) & (bits < 0x8000 ? 0x7fff : 511) }
  /// A leaf without a size is taken for about as full as most.
  @inline(__always) var size: Int { bits < 0x8000 ? 40 : bits &>> 9 & 63 }

  /// Where the record with that tag is expected to begin.
  @inline(__always) func expectedOffset(tag: Int, pageSize: Int) -> Int {
    pageSize &- ((65536 &- tag) &* size &* pageSize) &>> 22
  }

  /// Prefetches the leaf's tags and slots, and the lines around the expected record. Small records lie closer to that place.
  @inline(__always) func prefetch(_ leaf: UnsafeRawPointer, tag: Int, pageSize: Int) {
    let expected = leaf + min(expectedOffset(tag: tag, pageSize: pageSize), pageSize &- 256)
    prefetchArrays(of: leaf)
    for line in -2..<4 { nt_prefetch(expected + 64 &* line) }
    guard count &* 32 < pageSize else { return }
    for line in 3..<6 {
      nt_prefetch(expected - 64 &* line)
      nt_prefetch(expected + 64 &* (line &+ 1))
    }
  }

  @inline(__always) func prefetchArrays(of leaf: UnsafeRawPointer) {
    Self.prefetch(leaf + 64, to: leaf + LeafPage.depthOffset(0, count: min(count, 511)))
  }

  /// What a seek needs too: the forks, and the prefix for a key of that length.
  @inline(__always) func prefetchForks(of leaf: UnsafeRawPointer, keyLength: Int) {
    let count = min(count, 511)
    Self.prefetch(
      leaf + LeafPage.depthOffset(63, count: count), to: leaf + LeafPage.prefixOffset(count: count) + min(keyLength, 64)
    )
  }

  /// Two lines at a time, so that most leaves of a tree take the same number of rounds.
  @inline(__always) private static func prefetch(_ start: UnsafeRawPointer, to end: UnsafeRawPointer) {
    var line = UInt(bitPattern: start) & ~63
    repeat {
      nt_prefetch(UnsafeRawPointer(bitPattern: line).unsafelyUnwrapped)
      nt_prefetch(UnsafeRawPointer(bitPattern: line).unsafelyUnwrapped + 64)
      line &+= 128
    } while line < UInt(bitPattern: end)
  }
}
