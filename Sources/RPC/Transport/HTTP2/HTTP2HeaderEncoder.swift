// Encodes response header blocks in HPACK. All successful gRPC responses have the same fields, which take one byte each
// once they are in the client's dynamic table. All other fields are literals without indexing, so the table never
// changes again.
import NeedletailSystem

struct HTTP2HeaderEncoder {
  /// Which of our fields are in the client's dynamic table.
  private enum Table {
    case nothing
    case head
    case headersAndTrailers
    /// The client has reduced its table below the default size, so the table is not used.
    case unused
  }

  private var table = Table.nothing
  /// The next block must begin with a dynamic table size update to 0.
  private var needsSizeUpdate = false

  // HPACK indexes. In the static table, 8 is ":status 200" and 31 is the name "content-type", which is used in literals
  // with or without indexing. The dynamic table starts at 62 with its newest entry.
  private static var status200: UInt8 { 0x88 }
  private static var newest: UInt8 { 0x80 | 62 }
  private static var secondNewest: UInt8 { 0x80 | 63 }
  private static var contentType: StaticString { "application/grpc" }
  private static var grpcStatus: StaticString { "grpc-status" }

  /// Applies the client's SETTINGS_HEADER_TABLE_SIZE. The default is 4 KiB.
  mutating func setTable(bytesMax: Int) {
    guard bytesMax < 4_096, table != .unused else { return }
    table = .unused
    needsSizeUpdate = true
  }

  // MARK: Headers

  /// The encoded size of the response headers: status 200 and the gRPC content type.
  @inline(__always)
  var headBytes: Int { _fastPath(table == .headersAndTrailers) ? 2 : firstHeaderBytes }

  private var firstHeaderBytes: Int {
    let text = HTTP2HeaderEncoder.contentType.utf8CodeUnitCount
    switch table {
    case .nothing: return 3 + text
    case .head, .headersAndTrailers: return 2
    case .unused: return 4 + text + (needsSizeUpdate ? 1 : 0)
    }
  }

  /// Writes `headBytes` bytes. They must be sent, because they may change the client's table.
  @inline(__always)
  mutating func storeHeaders(to target: UnsafeMutableRawPointer) {
    if _fastPath(table == .headersAndTrailers) {
      target.storeBytes(
        of: UInt16(HTTP2HeaderEncoder.secondNewest) << 8 | UInt16(HTTP2HeaderEncoder.status200), as: UInt16.self)
    } else {
      storeFirstHeaders(to: target)
    }
  }

  private mutating func storeFirstHeaders(to target: UnsafeMutableRawPointer) {
    var at = 0
    func put(_ bytes: UInt8...) {
      for byte in bytes {
        target.storeBytes(of: byte, toByteOffset: at, as: UInt8.self)
        at += 1
      }
    }
    if needsSizeUpdate { put(0x20) }
    needsSizeUpdate = false
    put(HTTP2HeaderEncoder.status200)
    let text = HTTP2HeaderEncoder.contentType
    let size = UInt8(text.utf8CodeUnitCount)
    switch table {
    case .nothing: put(0x40 | 31, size)
    case .head: return put(HTTP2HeaderEncoder.newest)
    case .headersAndTrailers: return put(HTTP2HeaderEncoder.secondNewest)
    case .unused: put(0x0f, 31 - 15, size)
    }
    (target + at).copyMemory(from: text.utf8Start, byteCount: text.utf8CodeUnitCount)
    if table == .nothing { table = .head }
  }

  // MARK: Trailers

  /// Appends the trailers of a successful response whose headers have been sent.
  @inline(__always)
  mutating func appendOKTrailers(to out: inout OutBuffer) {
    if _fastPath(table == .headersAndTrailers) {
      out.append(byte: HTTP2HeaderEncoder.newest)
    } else {
      appendFirstOKTrailers(to: &out)
    }
  }

  private mutating func appendFirstOKTrailers(to out: inout OutBuffer) {
    appendSize(to: &out)
    out.append(byte: table == .unused ? 0 : 0x40)
    HTTP2HeaderEncoder.append(HTTP2HeaderEncoder.grpcStatus, to: &out)
    HTTP2HeaderEncoder.append("0", to: &out)
    if table == .head { table = .headersAndTrailers }
  }

  /// Appends trailers with a status and a message. `isWhole` selects a Trailers-Only response.
  mutating func appendEnd(_ code: UInt32, _ text: UnsafeRawBufferPointer, isWhole: Bool, to out: inout OutBuffer) {
    appendSize(to: &out)
    if isWhole {
      out.append(byte: HTTP2HeaderEncoder.status200)
      out.append(byte: 0x0f)
      out.append(byte: 31 - 15)
      HTTP2HeaderEncoder.append(HTTP2HeaderEncoder.contentType, to: &out)
    }
    out.append(byte: 0)
    HTTP2HeaderEncoder.append(HTTP2HeaderEncoder.grpcStatus, to: &out)
    let known = UInt8(min(code, 16))
    out.append(byte: known < 10 ? 1 : 2)
    if known >= 10 { out.append(byte: UInt8(ascii: "1")) }
    out.append(byte: UInt8(ascii: "0") + known % 10)
    guard !text.isEmpty else { return }
    out.append(byte: 0)
    HTTP2HeaderEncoder.append("grpc-message", to: &out)
    HTTP2HeaderEncoder.append(length: text.count, to: &out)
    out.append(text)
  }

  /// Appends only a three-digit HTTP status.
  mutating func appendStatus(_ status: StaticString, to out: inout OutBuffer) {
    appendSize(to: &out)
    // A literal with the name of static entry 8, ":status".
    out.append(byte: 8)
    HTTP2HeaderEncoder.append(status, to: &out)
  }

  /// Appends literal fields that the client does not index.
  mutating func appendFields(_ fields: [(name: String, value: String)], to out: inout OutBuffer) {
    appendSize(to: &out)
    for (name, value) in fields {
      out.append(byte: 0)
      for text in [name, value] {
        HTTP2HeaderEncoder.append(length: text.utf8.count, to: &out)
        out.append(text)
      }
    }
  }

  private mutating func appendSize(to out: inout OutBuffer) {
    if needsSizeUpdate { out.append(byte: 0x20) }
    needsSizeUpdate = false
  }

  private static func append(_ text: StaticString, to out: inout OutBuffer) {
    append(length: text.utf8CodeUnitCount, to: &out)
    out.append(UnsafeRawPointer(text.utf8Start), text.utf8CodeUnitCount)
  }

  /// Appends an HPACK integer with a 7-bit prefix.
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
