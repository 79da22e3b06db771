// Decodes a record of the tree `current`. docs/internals/format-mvcc.md has the layout, which formats 1 and 2 share.

/// `value` points into the record.
package struct StoredRecord {
  package let createRevision: Int64
  package let modRevision: Int64
  package let version: Int64
  package let value: UnsafeRawBufferPointer
  package let lease: Int64

  /// Nil if the record is malformed.
  @inline(__always) package init?(_ bytes: UnsafeRawBufferPointer) {
    var fields = Fields(bytes: bytes)
    guard fields.skipVersionHeader(), let createRevision = fields.integer(tag: 0x10),
      let modRevision = fields.integer(tag: 0x18), let version = fields.integer(tag: 0x20),
      let value = fields.optionalBytes(tag: 0x2a), let lease = fields.isAtEnd ? 0 : fields.integer(tag: 0x30),
      fields.isAtEnd
    else { return nil }
    (self.createRevision, self.modRevision, self.version) = (createRevision, modRevision, version)
    (self.value, self.lease) = (value, lease)
  }
}

private struct Fields {
  let bytes: UnsafeRawBufferPointer
  var position = 0

  @inline(__always) var isAtEnd: Bool { position == bytes.count }

  /// The header has one byte, or 9 bytes and up to 17 links of 12 bytes.
  @inline(__always) mutating func skipVersionHeader() -> Bool {
    if take(0) { return true }
    guard bytes.count > 0, bytes[0] >= 0x80, bytes[0] <= 0x80 + 17 else { return false }
    position = 9 &+ 12 &* Int(bytes[0] & 0x7f)
    return position <= bytes.count
  }

  @inline(__always) mutating func integer(tag: UInt8) -> Int64? {
    take(tag) ? varint().map { Int64(bitPattern: $0) } : nil
  }

  /// An omitted field is empty.
  @inline(__always) mutating func optionalBytes(tag: UInt8) -> UnsafeRawBufferPointer? {
    guard take(tag) else { return UnsafeRawBufferPointer(start: bytes.baseAddress, count: 0) }
    guard let length = varint(), length <= UInt64(bytes.count &- position) else { return nil }
    defer { position &+= Int(length) }
    return UnsafeRawBufferPointer(start: bytes.baseAddress.map { $0 + position }, count: Int(length))
  }

  @inline(__always) private mutating func take(_ tag: UInt8) -> Bool {
    guard position < bytes.count, bytes[position] == tag else { return false }
    position &+= 1
    return true
  }

  /// Nil if the varint is truncated or exceeds 64 bits.
  @inline(__always) private mutating func varint() -> UInt64? {
    var (value, shift): (UInt64, UInt64) = (0, 0)
    while position < bytes.count {
      let byte = bytes[position]
      position &+= 1
      if shift == 63, byte > 1 { return nil }
      value |= UInt64(byte & 0x7f) &<< shift
      if byte < 0x80 { return value }
      shift &+= 7
    }
    return nil
  }
}
