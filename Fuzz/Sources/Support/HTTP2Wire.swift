// Encodes HTTP/2 frames and header fields, independently of the code under test.

enum HTTP2Wire {
  enum Kind {
    static let data: UInt8 = 0
    static let headers: UInt8 = 1
    static let reset: UInt8 = 3
    static let settings: UInt8 = 4
    static let ping: UInt8 = 6
    static let goAway: UInt8 = 7
    static let window: UInt8 = 8
  }

  static let endStream: UInt8 = 1
  static let endHeaders: UInt8 = 4

  /// Big-endian.
  static func bytes(_ number: UInt32) -> [UInt8] { withUnsafeBytes(of: number.bigEndian) { Array($0) } }

  static func frame(_ kind: UInt8, _ flags: UInt8, _ stream: UInt32, _ payload: [UInt8]) -> [UInt8] {
    Array(bytes(UInt32(payload.count)).dropFirst()) + [kind, flags] + bytes(stream) + payload
  }

  /// An HPACK literal without indexing. The value is truncated so that its length fits in one byte.
  static func literal(_ name: String, _ value: [UInt8]) -> [UInt8] {
    let value = value.prefix(126)
    return [0, UInt8(name.utf8.count)] + Array(name.utf8) + [UInt8(value.count)] + value
  }

  static func literal(_ name: String, _ value: String) -> [UInt8] { literal(name, Array(value.utf8)) }
}
