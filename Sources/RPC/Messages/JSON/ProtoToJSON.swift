// Converts a message's wire format to JSON, as etcd's gateway does: declared names, 64-bit numbers in quotes, bytes as
// base64, and enumerations by name. Fields with default values are omitted.

package enum ProtoToJSON {
  /// Appends the message as an object.
  package static func convert(
    _ message: UnsafeRawBufferPointer, _ shape: MessageDescriptor, into out: inout OutBuffer
  )
    throws(ProtoError)
  {
    out.append("{")
    try append(message, shape, except: 0, isFirst: true, into: &out)
    out.append("}")
  }

  /// Appends all fields other than number `except`, without braces, in the order of their declaration.
  package static func append(
    _ message: UnsafeRawBufferPointer, _ shape: MessageDescriptor, except: Int, isFirst: Bool, into out: inout OutBuffer
  ) throws(ProtoError) {
    let before = out.count
    // Starting again after nested messages would double the time with each level, so their parent is checked first.
    let mayBeOrdered =
      shape.hasMessages
      ? try walk(message, shape) { (tag, reader, _, _) throws(ProtoError) in try reader.skip(tag) } : true
    if mayBeOrdered, try appendOrdered(message, shape, except: except, isFirst: isFirst, into: &out) { return }
    out.truncate(to: before)
    _ = try sorted(message, shape).withBytes { (message) throws(ProtoError) in
      try appendOrdered(message, shape, except: except, isFirst: isFirst, into: &out)
    }
  }

  /// Lets `take` read each known field. Its last argument tells whether that continues a list. Returns false at the
  /// first field that is out of order or repeated.
  @inline(__always) private static func walk(
    _ message: UnsafeRawBufferPointer, _ shape: MessageDescriptor,
    _ take: (ProtoTag, inout ProtoReader, Int, Bool) throws(ProtoError) -> Void
  ) throws(ProtoError) -> Bool {
    var (reader, last) = (ProtoReader(message), -1)
    while let tag = try reader.nextTag() {
      guard let index = shape.index(of: tag.field) else {
        try reader.skip(tag)
        continue
      }
      guard index > last || index == last && shape.fields[index].isRepeated else { return false }
      try take(tag, &reader, index, index == last)
      last = index
    }
    return true
  }

  private static func appendOrdered(
    _ message: UnsafeRawBufferPointer, _ shape: MessageDescriptor, except: Int, isFirst: Bool, into out: inout OutBuffer
  ) throws(ProtoError) -> Bool {
    let start = isFirst ? out.count : -1
    return try walk(message, shape) { (tag, reader, index, continuesList) throws(ProtoError) in
      guard tag.field != except else { return try reader.skip(tag) }
      let field = shape.fields.baseAddress.unsafelyUnwrapped + index
      let isNumber = field.pointee.isNumber
      guard tag.wireType == (isNumber ? .varint : .bytes) else { throw .mismatchedWireType(field: tag.field) }
      let bytes = isNumber ? UnsafeRawBufferPointer(start: nil, count: 0) : try reader.lengthDelimited()
      let number = isNumber ? try reader.varint() : UInt64(truncatingIfNeeded: bytes.count)
      if number == 0, field.pointee.omitsDefault { return }
      if continuesList { out.truncate(to: out.count &- 1) }
      let skipped = out.count == start ? 1 : 0
      var first = out.reserve(96)
      var end = first
      if continuesList {
        field.pointee.separator.put(at: &end)
      } else {
        field.pointee.opening.put(at: &end, skipping: skipped)
      }
      // The usual number needs no second reservation.
      if field.pointee.isWide, Int64(bitPattern: number) >= 0 {
        end.put(decimal: number)
      } else {
        out.advance(end - first)
        try append(number, bytes, as: field.pointee.kind, into: &out)
        first = out.reserve(32)
        end = first
      }
      field.pointee.closing.put(at: &end)
      out.advance(end - first)
    }
  }

  /// Without the quotes that a field's pieces have.
  @inline(__always) private static func append(
    _ number: UInt64, _ bytes: UnsafeRawBufferPointer, as kind: MessageField.Kind, into out: inout OutBuffer
  ) throws(ProtoError) {
    switch kind {
    case .message(let shape): try convert(bytes, shape.pointee, into: &out)
    case .string: out.appendJSONString(bytes)
    case .bytes: Base64.encode(bytes, into: &out)
    case .bool: out.append(number != 0 ? "true" : "false")
    case .int64: out.append(decimal: Int64(bitPattern: number))
    case .uint64: out.append(decimal: number)
    case .uint32: out.append(decimal: UInt32(truncatingIfNeeded: number))
    case .enumeration(let shape):
      let (index, names) = (Int(Int32(truncatingIfNeeded: number)), shape.pointee.names)
      if names.indices.contains(index) { out.appendJSONString(names[index]) } else { out.append(decimal: index) }
    }
  }

  /// The known fields in order. Unless a field is a list, its last value wins, as in any protobuf reader.
  private static func sorted(_ message: UnsafeRawBufferPointer, _ shape: MessageDescriptor) throws(ProtoError)
    -> [UInt8]
  {
    var (reader, fields) = (ProtoReader(message), [[UInt8]](repeating: [], count: shape.fields.count))
    while case let rest = message.suffix(reader.remaining), let tag = try reader.nextTag() {
      try reader.skip(tag)
      guard let index = shape.index(of: tag.field) else { continue }
      if !shape.fields[index].isRepeated { fields[index] = [] }
      fields[index] += UnsafeRawBufferPointer(rebasing: rest.dropLast(reader.remaining))
    }
    return fields.reduce(into: [], +=)
  }

  /// Appends the comma-separated messages of one repeated field. `isFirst` lets a list continue across calls.
  package static func appendElements(
    _ message: UnsafeRawBufferPointer, of field: MessageField, _ isFirst: inout Bool, into out: inout OutBuffer
  ) throws(ProtoError) {
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      guard tag.field == field.number, case .message(let shape) = field.kind else {
        try reader.skip(tag)
        continue
      }
      if !exchange(&isFirst, with: false) { out.append(",") }
      try convert(reader.bytes(tag), shape.pointee, into: &out)
    }
  }
}
