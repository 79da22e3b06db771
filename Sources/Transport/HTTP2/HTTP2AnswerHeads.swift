// The header blocks of answers, in HPACK. All but errors say the same: once the client's table has these fields, they are a byte
// each. Everything else is said in full and not kept, so that the table never changes again.
import NeedletailBytes

struct HTTP2AnswerHeads {
  /// What the client's table has of ours.
  private enum Table {
    case nothing
    case head
    case headAndEnd
    /// The client wants a table that is smaller than we need, or none.
    case unused
  }

  private var table = Table.nothing
  /// The next block must begin by saying that no table is used.
  private var tellsSize = false

  // Bytes of HPACK's: a field that its own table has, by number (8: ":status 200"); a field of a name that it has (31:
  // "content-type") that the client keeps, or does not; the client's own table begins at 62 with what it kept last.
  private static var status200: UInt8 { 0x88 }
  private static var newest: UInt8 { 0x80 | 62 }
  private static var secondNewest: UInt8 { 0x80 | 63 }
  private static var contentType: StaticString { "application/grpc" }
  private static var grpcStatus: StaticString { "grpc-status" }

  /// Another table than the 4 KiB that every client begins with.
  mutating func setTable(bytesMax: Int) {
    guard bytesMax < 4_096, table != .unused else { return }
    table = .unused
    tellsSize = true
  }

  // MARK: The head

  /// Bytes of an answer's head, of the status 200 and gRPC's content.
  @inline(__always)
  var headBytes: Int { _fastPath(table == .headAndEnd) ? 2 : firstHeadBytes }

  private var firstHeadBytes: Int {
    let text = HTTP2AnswerHeads.contentType.utf8CodeUnitCount
    switch table {
    case .nothing: return 3 + text
    case .head, .headAndEnd: return 2
    case .unused: return 4 + text + (tellsSize ? 1 : 0)
    }
  }

  /// Writes `headBytes` bytes. They must be sent: the client's table changes by them.
  @inline(__always)
  mutating func storeHead(to target: UnsafeMutableRawPointer) {
    if _fastPath(table == .headAndEnd) {
      target.storeBytes(
        of: UInt16(HTTP2AnswerHeads.secondNewest) << 8 | UInt16(HTTP2AnswerHeads.status200), as: UInt16.self)
    } else {
      storeFirstHead(to: target)
    }
  }

  private mutating func storeFirstHead(to target: UnsafeMutableRawPointer) {
    var at = 0
    func put(_ bytes: UInt8...) {
      for byte in bytes {
        target.storeBytes(of: byte, toByteOffset: at, as: UInt8.self)
        at += 1
      }
    }
    if tellsSize { put(0x20) }
    tellsSize = false
    put(HTTP2AnswerHeads.status200)
    let text = HTTP2AnswerHeads.contentType
    let size = UInt8(text.utf8CodeUnitCount)
    switch table {
    case .nothing: put(0x40 | 31, size)
    case .head: return put(HTTP2AnswerHeads.newest)
    case .headAndEnd: return put(HTTP2AnswerHeads.secondNewest)
    case .unused: put(0x0f, 31 - 15, size)
    }
    (target + at).copyMemory(from: text.utf8Start, byteCount: text.utf8CodeUnitCount)
    if table == .nothing { table = .head }
  }

  // MARK: The end

  /// Appends the fields of a good end, which comes behind a head.
  @inline(__always)
  mutating func appendGoodEnd(to out: inout OutBuffer) {
    if _fastPath(table == .headAndEnd) {
      out.append(byte: HTTP2AnswerHeads.newest)
    } else {
      appendFirstGoodEnd(to: &out)
    }
  }

  private mutating func appendFirstGoodEnd(to out: inout OutBuffer) {
    appendSize(to: &out)
    out.append(byte: table == .unused ? 0 : 0x40)
    HTTP2AnswerHeads.append(HTTP2AnswerHeads.grpcStatus, to: &out)
    HTTP2AnswerHeads.append("0", to: &out)
    if table == .head { table = .headAndEnd }
  }

  /// Appends the fields of an end that says more; `isWhole`: it is all of the answer.
  mutating func appendEnd(_ code: UInt32, _ text: UnsafeRawBufferPointer, isWhole: Bool, to out: inout OutBuffer) {
    appendSize(to: &out)
    if isWhole {
      out.append(byte: HTTP2AnswerHeads.status200)
      out.append(byte: 0x0f)
      out.append(byte: 31 - 15)
      HTTP2AnswerHeads.append(HTTP2AnswerHeads.contentType, to: &out)
    }
    out.append(byte: 0)
    HTTP2AnswerHeads.append(HTTP2AnswerHeads.grpcStatus, to: &out)
    let known = UInt8(min(code, 16))
    out.append(byte: known < 10 ? 1 : 2)
    if known >= 10 { out.append(byte: UInt8(ascii: "1")) }
    out.append(byte: UInt8(ascii: "0") + known % 10)
    guard !text.isEmpty else { return }
    out.append(byte: 0)
    HTTP2AnswerHeads.append("grpc-message", to: &out)
    HTTP2AnswerHeads.append(length: text.count, to: &out)
    out.append(text)
  }

  /// Appends a status of HTTP's alone, of three digits.
  mutating func appendStatus(_ status: StaticString, to out: inout OutBuffer) {
    appendSize(to: &out)
    // The name is that of field 8.
    out.append(byte: 8)
    HTTP2AnswerHeads.append(status, to: &out)
  }

  /// Appends literal fields that the client does not index.
  mutating func appendFields(_ fields: [(name: String, value: String)], to out: inout OutBuffer) {
    appendSize(to: &out)
    for (name, value) in fields {
      out.append(byte: 0)
      for text in [name, value] {
        HTTP2AnswerHeads.append(length: text.utf8.count, to: &out)
        out.append(text)
      }
    }
  }

  private mutating func appendSize(to out: inout OutBuffer) {
    if tellsSize { out.append(byte: 0x20) }
    tellsSize = false
  }

  private static func append(_ text: StaticString, to out: inout OutBuffer) {
    append(length: text.utf8CodeUnitCount, to: &out)
    out.append(UnsafeRawPointer(text.utf8Start), text.utf8CodeUnitCount)
  }

  /// In seven bits, or beyond them in as many bytes as it takes.
  private static func append(length: Int, to out: inout OutBuffer) {
    guard length >= 127 else { return out.append(byte: UInt8(length)) }
    out.append(byte: 127)
    var rest = length - 127
    while rest >= 128 {
      out.append(byte: UInt8(rest & 127) | 128)
      rest >>= 7
    }
    out.append(byte: UInt8(rest))
  }
}
