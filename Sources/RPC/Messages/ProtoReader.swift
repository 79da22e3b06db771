// Reads protobuf's wire format directly from received bytes.
//
// Every load is checked against `end`, and every length against the remaining bytes. No input can therefore cause an
// out-of-bounds read or a trap. Bytes fields are returned in place, without a copy or an allocation.

/// An error in a message's encoding.
@usableFromInline
package enum ProtoError: Error, Equatable, Sendable, CustomStringConvertible {
  /// The message ends inside a field.
  case truncated
  /// A varint does not fit 64 bits.
  case overlongVarint
  /// A tag with field number 0 or beyond 2^29 - 1.
  case invalidFieldNumber
  /// A wire type that protobuf does not define, or an end of group without its start.
  case invalidWireType
  /// A known field has the wrong wire type.
  case mismatchedWireType(field: Int)
  /// Groups or messages are nested deeper than in any legitimate message.
  case nestedTooDeeply
  /// A list has more elements than its reader accepts.
  case tooManyParts
  /// A text field holds bytes that are not UTF-8.
  case invalidText(field: Int)

  /// A short description of the error.
  public var description: String {
    switch self {
    case .truncated: "message ends inside a field"
    case .overlongVarint: "varint is longer than 64 bits"
    case .invalidFieldNumber: "field number out of range"
    case .invalidWireType: "undefined wire type"
    case .mismatchedWireType(let field): "field \(field) has the wrong wire type"
    case .nestedTooDeeply: "groups are nested too deeply"
    case .tooManyParts: "too many parts"
    case .invalidText(let field): "field \(field) is not UTF-8"
    }
  }
}

/// How a field's bytes are laid out.
@usableFromInline
package enum ProtoWireType: UInt8 {
  case varint = 0
  case fixed64 = 1
  case bytes = 2
  case groupStart = 3
  case groupEnd = 4
  case fixed32 = 5
}

/// A field's number (1…2^29 - 1) and wire type.
@usableFromInline
package struct ProtoTag {
  @usableFromInline package let field: Int
  @usableFromInline package let wireType: ProtoWireType

  @inlinable @inline(__always)
  init(field: Int, wireType: ProtoWireType) {
    self.field = field
    self.wireType = wireType
  }
}

/// A cursor over one message. A trivial struct: it borrows the bytes, which must outlive it.
/// Invariant: `cursor` ≤ `end`, and [cursor, end) is readable.
@usableFromInline
package struct ProtoReader {
  @usableFromInline var cursor: UnsafeRawPointer
  @usableFromInline let end: UnsafeRawPointer

  @inlinable @inline(__always)
  package init(_ message: UnsafeRawBufferPointer) {
    if let start = message.baseAddress {
      cursor = start
      end = start + message.count
    } else {
      // For an empty message, any equal pair of pointers works. They are never dereferenced.
      cursor = UnsafeRawPointer(bitPattern: 1).unsafelyUnwrapped
      end = cursor
    }
  }

  /// Bytes not read yet.
  @inlinable @inline(__always)
  package var remaining: Int { end - cursor }

  /// The next field's tag, or nil at the end of the message.
  @inlinable @inline(__always)
  package mutating func nextTag() throws(ProtoError) -> ProtoTag? {
    if cursor == end { return nil }
    let raw = try varint()
    guard raw >> 3 != 0, raw >> 32 == 0 else { throw .invalidFieldNumber }
    guard let wireType = ProtoWireType(rawValue: UInt8(truncatingIfNeeded: raw & 7)) else { throw .invalidWireType }
    return ProtoTag(field: Int(truncatingIfNeeded: raw >> 3), wireType: wireType)
  }

  /// A base-128 number of at most 64 bits.
  @inlinable @inline(__always)
  package mutating func varint() throws(ProtoError) -> UInt64 {
    if _fastPath(cursor < end) {
      let first = cursor.load(as: UInt8.self)
      if _fastPath(first < 0x80) {
        cursor += 1
        return UInt64(first)
      }
    }
    return try longVarint()
  }

  @usableFromInline @inline(never)
  mutating func longVarint() throws(ProtoError) -> UInt64 {
    var value: UInt64 = 0
    var shift: UInt64 = 0
    var at = cursor
    while true {
      guard at < end else { throw .truncated }
      let byte = at.load(as: UInt8.self)
      at += 1
      // The tenth byte holds the 64th bit and nothing else.
      if shift == 63 && byte > 1 { throw .overlongVarint }
      value |= UInt64(byte & 0x7F) &<< shift
      if byte < 0x80 { break }
      shift &+= 7
    }
    cursor = at
    return value
  }

  /// A length-delimited field's bytes, in place.
  @inlinable @inline(__always)
  package mutating func lengthDelimited() throws(ProtoError) -> UnsafeRawBufferPointer {
    let length = try varint()
    guard length <= UInt64(UInt(bitPattern: end - cursor)) else { throw .truncated }
    let size = Int(truncatingIfNeeded: length)
    let field = UnsafeRawBufferPointer(start: cursor, count: size)
    cursor += size
    return field
  }

  // MARK: Typed fields, which also check the wire type

  @inlinable @inline(__always)
  package mutating func bytes(_ tag: ProtoTag) throws(ProtoError) -> UnsafeRawBufferPointer {
    guard tag.wireType == .bytes else { throw .mismatchedWireType(field: tag.field) }
    return try lengthDelimited()
  }

  @inlinable @inline(__always)
  package mutating func uint64(_ tag: ProtoTag) throws(ProtoError) -> UInt64 {
    guard tag.wireType == .varint else { throw .mismatchedWireType(field: tag.field) }
    return try varint()
  }

  /// int64, as protobuf writes it: two's complement in 64 bits.
  @inlinable @inline(__always)
  package mutating func int64(_ tag: ProtoTag) throws(ProtoError) -> Int64 {
    Int64(bitPattern: try uint64(tag))
  }

  /// Discards the high bits, as every protobuf implementation does.
  @inlinable @inline(__always)
  package mutating func uint32(_ tag: ProtoTag) throws(ProtoError) -> UInt32 {
    UInt32(truncatingIfNeeded: try uint64(tag))
  }

  /// An enumeration's number, truncated to int32. The caller validates unknown numbers.
  @inlinable @inline(__always)
  package mutating func enumeration(_ tag: ProtoTag) throws(ProtoError) -> Int32 {
    Int32(truncatingIfNeeded: try uint64(tag))
  }

  @inlinable @inline(__always)
  package mutating func bool(_ tag: ProtoTag) throws(ProtoError) -> Bool {
    try uint64(tag) != 0
  }

  /// A text field, checked to be UTF-8.
  package mutating func string(_ tag: ProtoTag) throws(ProtoError) -> String {
    let field = try bytes(tag)
    guard let text = String(validating: field, as: UTF8.self) else { throw .invalidText(field: tag.field) }
    return text
  }

  /// Skips an unknown field.
  package mutating func skip(_ tag: ProtoTag) throws(ProtoError) {
    switch tag.wireType {
    case .varint: _ = try varint()
    case .bytes: _ = try lengthDelimited()
    case .fixed64: try skipBytes(8)
    case .fixed32: try skipBytes(4)
    case .groupStart: try skipGroup(tag.field)
    case .groupEnd: throw .invalidWireType
    }
  }

  private mutating func skipBytes(_ size: Int) throws(ProtoError) {
    guard remaining >= size else { throw .truncated }
    cursor += size
  }

  /// Skips a group. Each end tag must match its start tag. The depth is bounded, and input causes no recursion.
  private mutating func skipGroup(_ field: Int) throws(ProtoError) {
    var open = [field]
    while let innermost = open.last {
      guard let tag = try nextTag() else { throw .truncated }
      switch tag.wireType {
      case .groupStart:
        guard open.count < 64 else { throw .nestedTooDeeply }
        open.append(tag.field)
      case .groupEnd:
        guard tag.field == innermost else { throw .invalidWireType }
        open.removeLast()
      default: try skip(tag)
      }
    }
  }
}
