// A key's head: its first 8 bytes after the page's prefix, as a big-endian integer, zero-padded. Comparing two heads
// as integers compares 8 bytes of the keys; equal heads do not imply equal lengths, so ties compare the rest.

import CDescent
import Glibc

@inline(__always) func keyHead(_ key: UnsafeRawPointer, _ offset: Int, _ length: Int) -> UInt64 {
  if offset &+ 8 <= length { return key.u64(offset).bigEndian }
  return shortHead(key, offset, length)
}

@inline(__always) private func shortHead(_ key: UnsafeRawPointer, _ offset: Int, _ length: Int) -> UInt64 {
  let rest = length &- offset
  if rest <= 0 { return 0 }
  // The last 8 bytes of a long enough key, shifted so that the bytes before `offset` fall out.
  if length >= 8 { return key.u64(length &- 8).bigEndian &<< UInt64(truncatingIfNeeded: (8 &- rest) &* 8) }
  return littleEndianWord(key + offset, rest).bigEndian
}

/// From 1 to 8 bytes, zero-padded.
@inline(__always) func littleEndianWord(_ bytes: UnsafeRawPointer, _ count: Int) -> UInt64 {
  if count >= 4 { return UInt64(bytes.u32(0)) | UInt64(bytes.u32(count &- 4)) &<< (8 &* (count &- 4)) }
  let (middle, last) = (count &>> 1, count &- 1)
  return UInt64(bytes.byte(0)) | UInt64(bytes.byte(middle)) &<< (8 &* middle) | UInt64(bytes.byte(last)) &<< (8 &* last)
}

/// How many of `count` bytes from `offset` on a key has in common with those at `stored`. It reads whole vectors or words
/// that end with the last of them, so 16 bytes of the page must precede `stored`.
@inline(__always)
func commonLength(_ key: UnsafeRawPointer, from offset: Int, stored: UnsafeRawPointer, count: Int) -> Int {
  let (own, last) = (key + offset, count &- 16)
  guard offset &+ last >= 0 else {
    @inline(__always) func common(from at: Int) -> Int {
      let both = keyHead(key, offset &+ at, offset &+ count) ^ keyHead(stored - 8, 8 &+ at, 8 &+ count)
      return at &+ both.leadingZeroBitCount &>> 3
    }
    let first = common(from: 0)
    return min(count > 8 && first == 8 ? common(from: 8) : first, count)
  }
  var at = 0
  while at < last {
    let differing = nt_differing_16(own + at, stored + at)
    if differing != 0 { return at &+ differing.trailingZeroBitCount }
    at &+= 16
  }
  let differing = (Int(nt_differing_16(own + last, stored + last)) | 1 << 16) &>> (at &- last)
  return at &+ differing.trailingZeroBitCount
}

/// Compares what follows the prefix of two keys whose heads are equal. Negative: `a` is smaller.
///
/// When either rest has at most 8 bytes, the heads hold all of it, zero-padded; equal heads then make the shorter one
/// a prefix of the longer (the longer one's extra head bytes are zeros too), so the lengths decide.
@inline(__always) func compareTails(
  _ a: UnsafeRawPointer, _ aRest: Int, _ b: UnsafeRawPointer, _ bRest: Int
) -> Int {
  if aRest <= 8 || bRest <= 8 { return aRest &- bRest }
  let order = memcmp(a, b, (aRest < bRest ? aRest : bRest) &- 8)
  return order != 0 ? Int(order) : aRest &- bRest
}

@inline(__always) func equalBytes(_ a: UnsafeRawPointer, _ b: UnsafeRawPointer, _ count: Int) -> Bool {
  if count >= 8 {
    var i = 0
    while i &+ 8 <= count {
      if a.u64(i) != b.u64(i) { return false }
      i &+= 8
    }
    return a.u64(count &- 8) == b.u64(count &- 8)
  }
  if count >= 4 { return a.u32(0) == b.u32(0) && a.u32(count &- 4) == b.u32(count &- 4) }
  if count >= 2 { return a.u16(0) == b.u16(0) && a.u16(count &- 2) == b.u16(count &- 2) }
  return count == 0 || a.byte(0) == b.byte(0)
}

/// Copies a few bytes without a call: whole words, the last of which may overlap the one before.
@inline(__always) func copyShort(_ from: UnsafeRawPointer, to: UnsafeMutableRawPointer, _ count: Int) {
  if count > 64 { return to.copyMemory(from: from, byteCount: count) }
  if count >= 16 {
    // The two in the middle cover nothing new below 33 bytes.
    let (second, third) = (min(16, count &- 16), max(0, count &- 32))
    to.copyMemory(from: from, byteCount: 16)
    (to + second).copyMemory(from: from + second, byteCount: 16)
    (to + third).copyMemory(from: from + third, byteCount: 16)
    return (to + count - 16).copyMemory(from: from + count - 16, byteCount: 16)
  }
  if count >= 8 {
    to.setU64(0, from.u64(0))
    return to.setU64(count &- 8, from.u64(count &- 8))
  }
  if count >= 4 {
    to.setU32(0, from.u32(0))
    return to.setU32(count &- 4, from.u32(count &- 4))
  }
  var i = 0
  while i < count {
    to.storeBytes(of: from.byte(i), toByteOffset: i, as: UInt8.self)
    i &+= 1
  }
}

/// Length of the longest common prefix.
func commonPrefix(_ a: UnsafeRawBufferPointer, _ b: UnsafeRawBufferPointer) -> Int {
  let limit = min(a.count, b.count)
  guard limit > 0, let p = a.baseAddress, let q = b.baseAddress else { return 0 }
  var i = 0
  while i &+ 8 <= limit {
    let difference = p.u64(i) ^ q.u64(i)
    if difference != 0 { return i &+ difference.trailingZeroBitCount >> 3 }
    i &+= 8
  }
  while i < limit, p.byte(i) == q.byte(i) { i &+= 1 }
  return i
}

/// The order of all keys: unsigned lexicographic, with a prefix before its extensions.
package func compareKeys(_ a: UnsafeRawBufferPointer, _ b: UnsafeRawBufferPointer) -> Int {
  let limit = min(a.count, b.count)
  if limit > 0, let p = a.baseAddress, let q = b.baseAddress {
    let order = memcmp(p, q, limit)
    if order != 0 { return Int(order) }
  }
  return a.count - b.count
}

/// Returns 0 if `key` begins with `prefix`. Otherwise the result is negative if it sorts before such keys, and positive
/// if after.
func compareToPrefix(_ key: UnsafeRawBufferPointer, _ prefix: UnsafeRawBufferPointer) -> Int {
  let shared = commonPrefix(key, prefix)
  if shared == prefix.count { return 0 }
  if shared == key.count { return -1 }
  return key[shared] < prefix[shared] ? -1 : 1
}
