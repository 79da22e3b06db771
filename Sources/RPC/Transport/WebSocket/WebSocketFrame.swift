// The frame header of the WebSocket protocol (RFC 6455, 5.2), without extensions.

/// The status code of a Close frame. As an error, it is the code with which the connection must be closed.
package struct WebSocketCloseCode: Error, Equatable {
  package let rawValue: UInt16

  package static let normal = Self(rawValue: 1000)
  package static let goingAway = Self(rawValue: 1001)
  package static let protocolError = Self(rawValue: 1002)
  package static let invalidText = Self(rawValue: 1007)
  package static let policyViolation = Self(rawValue: 1008)
  package static let messageTooBig = Self(rawValue: 1009)
  package static let internalError = Self(rawValue: 1011)

  /// Whether a Close frame may carry this code. Codes outside these ranges are unassigned, or reserved for reporting to
  /// applications.
  var mayBeSent: Bool { [1000...1003, 1007...1014, 3000...4999].contains { $0.contains(rawValue) } }
}

package struct WebSocketFrame {
  package enum Opcode: UInt8 {
    case continuation = 0
    case text = 1
    case binary = 2
    case close = 8
    case ping = 9
    case pong = 10

    var isControl: Bool { rawValue >= 8 }
  }

  let opcode: Opcode
  let isFinal: Bool
  let length: Int
  let mask: SIMD4<UInt8>

  private static var shortLengthMax: Int { 125 }

  /// Parses the header of a client's frame. Nil if `header` is only its beginning.
  init?(header: [UInt8]) throws(WebSocketCloseCode) {
    guard header.count >= 2 else { return nil }
    let (hasReservedBits, isMasked, shortLength) = (header[0] & 0x70 != 0, header[1] & 0x80 != 0, Int(header[1] & 0x7f))
    guard let opcode = Opcode(rawValue: header[0] & 0x0f), !hasReservedBits, isMasked else { throw .protocolError }
    self.opcode = opcode
    isFinal = header[0] & 0x80 != 0
    if opcode.isControl, !isFinal || shortLength > Self.shortLengthMax { throw .protocolError }
    let maskStart = shortLength == 127 ? 10 : shortLength == 126 ? 4 : 2
    guard header.count >= maskStart + 4 else { return nil }
    length = maskStart == 2 ? shortLength : header[2..<maskStart].reduce(0) { $0 << 8 | Int($1) }
    guard length >= 0 else { throw .protocolError }
    mask = SIMD4(header[maskStart..<(maskStart + 4)])
  }

  /// Appends a server's frame, which is not masked.
  package static func append(
    _ opcode: Opcode, _ payload: UnsafeRawBufferPointer, isFinal: Bool = true, to out: inout OutBuffer
  ) {
    out.append(byte: (isFinal ? 0x80 : 0) | opcode.rawValue)
    if payload.count <= shortLengthMax {
      out.append(byte: UInt8(payload.count))
    } else if let length = UInt16(exactly: payload.count) {
      out.append(byte: 126)
      withUnsafeBytes(of: length.bigEndian) { out.append($0) }
    } else {
      out.append(byte: 127)
      withUnsafeBytes(of: UInt64(payload.count).bigEndian) { out.append($0) }
    }
    out.append(payload)
  }

  package static func appendClose(_ code: WebSocketCloseCode, to out: inout OutBuffer) {
    withUnsafeBytes(of: code.rawValue.bigEndian) { append(.close, $0, to: &out) }
  }
}
