// Recognizes requests for the current values of single keys by their bytes, without decoding, so that several can be
// looked up together. Any encoding that clients do not usually produce goes to the general decoders, which give the
// same responses.

/// A RangeRequest with a key shorter than 16 KiB, optionally followed by a small limit and `serializable`.
package struct PlainGet {
  package let key: UnsafeRawBufferPointer
  package let isSerializable: Bool

  @inlinable @inline(__always)
  package init?(_ body: UnsafeRawBufferPointer) {
    var rest = body
    guard let key = rest.takeShortField(1), !key.isEmpty else { return nil }
    // A limit does not affect the result for a single key.
    let at = rest.count >= 2 && rest[0] == 3 << 3 && rest[1] < 0x80 ? 2 : 0
    isSerializable = rest.count == at &+ 2 && rest[at] == 7 << 3 && rest[at &+ 1] == 1
    guard isSerializable || rest.count == at else { return nil }
    self.key = key
  }
}

/// A TxnRequest with no comparisons and only plain gets. This is etcd's way to read several keys at one revision.
package struct MultiGet {
  private var rest: UnsafeRawBufferPointer
  package private(set) var isSerializable = true
  package private(set) var count = 0

  package init?(_ body: UnsafeRawBufferPointer, countMax: Int) {
    rest = body
    repeat {
      count += 1
      guard count <= countMax, let get = next() else { return nil }
      if !get.isSerializable { isSerializable = false }
    } while !rest.isEmpty
    rest = body
  }

  package mutating func next() -> PlainGet? {
    guard var operation = rest.takeShortField(2), let range = operation.takeShortField(1), operation.isEmpty else {
      return nil
    }
    return PlainGet(range)
  }
}

extension UnsafeRawBufferPointer {
  /// Removes and returns the leading length-delimited field, if it has this number and a length of one or two bytes.
  @inlinable @inline(__always)
  package mutating func takeShortField(_ number: UInt8) -> UnsafeRawBufferPointer? {
    guard count > 2, let bytes = baseAddress, self[0] == number &<< 3 | 2 else { return nil }
    var (start, length) = (2, Int(self[1]))
    if length >= 0x80 {
      guard self[2] < 0x80 else { return nil }
      (start, length) = (3, length & 0x7F | Int(self[2]) &<< 7)
    }
    guard start &+ length <= count else { return nil }
    self = UnsafeRawBufferPointer(start: bytes + start + length, count: count &- start &- length)
    return UnsafeRawBufferPointer(start: bytes + start, count: length)
  }
}
