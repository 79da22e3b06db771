// One stored version of a key: a record of `current`, an entry of `graveyard`, or either inside a log row.
//
//   record            header · KeyValue fields 2…6 in protobuf: create_revision, mod_revision, version, value, lease
//   graveyard entry   header · main revision of the deletion, u64 little-endian
//
// The fields are stored in etcd's wire encoding, so a response copies them. They are parsed only to read a single
// field.

/// A parsed version. Its pointers refer to the page.
struct Version {
  var head: VersionHeader
  var revision: Revision
  /// Fields 2…6 of a record; empty for a tombstone.
  var fields: UnsafeRawBufferPointer
  var isTombstone: Bool

  init(record bytes: UnsafeRawBufferPointer) throws(MVCCError) {
    head = try VersionHeader(bytes)
    fields = UnsafeRawBufferPointer(rebasing: bytes[head.size...])
    revision = Revision(main: try RecordFields.modRevision(fields), sub: head.sub)
    isTombstone = false
  }

  init(tombstone bytes: UnsafeRawBufferPointer) throws(MVCCError) {
    head = try VersionHeader(bytes)
    guard bytes.count == head.size + 8 else { throw .corrupt("invalid graveyard entry of \(bytes.count) bytes") }
    let main = UInt64(littleEndian: bytes.loadUnaligned(fromByteOffset: head.size, as: UInt64.self))
    revision = Revision(main: main, sub: head.sub)
    fields = UnsafeRawBufferPointer(start: nil, count: 0)
    isTombstone = true
  }
}

/// KeyValue's fields 2…6, parsed out of a record. `value` points into the page.
package struct RecordFields {
  package var createRevision: UInt64
  package var modRevision: UInt64
  package var version: UInt64
  package var value: UnsafeRawBufferPointer
  package var lease: UInt64

  enum Tag {
    static let createRevision: UInt8 = 2 << 3
    static let modRevision: UInt8 = 3 << 3
    static let version: UInt8 = 4 << 3
    static let value: UInt8 = 5 << 3 | 2
    static let lease: UInt8 = 6 << 3
  }

  package init(
    createRevision: UInt64, modRevision: UInt64, version: UInt64, value: UnsafeRawBufferPointer, lease: UInt64
  ) {
    self.createRevision = createRevision
    self.modRevision = modRevision
    self.version = version
    self.value = value
    self.lease = lease
  }

  init(_ fields: UnsafeRawBufferPointer) throws(MVCCError) {
    var at = 0
    createRevision = try RecordFields.integer(fields, &at, Tag.createRevision)
    modRevision = try RecordFields.integer(fields, &at, Tag.modRevision)
    version = try RecordFields.integer(fields, &at, Tag.version)
    value = UnsafeRawBufferPointer(start: nil, count: 0)
    lease = 0
    if at < fields.count, fields[at] == Tag.value {
      at += 1
      guard let length = readVarint(fields, &at), length <= UInt64(fields.count - at) else {
        throw .corrupt("malformed value in a record")
      }
      value = UnsafeRawBufferPointer(rebasing: fields[at..<(at + Int(length))])
      at += Int(length)
    }
    if at < fields.count { lease = try RecordFields.integer(fields, &at, Tag.lease) }
    guard at == fields.count else { throw .corrupt("trailing bytes after a record") }
  }

  /// Skips the create revision, and parses only the mod revision.
  @inline(__always)
  static func modRevision(_ fields: UnsafeRawBufferPointer) throws(MVCCError) -> UInt64 {
    guard fields.first == Tag.createRevision else { throw .corrupt("field 2 of a record is missing") }
    var at = 1
    while at < fields.count, fields[at] >= 0x80 { at &+= 1 }
    at &+= 1
    return try integer(fields, &at, Tag.modRevision)
  }

  /// Whether the key of these fields was created before `modRevision`.
  static func isUpdate(_ fields: UnsafeRawBufferPointer, at modRevision: UInt64) -> Bool {
    var at = 1
    return readVarint(fields, &at) != modRevision
  }

  @inline(__always)
  private static func integer(
    _ fields: UnsafeRawBufferPointer, _ at: inout Int, _ tag: UInt8
  ) throws(MVCCError) -> UInt64 {
    guard at < fields.count, fields[at] == tag else { throw .corrupt("field \(tag >> 3) of a record is missing") }
    at &+= 1
    guard let value = readVarint(fields, &at) else { throw .corrupt("field \(tag >> 3) of a record is truncated") }
    return value
  }

  /// Bytes that `write` produces, without the value (`keysOnly`) or with it.
  @inline(__always)
  func encodedSize(keysOnly: Bool) -> Int {
    var size = 3 + varintSize(createRevision) + varintSize(modRevision) + varintSize(version)
    if !keysOnly, value.count > 0 { size += 1 + varintSize(UInt64(value.count)) + value.count }
    if lease != 0 { size += 1 + varintSize(lease) }
    return size
  }

  /// Canonical proto3: an empty value and a zero lease are left out.
  func write(_ p: UnsafeMutableRawPointer, keysOnly: Bool) -> UnsafeMutableRawPointer {
    var at = writeVarint(createRevision, writeByte(Tag.createRevision, p))
    at = writeVarint(modRevision, writeByte(Tag.modRevision, at))
    at = writeVarint(version, writeByte(Tag.version, at))
    if !keysOnly, let start = value.baseAddress, value.count > 0 {
      at = writeVarint(UInt64(value.count), writeByte(Tag.value, at))
      at.copyMemory(from: start, byteCount: value.count)
      at += value.count
    }
    if lease != 0 { at = writeVarint(lease, writeByte(Tag.lease, at)) }
    return at
  }
}
