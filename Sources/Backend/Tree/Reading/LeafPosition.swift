// A cursor's position in its leaf, and the part of a step that needs nothing else. That part neither throws nor calls,
// and other modules inline it. Whatever it declines, `Cursor` does with all checks.

@usableFromInline package typealias RawEntry = (key: UnsafeRawBufferPointer, value: UnsafeRawBufferPointer)

/// An entry whose key is in the cursor's buffer. Buffer pointers would cost a step a tenth more instructions.
@usableFromInline package typealias PlainEntry = (
  key: UnsafeRawPointer, keyLength: Int, value: UnsafeRawPointer, valueLength: Int
)

/// Trivial. The cursor manages `key`.
@usableFromInline struct LeafPosition {
  @usableFromInline var page: UnsafeRawPointer
  @usableFromInline var slots: UnsafePointer<UInt16>
  @usableFromInline var end: UnsafeRawPointer
  @usableFromInline var index = 0
  /// The leaf's count during a scan. It is 0 before the first step, because many seeks are followed by none and need
  /// no prefetching.
  @usableFromInline var scanEnd = 0
  @usableFromInline var ahead: LeafAhead

  /// The buffer in which keys are assembled, with `copyWidth` bytes after the longest key. Allocated at first use.
  @usableFromInline var key: UnsafeMutableRawPointer?
  /// Where the prefix ends in `key`, and its length.
  @usableFromInline var keyRest: UnsafeMutableRawPointer?
  @usableFromInline var prefixLength = 0
  /// The most bytes after the prefix that a key has unless it is a long key. Negative until `key` has the prefix.
  @usableFromInline var restMax = -1

  @inlinable static var copyWidth: Int { 32 }

  /// `leaf` is well formed and has `count` entries, or is never read.
  @inline(__always) init(_ leaf: UnsafeRawPointer, count: Int, pageSize: Int, key: UnsafeMutableRawPointer?) {
    (page, end, ahead, self.key) = (leaf, leaf + pageSize, LeafAhead(leaf), key)
    slots = (leaf + LeafPage.slotOffset(0, count: count)).assumingMemoryBound(to: UInt16.self)
  }

  /// Moves to the neighbouring entry if a scan can reach it in this leaf. `direction` is 1 or -1.
  @inlinable @inline(__always) mutating func step(_ direction: Int) -> Bool {
    guard _fastPath(UInt(bitPattern: index &+ direction) < UInt(bitPattern: scanEnd)) else { return false }
    index &+= direction
    ahead.step(index)
    return true
  }

  /// Assembles the key. Nil for a long key, an overflow value, a corrupt record, and a key so close to the
  /// page's end that a wide copy would cross it.
  ///
  /// As a mutating method it loads each field where it is needed, instead of holding them all in registers.
  @inlinable @inline(__always) mutating func plainEntry() -> PlainEntry? {
    let start = page + 4 + Int(slots[index])
    guard _fastPath(start + Self.copyWidth <= end) else { return nil }
    let rest = Int((start - 4).loadUnaligned(as: UInt16.self))
    // `overflowFlag` extends into a length that no page has.
    let (value, length) = (start + rest, Int(UInt32(truncatingIfNeeded: (start - 2).loadUnaligned(as: Int16.self))))
    guard _fastPath(rest <= restMax), _fastPath(value + length <= end) else { return nil }
    // `restMax` is not negative, so the buffer exists.
    let out = keyRest.unsafelyUnwrapped
    out.copyMemory(from: start, byteCount: Self.copyWidth)
    // From the key's end, so that nothing beyond it is read.
    var at = rest
    while _slowPath(at > Self.copyWidth) {
      at &-= Self.copyWidth
      (out + at).copyMemory(from: start + at, byteCount: Self.copyWidth)
    }
    return (UnsafeRawPointer(key.unsafelyUnwrapped), prefixLength &+ rest, value, length)
  }
}
