// Views of bytes, and searches in them.

import Glibc

extension [UInt8] {
  package init(words: [UInt64]) { self = words.map(\.littleEndian).withUnsafeBytes { Array($0) } }

  /// The little-endian words in these bytes.
  package var words: [UInt64] {
    withBytes { bytes in
      (0..<count / 8).map { bytes.loadUnaligned(fromByteOffset: 8 * $0, as: UInt64.self).littleEndian }
    }
  }

  /// `withUnsafeBytes` with a typed error. The standard library's version throws `any Error`.
  @inlinable package func withBytes<R, E>(_ body: (UnsafeRawBufferPointer) throws(E) -> R) throws(E) -> R {
    try withUnsafeBufferPointer { (bytes) throws(E) in try body(UnsafeRawBufferPointer(bytes)) }
  }

  @inlinable package mutating func withMutableBytes<R, E>(_ body: (UnsafeMutableRawBufferPointer) throws(E) -> R)
    throws(E) -> R
  {
    try withUnsafeMutableBufferPointer { (bytes) throws(E) in try body(UnsafeMutableRawBufferPointer(bytes)) }
  }
}

extension UnsafeRawBufferPointer {
  @inlinable package init(_ text: StaticString) { self.init(start: text.utf8Start, count: text.utf8CodeUnitCount) }

  /// Without the first `count` bytes, which must exist.
  @inlinable @inline(__always)
  package func after(_ count: Int) -> UnsafeRawBufferPointer { .init(rebasing: self[count...]) }

  @inlinable @inline(__always)
  package func hasPrefix(_ other: UnsafeRawBufferPointer) -> Bool {
    guard let start = baseAddress, let wanted = other.baseAddress else { return other.isEmpty }
    return count >= other.count && memcmp(start, wanted, other.count) == 0
  }

  @inlinable @inline(__always)
  package func hasPrefix(_ text: StaticString) -> Bool { hasPrefix(UnsafeRawBufferPointer(text)) }

  @inlinable @inline(__always)
  package func equals(_ text: StaticString) -> Bool { count == text.utf8CodeUnitCount && hasPrefix(text) }

  /// `firstIndex(of:)` at the speed of `memchr`.
  @inlinable @inline(__always)
  package func find(_ character: Unicode.Scalar, from: Int = 0) -> Int? {
    guard let start = baseAddress else { return nil }
    return memchr(start + from, Int32(UInt8(ascii: character)), count - from).map { UnsafeRawPointer($0) - start }
  }

  /// The offset of the first byte that is not UTF-8, if there is one.
  package var invalidUTF8: Int? {
    let text = assumingMemoryBound(to: UInt8.self)
    do { _ = try UTF8Span(validating: text.span) } catch { return error.byteOffsets.lowerBound }
    return nil
  }
}

/// A copy that is never freed, for a table that threads share without counting references.
package func lasting<Element>(_ elements: [Element]) -> UnsafeBufferPointer<Element> {
  let memory = UnsafeMutableBufferPointer<Element>.allocate(capacity: elements.count)
  _ = memory.initialize(fromContentsOf: elements)
  return UnsafeBufferPointer(memory)
}
