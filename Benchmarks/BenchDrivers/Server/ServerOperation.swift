// One request to a server: its Protobuf message, and the check of its response.
import NeedletailTransport

package enum ServerTest: String, CaseIterable {
  case get, put, range, count, multiget
  /// Deletes a record, for the cleanup of a target.
  case remove

  package static let allCases: [ServerTest] = [.get, .put, .range, .count, .multiget]

  /// What matrices and flags need to know about a test. `limit` is the default number of keys, if the test takes one.
  package var row: (rpc: RPC, needsOrderedKeys: Bool, limit: Int?) {
    switch self {
    case .get: (.range, false, nil)
    case .put: (.put, false, nil)
    case .range: (.range, true, 100)
    case .count: (.range, true, nil)
    case .multiget: (.txn, false, nil)
    case .remove: (.deleteRange, false, nil)
    }
  }

  var rpc: RPC { row.rpc }
}

package struct ServerOperation {
  /// The number of keys per `multiget`, as in the engine suite.
  static let multigetKeys = 16

  package var test: ServerTest
  var id: UInt64
  /// The number of keys per range.
  package var limit = 1
  /// A get that is followed by a put of the same record. Both count as one operation.
  var writesBack = false
  /// The operation's type within a YCSB workload.
  package var step: YCSBStep?

  /// The records of a `multiget`: the first is `id`.
  func member(_ index: Int) -> UInt64 {
    index == 0 ? id : mix64(id &* 31 &+ UInt64(index)).multipliedFullWidth(by: Record.count).high
  }

  // MARK: Request

  /// An upper bound of the encoded request, in any protocol.
  package var capacity: Int {
    switch test {
    case .get, .remove: 64 + Record.keyLengthMax
    case .put: 64 + Record.length(of: id)
    case .range, .count: 64 + Record.keyLengthMax + Record.prefixEnd.count
    case .multiget: Self.multigetKeys * (32 + Record.keyLengthMax)
    }
  }

  /// Writes the message and returns its length. A tag is the field's number times 8, plus 2 if a length follows.
  @inline(__always)
  package func encode(serializable: Bool, to target: UnsafeMutableRawPointer) -> Int {
    var message = RequestWriter(target)
    guard test != .multiget else { return encodeTransaction(serializable: serializable, &message) }
    message.appendKeyField(id)
    if test == .put {
      message.append(2 << 3 | 2)
      message.append(varint: Record.valueLength(of: id))
      message.appendValue(id)
    }
    if test == .range || test == .count {
      message.append(2 << 3 | 2)
      message.append(varint: Record.prefixEnd.count)
      for byte in Record.prefixEnd { message.append(byte) }
    }
    if test == .range { message.append(field: 3, limit) }
    if serializable, test != .put, test != .remove { message.append(field: 7, 1) }
    if test == .count { message.append(field: 9, 1) }
    return message.count
  }

  /// A TxnRequest whose `success` (2) is a `request_range` (1) for each key.
  private func encodeTransaction(serializable: Bool, _ message: inout RequestWriter) -> Int {
    for index in 0..<Self.multigetKeys {
      let id = member(index)
      let range = RequestWriter.size(ofField: Record.keyLength(of: id)) + (serializable ? 2 : 0)
      message.append(2 << 3 | 2)
      message.append(varint: RequestWriter.size(ofField: range))
      message.append(1 << 3 | 2)
      message.append(varint: range)
      message.appendKeyField(id)
      if serializable { message.append(field: 7, 1) }
    }
    return message.count
  }

  // MARK: Response

  /// Throws if the Protobuf response does not have the records that were loaded.
  @inline(__always)
  package func check(message: UnsafeRawBufferPointer) throws {
    guard test == .get, id < Record.count, let value = Self.lastValue(of: message, length: Record.valueLength(of: id))
    else { return try checkFields(of: message) }
    try Record.check(value, id: id)
  }

  /// The value of a RangeResponse that ends with one of this length and a `count` of 1, as the usual response to a get
  /// does. Parsing the fields before it would take a quarter of the client's time outside the kernel.
  @inline(__always)
  private static func lastValue(of message: UnsafeRawBufferPointer, length: Int) -> UnsafeRawBufferPointer? {
    let end = message.count - 2
    var at = end - RequestWriter.size(ofField: length)
    guard at >= 0, message[end] == 4 << 3, message[end + 1] == 1, message[at] == 5 << 3 | 2 else { return nil }
    var rest = length
    repeat {
      at += 1
      guard message[at] == UInt8(rest & 127) | (rest >= 128 ? 128 : 0) else { return nil }
      rest >>= 7
    } while rest > 0
    return UnsafeRawBufferPointer(rebasing: message[(end - length)..<end])
  }

  private func checkFields(of message: UnsafeRawBufferPointer) throws {
    switch test {
    case .put, .remove: break
    case .get: try Record.check(try rangedValue(of: message), id: id)
    case .range, .count:
      // A workload with inserts may have added records.
      let expected = min(Record.count - min(id, Record.count), test == .range ? UInt64(limit) : .max)
      var found = 0
      if test == .range { try forEachField(2, of: message) { _ in found += 1 } } else { found = try count(of: message) }
      guard found >= expected else {
        throw BenchError("\(test) from record \(id): \(found) keys instead of \(expected)")
      }
      if test == .range, expected > 0 { try Record.check(try rangedValue(of: message), id: id) }
    case .multiget:
      // TxnResponse's `responses` (3), each with a `response_range` (1).
      try checkMembers { check in
        try forEachField(3, of: message) { try forEachField(1, of: $0) { try check(rangedValue(of: $0)) } }
      }
    }
  }

  /// Checks a multiget's response. `forEachValue` must call its argument with each value.
  @inline(__always)
  func checkMembers(_ forEachValue: ((UnsafeRawBufferPointer) throws -> Void) throws -> Void) throws {
    var found = 0
    try forEachValue {
      try Record.check($0, id: member(found))
      found += 1
    }
    guard found == Self.multigetKeys else { throw BenchError("a multiget returned \(found) responses") }
  }

  /// Whether a response lacks one of the requested keys. An empty value is no miss.
  func isMiss(_ body: UnsafeRawBufferPointer, isProtobuf: Bool) throws -> Bool {
    guard test == .multiget else { return isProtobuf ? try count(of: body) == 0 : body.baseAddress == nil }
    guard isProtobuf else { return try RedisWire.elements(body).contains { $0.baseAddress == nil } }
    return try fields(3, of: body).flatMap { try fields(1, of: $0) }.contains { try count(of: $0) == 0 }
  }

  /// The checksum that an engine's get or scan returns for the same records.
  func digest(_ body: UnsafeRawBufferPointer, isProtobuf: Bool) throws -> UInt64 {
    guard test == .get || test == .range else { return 0 }
    guard test == .range else {
      let value = isProtobuf ? try rangedValue(of: body) : body
      guard value.count == Record.valueLength(of: id) else { throw BenchError("a record is missing") }
      return value.baseAddress.map { Record.digest($0, value.count) } ?? 0
    }
    var sum: UInt64 = 0
    try forEachPair(of: body) { key, value in
      if let start = key.baseAddress { sum &+= Record.digest(key: start, key.count) }
      if let start = value.baseAddress { sum &+= Record.digest(start, value.count) }
      return true
    }
    return sum
  }

  /// RangeResponse's `count` (4).
  private func count(of message: UnsafeRawBufferPointer) throws -> Int {
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      if tag.field == 4 { return Int(try reader.int64(tag)) }
      try reader.skip(tag)
    }
    return 0
  }
}

/// Every occurrence of a length-delimited field.
package func fields(_ number: Int, of message: UnsafeRawBufferPointer) throws -> [UnsafeRawBufferPointer] {
  var found: [UnsafeRawBufferPointer] = []
  try forEachField(number, of: message) { found.append($0) }
  return found
}

@inline(__always)
private func forEachField(
  _ number: Int, of message: UnsafeRawBufferPointer, _ body: (UnsafeRawBufferPointer) throws -> Void
)
  throws
{
  var reader = ProtoReader(message)
  while let tag = try reader.nextTag() {
    if tag.field == number { try body(reader.bytes(tag)) } else { try reader.skip(tag) }
  }
}

/// Calls `body` with the key and the value of each pair of a RangeResponse, until it returns false.
@inline(__always)
func forEachPair(
  of message: UnsafeRawBufferPointer, _ body: (UnsafeRawBufferPointer, UnsafeRawBufferPointer) -> Bool
) throws {
  var response = ProtoReader(message)
  while let tag = try response.nextTag() {
    guard tag.field == 2 else {
      try response.skip(tag)
      continue
    }
    var pair = ProtoReader(try response.bytes(tag))
    var (key, value) = (UnsafeRawBufferPointer(start: nil, count: 0), UnsafeRawBufferPointer(start: nil, count: 0))
    while let inner = try pair.nextTag() {
      switch inner.field {
      case 1: key = try pair.bytes(inner)
      case 5: value = try pair.bytes(inner)
      default: try pair.skip(inner)
      }
    }
    guard body(key, value) else { return }
  }
}

/// The first value of a RangeResponse.
func rangedValue(of message: UnsafeRawBufferPointer) throws -> UnsafeRawBufferPointer {
  var first = UnsafeRawBufferPointer(start: nil, count: 0)
  try forEachPair(of: message) {
    first = $1
    return false
  }
  return first
}

/// Appends the parts of a request to a buffer. The caller must reserve enough capacity.
struct RequestWriter {
  private let start: UnsafeMutableRawPointer
  private(set) var count = 0

  init(_ start: UnsafeMutableRawPointer) { self.start = start }

  /// The size of a field, including its one-byte tag and its length.
  static func size(ofField length: Int) -> Int { 1 + (70 - (length | 1).leadingZeroBitCount) / 7 + length }

  @inline(__always)
  mutating func append(_ byte: UInt8) {
    start.storeBytes(of: byte, toByteOffset: count, as: UInt8.self)
    count += 1
  }

  mutating func append(_ text: StaticString) {
    (start + count).copyMemory(from: text.utf8Start, byteCount: text.utf8CodeUnitCount)
    count += text.utf8CodeUnitCount
  }

  mutating func append(varint number: Int) {
    var rest = number
    while rest >= 128 {
      append(UInt8(truncatingIfNeeded: rest) | 128)
      rest >>= 7
    }
    append(UInt8(rest))
  }

  mutating func append(field: UInt8, _ number: Int) {
    append(field << 3)
    append(varint: number)
  }

  mutating func append(decimal number: Int) {
    if number >= 10 { append(decimal: number / 10) }
    append(UInt8(48 + number % 10))
  }

  mutating func appendKey(_ id: UInt64) { count += Record.writeKey(id: id, to: start + count) }

  /// The key is field 1 of every request.
  mutating func appendKeyField(_ id: UInt64) {
    append(1 << 3 | 2)
    append(varint: Record.keyLength(of: id))
    appendKey(id)
  }

  mutating func appendValue(_ id: UInt64) { count += Record.writeValue(id: id, to: start + count) }
}
