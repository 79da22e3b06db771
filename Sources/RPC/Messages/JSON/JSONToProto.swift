// Converts a JSON value to a message's wire format, by protobuf's JSON mapping: names as declared or in camel case,
// 64-bit numbers with or without quotes, bytes as base64, enumerations by name or number, and null for unset fields.
// Unknown names are skipped, as in etcd's gateway. If a name repeats, the last value wins.

package enum JSONToProto {
  package enum Outcome: Equatable {
    /// A message was appended. Its JSON text ends at this offset.
    case message(end: Int)
    /// The input is only whitespace.
    case nothing
    /// The text ends within a value.
    case incomplete
  }

  /// Converts the first value of `json` and appends the message.
  package static func convert(_ json: UnsafeRawBufferPointer, _ shape: MessageDescriptor, into out: inout OutBuffer)
    throws(JSONError) -> Outcome
  {
    var reader = JSONReader(json)
    guard reader.peek() != nil else { return .nothing }
    do { try message(&reader, shape, into: &out) } catch .truncated { return .incomplete }
    return .message(end: reader.at)
  }

  /// The whole value is validated before any field is converted.
  private static func message(_ reader: inout JSONReader, _ shape: MessageDescriptor, into out: inout OutBuffer)
    throws(JSONError)
  {
    // The last value of each field. If it appears under both of its names, the camel-case one wins.
    var (values, camelCased) = (MessageDescriptor.ByField(repeating: JSONValue()), 0)
    let object = try reader.read { name, value in
      guard let (index, isCamelCase) = name.withContent(shape.field(named:)) else { return }
      if isCamelCase { camelCased |= 1 << index }
      if isCamelCase || camelCased & 1 << index == 0 { values[index] = value }
    }
    guard object.kind == .object || object.kind == .null else { throw .mismatch(object, "map[string]json.RawMessage") }
    for index in shape.fields.indices where values[index].kind != .null {
      let (field, value) = (shape.fields[index], values[index])
      guard field.isRepeated else {
        try append(value, of: reader, as: field, into: &out)
        continue
      }
      guard value.kind == .array else { throw .mismatch(value, "[]json.RawMessage") }
      var list = reader.rewound(to: value)
      _ = try list.read { [reader] (_, element) throws(JSONError) in
        guard element.kind != .null else { throw .mismatch(element, "\(field.name) element") }
        try append(element, of: reader, as: field, into: &out)
      }
    }
  }

  private static func append(
    _ value: JSONValue, of reader: JSONReader, as field: MessageField, into out: inout OutBuffer
  )
    throws(JSONError)
  {
    let number: UInt64
    switch field.kind {
    case .message(let shape):
      var (inner, start) = (reader.rewound(to: value), out.open(field.number))
      try message(&inner, shape.pointee, into: &out)
      return out.close(start)
    case .string:
      guard value.kind == .string else { throw .mismatch(value, "string") }
      let start = out.open(field.number)
      out.append(value.string)
      return out.close(start)
    case .bytes:
      guard value.kind == .string else { throw .mismatch(value, "[]uint8") }
      let start = out.open(field.number)
      try value.appendBase64(to: &out)
      return out.close(start)
    case .bool:
      guard value.kind == .bool else { throw .mismatch(value, "bool") }
      number = value.text.equals("true") ? 1 : 0
    case .int64: number = UInt64(bitPattern: try integer(value, "int64"))
    case .uint64: number = try integer(value, "uint64")
    case .uint32: number = UInt64(try integer(value, "uint32") as UInt32)
    case .enumeration(let shape) where value.kind == .string:
      guard let index = shape.pointee.names.firstIndex(of: value.string) else {
        throw JSONError("unknown value \"\(value.string)\" for enum \(shape.pointee.name)")
      }
      number = UInt64(index)
    case .enumeration: number = UInt64(truncatingIfNeeded: try integer(value, "int32") as Int32)
    }
    guard number != 0 || field.isRepeated || field.isOneof else { return }
    out.appendVarint(UInt64(field.number) << 3)
    out.appendVarint(number)
  }

  private static func integer<T: FixedWidthInteger>(_ value: JSONValue, _ type: String) throws(JSONError) -> T {
    var value = value
    if value.kind == .string {
      var inner = JSONReader(value.text)
      do { value = try inner.readAll() } catch .truncated { throw JSONError("unexpected end of JSON input") }
      if value.kind == .null { return 0 }
    }
    guard value.kind == .number else { throw .mismatch(value, type) }
    guard let number = T(value.string) else { throw .mismatch(value, type, detail: " " + value.string) }
    return number
  }
}

extension OutBuffer {
  package mutating func appendVarint(_ value: UInt64) {
    let size = ProtoWriter.size(varint: value)
    var writer = ProtoWriter(reserve(size))
    writer.varint(value)
    advance(size)
  }

  /// Begins a length-delimited field whose length is known when it ends; `close` takes what this returns.
  fileprivate mutating func open(_ number: Int) -> Int {
    appendVarint(UInt64(number) << 3 | 2)
    append(byte: 0)
    return count
  }

  /// Writes the length of the bytes appended since `open`. They are moved if the length needs more than one byte.
  fileprivate mutating func close(_ begun: Int) {
    let size = count - begun
    let more = ProtoWriter.size(varint: UInt64(size)) - 1
    if more > 0 {
      _ = reserve(more)
      advance(more)
      if let start { (start + begun + more).copyMemory(from: start + begun, byteCount: size) }
    }
    guard let start else { return }
    var writer = ProtoWriter(start + begun - 1)
    writer.varint(UInt64(size))
  }
}
