// The HTTP/2 frame header, and the RFC 9113 codes of frame types, flags, settings and errors.
import NeedletailSystem

enum HTTP2Kind {
  static var data: UInt8 { 0 }
  static var headers: UInt8 { 1 }
  static var priority: UInt8 { 2 }
  static var reset: UInt8 { 3 }
  static var settings: UInt8 { 4 }
  static var pushPromise: UInt8 { 5 }
  static var ping: UInt8 { 6 }
  static var goAway: UInt8 { 7 }
  static var windowUpdate: UInt8 { 8 }
  static var continuation: UInt8 { 9 }
}

enum HTTP2Flag {
  /// For SETTINGS and PING.
  static var ack: UInt8 { 1 }
  static var endStream: UInt8 { 1 }
  static var endHeaders: UInt8 { 4 }
  static var padded: UInt8 { 8 }
  static var priority: UInt8 { 0x20 }
}

enum HTTP2Setting {
  static var headerTableSize: UInt16 { 1 }
  static var enablePush: UInt16 { 2 }
  static var concurrentStreams: UInt16 { 3 }
  static var initialWindow: UInt16 { 4 }
  static var frameSize: UInt16 { 5 }
  static var headerListSize: UInt16 { 6 }
  static var noPriorities: UInt16 { 9 }
  /// The size of one setting: an identifier and a value.
  static var byteCount: Int { 6 }
}

/// The HTTP/2 error codes that this server sends.
package enum HTTP2Error: UInt32, Sendable {
  case none = 0
  case protocolError = 1
  case internalError = 2
  case flowControlError = 3
  case streamClosed = 5
  case frameSizeError = 6
  case refusedStream = 7
  case cancel = 8
  case compressionError = 9
  case enhanceYourCalm = 11
}

/// A connection error, with a short reason for the client's log.
struct HTTP2Violation: Error {
  let code: HTTP2Error
  let why: StaticString

  init(_ code: HTTP2Error, _ why: StaticString) {
    self.code = code
    self.why = why
  }
}

struct HTTP2FrameHeader {
  static var byteCount: Int { FrameCuts.headSize }
  /// The largest window size and the largest stream ID.
  static var numberMax: Int { Int(Int32.max) }

  /// The payload length.
  let length: Int
  let kind: UInt8
  let flags: UInt8
  let stream: UInt32

  @inline(__always)
  init(_ bytes: UnsafeRawPointer) {
    let word = UInt64(bigEndian: bytes.loadUnaligned(as: UInt64.self))
    length = Int(truncatingIfNeeded: word >> 40)
    kind = UInt8(truncatingIfNeeded: word >> 32)
    flags = UInt8(truncatingIfNeeded: word >> 24)
    // The top bit of the stream ID is reserved and ignored.
    let last = bytes.load(fromByteOffset: 8, as: UInt8.self)
    stream = UInt32(truncatingIfNeeded: word & 0x7f_ffff) << 8 | UInt32(last)
  }

  @inline(__always)
  func has(_ flag: UInt8) -> Bool { flags & flag != 0 }

  /// Writes a frame header.
  @inline(__always)
  static func store(_ length: Int, _ kind: UInt8, _ flags: UInt8, _ stream: UInt32, to target: UnsafeMutableRawPointer)
  {
    let word = UInt64(truncatingIfNeeded: length) << 40 | UInt64(kind) << 32 | UInt64(flags) << 24 | UInt64(stream >> 8)
    target.storeBytes(of: word.bigEndian, as: UInt64.self)
    target.storeBytes(of: UInt8(truncatingIfNeeded: stream), toByteOffset: 8, as: UInt8.self)
  }
}

extension UnsafeRawPointer {
  @inline(__always)
  func bigEndian32(_ offset: Int = 0) -> UInt32 {
    UInt32(bigEndian: loadUnaligned(fromByteOffset: offset, as: UInt32.self))
  }
}
