// The 16-byte frame header of the native protocol, specified in docs/reference/protocol.md.

/// Bits of a header's flags.
package enum FrameFlags {
  /// The frame is a response from the server.
  @inlinable package static var response: UInt16 { 1 }
  /// No frame follows on this stream.
  @inlinable package static var endOfStream: UInt16 { 2 }
  /// All bits that this version of the protocol defines.
  @inlinable package static var known: UInt16 { 3 }
}

/// A frame's header. Integers are little-endian on the wire.
package struct FrameHeader: Equatable, Sendable {
  /// Bytes of the body.
  package var length: UInt32
  /// Raw, because an unknown method must get an error response on its stream.
  package var rawMethod: UInt16
  package var flags: UInt16
  /// Chosen by the client, unique among its requests in flight; 0 is the connection itself.
  package var stream: UInt32
  /// In a request, the deadline in ms (0 = none). In a response, the status code (0 = OK).
  package var status: UInt32

  @inlinable package static var byteCount: Int { 16 }

  @inlinable
  package init(length: UInt32, rawMethod: UInt16, flags: UInt16, stream: UInt32, status: UInt32) {
    self.length = length
    self.rawMethod = rawMethod
    self.flags = flags
    self.stream = stream
    self.status = status
  }

  /// Reads the 16 bytes at `source`, which need no alignment.
  @inlinable @inline(__always)
  package init(loading source: UnsafeRawPointer) {
    length = UInt32(littleEndian: source.loadUnaligned(as: UInt32.self))
    rawMethod = UInt16(littleEndian: source.loadUnaligned(fromByteOffset: 4, as: UInt16.self))
    flags = UInt16(littleEndian: source.loadUnaligned(fromByteOffset: 6, as: UInt16.self))
    stream = UInt32(littleEndian: source.loadUnaligned(fromByteOffset: 8, as: UInt32.self))
    status = UInt32(littleEndian: source.loadUnaligned(fromByteOffset: 12, as: UInt32.self))
  }

  /// Writes the 16 bytes at `target`, which need no alignment.
  @inlinable @inline(__always)
  package func store(to target: UnsafeMutableRawPointer) {
    target.storeBytes(of: length.littleEndian, as: UInt32.self)
    target.storeBytes(of: rawMethod.littleEndian, toByteOffset: 4, as: UInt16.self)
    target.storeBytes(of: flags.littleEndian, toByteOffset: 6, as: UInt16.self)
    target.storeBytes(of: stream.littleEndian, toByteOffset: 8, as: UInt32.self)
    target.storeBytes(of: status.littleEndian, toByteOffset: 12, as: UInt32.self)
  }

  @inlinable package var method: Method? { Method(rawValue: rawMethod) }
  @inlinable package var isResponse: Bool { flags & FrameFlags.response != 0 }
  @inlinable package var isEndOfStream: Bool { flags & FrameFlags.endOfStream != 0 }
}

extension OutBuffer {
  /// Starts a frame whose body is appended next, and returns where it starts; `closeFrame` fills the header in.
  package mutating func openFrame() -> Int {
    let at = count
    _ = reserve(FrameHeader.byteCount)
    advance(FrameHeader.byteCount)
    return at
  }

  /// Completes the frame opened at `at`, with everything appended since as its body. If the body is too long for the
  /// header's length field, discards the frame and returns false.
  @discardableResult
  package mutating func closeFrame(
    at: Int, rawMethod: UInt16, flags: UInt16, stream: UInt32, status: UInt32
  ) -> Bool {
    let length = count &- at &- FrameHeader.byteCount
    precondition(at >= 0 && length >= 0, "no frame was opened here")
    guard let length = UInt32(exactly: length) else {
      truncate(to: at)
      return false
    }
    let header = FrameHeader(length: length, rawMethod: rawMethod, flags: flags, stream: stream, status: status)
    // `start` is nil after an allocation failure.
    if let start { header.store(to: start + at) }
    return true
  }

  /// Appends a complete error response, whose body is the message text.
  package mutating func appendErrorFrame(rawMethod: UInt16, stream: UInt32, code: StatusCode, message: String) {
    let at = openFrame()
    append(message)
    closeFrame(
      at: at, rawMethod: rawMethod, flags: FrameFlags.response | FrameFlags.endOfStream, stream: stream,
      status: code.rawValue)
  }
}
