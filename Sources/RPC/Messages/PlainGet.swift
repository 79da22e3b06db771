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

/// A TxnRequest whose operations are all plain gets. This is etcd's way to read several keys at one revision.
package struct MultiGet {
  package struct Branch {
    private var rest: UnsafeRawBufferPointer
    private let field: UInt8
    package private(set) var count = 0
    fileprivate private(set) var isSerializable = true

    /// Takes the branch from the start of `body`, as far as it consists of plain gets.
    @inline(__always)
    fileprivate init(field: UInt8, from body: inout UnsafeRawBufferPointer, countMax: Int) {
      (rest, self.field) = (body, field)
      let all = body
      while count < countMax, let get = next() {
        (body, count) = (rest, count &+ 1)
        if !get.isSerializable { isSerializable = false }
      }
      rest = all
    }

    @inline(__always) package mutating func next() -> PlainGet? {
      guard var operation = rest.takeShortField(field), let range = operation.takeShortField(1), operation.isEmpty
      else {
        return nil
      }
      return PlainGet(range)
    }
  }

  /// The fields of the comparisons, which are not validated.
  package let comparisons: UnsafeRawBufferPointer
  package let success: Branch
  package let failure: Branch

  package var isSerializable: Bool { success.isSerializable && failure.isSerializable }

  /// `countMax` limits each of the three lists.
  package init?(_ body: UnsafeRawBufferPointer, countMax: Int) {
    var (rest, compared) = (body, 0)
    while compared < countMax, rest.takeShortField(1) != nil { compared &+= 1 }
    comparisons = UnsafeRawBufferPointer(start: body.baseAddress, count: body.count &- rest.count)
    success = Branch(field: 2, from: &rest, countMax: countMax)
    failure = Branch(field: 3, from: &rest, countMax: countMax)
    guard rest.isEmpty, success.count &+ failure.count > 0 else { return nil }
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
