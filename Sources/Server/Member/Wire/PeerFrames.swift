// The framing of the peer protocol. A connection begins with eight bytes that identify the protocol. Frames follow:
//
//   offset  size
//   0       4     length of the body
//   4       1     kind: see PeerFrame.Kind
//   5       3     zeros
//   8       4     CRC-32C of the body, so that a bit flipped in transit never reaches the log
//   12      4     the frame's number on its connection, from 1
//   16      …     the body
//
// All numbers are little-endian. The input is untrusted: any violation closes the connection.
import CNeedletail
import NeedletailRaft
import NeedletailSystem

package struct PeerError: SystemFailure, CustomStringConvertible {
  package let description: String

  package init(_ description: String) { self.description = description }
  package init(_ error: SystemError) { description = error.description }
}

package enum PeerFrame {
  package enum Kind: UInt8 {
    case hello = 1
    case rejection = 2
    case message = 3
    case ping = 4
    case pong = 5
    case request = 6
    case response = 7
    case readQuery = 8
    case readResponse = 9
    case leaseOffer = 10
    case leaseReply = 11
  }

  package static let preface: [UInt8] = Array("NEEDPR".utf8) + [0, 1]
  static let headSize = 16
  /// Large enough for a message with one log entry, with a margin.
  package static let bodyMax = 80 << 20
  /// The limit on a frame's body before the handshake has identified the peer.
  package static let helloMax = 64 << 10

  /// Appends a frame whose body `write` appends.
  package static func append(_ kind: Kind, _ number: UInt32, to out: inout [UInt8], _ write: (inout [UInt8]) -> Void) {
    let start = out.count
    out += repeatElement(0, count: headSize)
    write(&out)
    let length = out.count - start - headSize
    let sum = checksum(out, from: start + headSize)
    out.withUnsafeMutableBytes { bytes in
      bytes.storeBytes(of: UInt32(length).littleEndian, toByteOffset: start, as: UInt32.self)
      bytes[start + 4] = kind.rawValue
      bytes.storeBytes(of: sum.littleEndian, toByteOffset: start + 8, as: UInt32.self)
      bytes.storeBytes(of: number.littleEndian, toByteOffset: start + 12, as: UInt32.self)
    }
  }

  private static func checksum(_ bytes: [UInt8], from start: Int) -> UInt32 {
    bytes.withUnsafeBytes { all in
      guard let base = all.baseAddress, all.count > start else { return 0 }
      return nt_crc32c(0, base + start, all.count - start)
    }
  }

  /// Parses the frame at `start`. Nil if it is incomplete.
  package static func next(
    _ bytes: [UInt8], at start: Int, number: UInt32, bodyMax: Int
  ) throws(PeerError) -> (kind: Kind, body: Range<Int>)? {
    guard bytes.count - start >= headSize else { return nil }
    func word(_ offset: Int) -> UInt32 {
      bytes.withUnsafeBytes { UInt32(littleEndian: $0.loadUnaligned(fromByteOffset: start + offset, as: UInt32.self)) }
    }
    let length = Int(word(0))
    guard length <= bodyMax else { throw PeerError("frame of \(length) bytes is too large") }
    guard let kind = Kind(rawValue: bytes[start + 4]) else {
      throw PeerError("unknown frame kind \(bytes[start + 4])")
    }
    guard word(12) == number else { throw PeerError("frame \(word(12)) is out of sequence after \(number - 1)") }
    let body = start + headSize..<start + headSize + length
    guard bytes.count >= body.upperBound else { return nil }
    let sum = bytes.withUnsafeBytes { all in all.baseAddress.map { nt_crc32c(0, $0 + body.lowerBound, length) } ?? 0 }
    guard length == 0 || sum == word(8) else { throw PeerError("frame checksum mismatch") }
    return (kind, body)
  }
}

/// Reads a frame's body sequentially.
struct PeerReader {
  private let bytes: ArraySlice<UInt8>
  private var at: Int

  init(_ bytes: ArraySlice<UInt8>) {
    self.bytes = bytes
    at = bytes.startIndex
  }

  var isAtEnd: Bool { at == bytes.endIndex }

  mutating func take(_ count: Int) throws(PeerError) -> ArraySlice<UInt8> {
    guard count >= 0, count <= bytes.endIndex - at else { throw PeerError("truncated frame body") }
    defer { at += count }
    return bytes[at..<at + count]
  }

  private mutating func integer<Number: FixedWidthInteger & BitwiseCopyable>() throws(PeerError) -> Number {
    guard MemoryLayout<Number>.size <= bytes.endIndex - at else { throw PeerError("truncated frame body") }
    let offset = at - bytes.startIndex
    at += MemoryLayout<Number>.size
    return bytes.withUnsafeBytes { Number(littleEndian: $0.loadUnaligned(fromByteOffset: offset, as: Number.self)) }
  }

  mutating func byte() throws(PeerError) -> UInt8 { try integer() }

  mutating func number() throws(PeerError) -> UInt64 { try integer() }

  /// Reads a length-prefixed field.
  mutating func field() throws(PeerError) -> ArraySlice<UInt8> { try take(Int(try integer() as UInt32)) }

  mutating func rest() -> [UInt8] {
    defer { at = bytes.endIndex }
    return Array(bytes[at...])
  }

  mutating func text() throws(PeerError) -> String { String(decoding: try field(), as: UTF8.self) }
}

extension [UInt8] {
  mutating func appendNumber(_ number: UInt64) {
    Swift.withUnsafeBytes(of: number.littleEndian) { append(contentsOf: $0) }
  }

  mutating func appendField(_ bytes: some Collection<UInt8>) {
    Swift.withUnsafeBytes(of: UInt32(bytes.count).littleEndian) { append(contentsOf: $0) }
    append(contentsOf: bytes)
  }
}

// Raft's messages.
extension PeerFrame {
  static func write(_ message: Message, to out: inout [UInt8]) {
    out.append(message.type.rawValue)
    out.append(message.reject ? 1 : 0)
    let numbers: InlineArray = [
      message.from.littleEndian, message.to.littleEndian, message.term.littleEndian, message.logTerm.littleEndian,
      message.index.littleEndian, message.commit.littleEndian, message.rejectHint.littleEndian,
    ]
    withUnsafeBytes(of: numbers) { out.append(contentsOf: $0) }
    out.appendField(message.context)
    out.appendNumber(UInt64(message.entries.count))
    for entry in message.entries {
      out.appendNumber(entry.term)
      out.appendNumber(entry.index)
      out.append(entry.kind.rawValue)
      out.appendField(entry.data)
    }
    guard let snapshot = message.snapshot else { return }
    out.appendNumber(snapshot.index)
    out.appendNumber(snapshot.term)
  }

  /// A snapshot message only offers a snapshot. The membership comes with the download.
  static func readMessage(_ body: ArraySlice<UInt8>) throws(PeerError) -> Message {
    var reader = PeerReader(body)
    let rawType = try reader.byte()
    guard let type = MessageType(rawValue: rawType) else { throw PeerError("unknown message type \(rawType)") }
    var message = Message(type)
    message.reject = try reader.byte() == 1
    message.from = try reader.number()
    message.to = try reader.number()
    message.term = try reader.number()
    message.logTerm = try reader.number()
    message.index = try reader.number()
    message.commit = try reader.number()
    message.rejectHint = try reader.number()
    message.context = Array(try reader.field())
    let count = try reader.number()
    // Each entry takes more than 20 bytes.
    guard count <= UInt64(body.count / 20) else {
      throw PeerError("\(count) entries do not fit in \(body.count) bytes")
    }
    message.entries.reserveCapacity(Int(count))
    for _ in 0..<count {
      let (term, index, rawKind) = (try reader.number(), try reader.number(), try reader.byte())
      guard let kind = EntryKind(rawValue: rawKind) else { throw PeerError("unknown entry kind \(rawKind)") }
      message.entries.append(Entry(term: term, index: index, kind: kind, data: Array(try reader.field())))
    }
    if type == .snapshot {
      message.snapshot = NeedletailRaft.Snapshot(index: try reader.number(), term: try reader.number())
    }
    guard reader.isAtEnd else { throw PeerError("trailing bytes after the message") }
    return message
  }
}
