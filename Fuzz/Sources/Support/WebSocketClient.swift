// The bytes that a WebSocket client sends.

enum WebSocketClient {
  static func handshake(_ path: String) -> [UInt8] {
    let headers = [
      "Host: x", "Connection: Upgrade", "Upgrade: websocket", "Sec-WebSocket-Version: 13",
      "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==",
    ]
    return Array("GET \(path) HTTP/1.1\r\n\(headers.joined(separator: "\r\n"))\r\n\r\n".utf8)
  }

  /// A masked frame. `first` holds FIN, the reserved bits and the opcode. The length may take more bytes than it needs.
  static func frame(_ first: UInt8, _ payload: [UInt8], _ input: inout Input) -> [UInt8] {
    let widths = first & 8 != 0 && payload.count <= 125 ? [0] : payload.count <= 125 ? [0, 2, 8] : [2, 8]
    let (width, mask) = (payload.count > 0xffff ? 8 : input.pick(widths), input.take(4))
    let second: UInt8 = width == 0 ? UInt8(payload.count) : width == 2 ? 126 : 127
    var out = [first, 0x80 | second]
    out += (0..<width).reversed().map { UInt8(truncatingIfNeeded: payload.count >> (8 * $0)) }
    return out + mask + payload.enumerated().map { $1 ^ mask[$0 & 3] }
  }

  /// Mostly known opcodes, in any order and with any payload.
  static func anyFrames(_ input: inout Input) -> [UInt8] {
    var out: [UInt8] = []
    while !input.isEmpty {
      let first =
        input.byte() > 240 ? input.byte() : input.pick([0x00, 0x01, 0x02, 0x80, 0x81, 0x82, 0x88, 0x89, 0x8a])
      let payload = input.take(Int(input.byte()))
      out += frame(first, payload, &input)
    }
    return out
  }
}
