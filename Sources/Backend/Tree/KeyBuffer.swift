// A key that is built or kept apart from the pages.

/// The bytes of one key. Up to 128 of them need no allocation.
@usableFromInline package struct KeyBuffer: ~Copyable {
  @usableFromInline var inline: SIMD16<UInt64>
  @usableFromInline var heap: UnsafeMutableRawPointer?
  @usableFromInline var capacity: Int
  @usableFromInline package internal(set) var count: Int

  @inlinable @inline(__always) package init() { (inline, heap, capacity, count) = (.zero, nil, 128, 0) }

  deinit { heap?.deallocate() }

  @inlinable @inline(__always)
  package mutating func withBytes<R, E>(_ body: (UnsafeMutableRawBufferPointer) throws(E) -> R) throws(E) -> R {
    let (heap, count) = (heap, count)
    return try withUnsafeMutablePointer(to: &inline) { (inline) throws(E) in
      try body(UnsafeMutableRawBufferPointer(start: heap ?? UnsafeMutableRawPointer(inline), count: count))
    }
  }

  @inlinable @inline(__always) package mutating func append(_ bytes: UnsafeRawBufferPointer) {
    guard let source = bytes.baseAddress else { return }
    let start = count
    extend(by: bytes.count)
    withBytes { ($0.baseAddress.unsafelyUnwrapped + start).copyMemory(from: source, byteCount: bytes.count) }
  }

  /// The new bytes are undefined.
  @inlinable @inline(__always) package mutating func extend(by bytes: Int) {
    if _slowPath(count + bytes > capacity) { grow(to: count + bytes + capacity) }
    count += bytes
  }

  @usableFromInline @inline(never) mutating func grow(to bytes: Int) {
    let larger = UnsafeMutableRawBufferPointer.allocate(byteCount: bytes, alignment: 8)
    withBytes { larger.copyMemory(from: UnsafeRawBufferPointer($0)) }
    heap?.deallocate()
    (heap, capacity) = (larger.baseAddress, bytes)
  }

  /// Changes a prefix into the smallest key above all keys that begin with it. If there is no such key, because the
  /// prefix is empty or has only bytes 0xFF, this leaves the buffer empty and returns false.
  @discardableResult package mutating func moveBeyondPrefix() -> Bool {
    count = withBytes { bytes in
      guard let last = bytes.lastIndex(where: { $0 != 0xFF }) else { return 0 }
      bytes[last] += 1
      return last + 1
    }
    return count > 0
  }
}
