// Splits received bytes into frames, in place.
//
// A length over the limit is rejected as soon as the header arrives, so a sender cannot make the receiver buffer more
// than the limit.

/// A framing error. It closes the connection, because later frame boundaries are unknown.
package enum FrameError: Error, Equatable, Sendable, CustomStringConvertible {
  case bodyTooLarge(length: UInt32, limit: Int)
  case responseFromClient
  case requestFromServer
  case unknownFlags(UInt16)
  case reservedStream

  /// The code for the error response on stream 0.
  package var code: StatusCode {
    switch self {
    case .bodyTooLarge: .resourceExhausted
    case .responseFromClient, .requestFromServer, .unknownFlags, .reservedStream: .invalidArgument
    }
  }

  package var description: String {
    switch self {
    case .bodyTooLarge(let length, let limit): "frame body of \(length) bytes is over the limit of \(limit)"
    case .responseFromClient: "a client's frame has the answer flag"
    case .requestFromServer: "a server's frame lacks the answer flag"
    case .unknownFlags(let flags): "frame has unknown flags 0x\(String(flags, radix: 16))"
    case .reservedStream: "stream 0 carries no requests"
    }
  }
}

/// One frame in the received bytes.
package struct Frame {
  package let header: FrameHeader
  /// In place; valid as long as the received bytes are.
  package let body: UnsafeRawBufferPointer

  @inlinable @inline(__always)
  package init(header: FrameHeader, body: UnsafeRawBufferPointer) {
    self.header = header
    self.body = body
  }
}

/// A cursor over received bytes. A trivial struct; it borrows the bytes. Invariant: 0 ≤ consumed ≤ bytes.count.
package struct FrameParser {
  package enum Side: Sendable {
    /// Receives requests.
    case server
    /// Receives responses.
    case client
  }

  @usableFromInline let bytes: UnsafeRawBufferPointer
  @usableFromInline let side: Side
  @usableFromInline let bodyLimit: Int
  /// The size of the frames returned so far. The remaining bytes are not yet parsed.
  package private(set) var consumed = 0

  @inlinable
  package init(_ bytes: UnsafeRawBufferPointer, side: Side, bodyLimit: Int) {
    self.bytes = bytes
    self.side = side
    self.bodyLimit = bodyLimit
  }

  /// The next whole frame, or nil when more bytes are needed.
  @inlinable @inline(__always)
  package mutating func next() throws(FrameError) -> Frame? {
    let left = bytes.count &- consumed
    guard left >= FrameHeader.byteCount, let start = bytes.baseAddress else { return nil }
    let header = FrameHeader(loading: start + consumed)
    try check(header)
    let size = FrameHeader.byteCount &+ Int(truncatingIfNeeded: header.length)
    guard left >= size else { return nil }
    let body = UnsafeRawBufferPointer(
      start: start + consumed + FrameHeader.byteCount, count: size &- FrameHeader.byteCount)
    consumed = consumed &+ size
    return Frame(header: header, body: body)
  }

  /// Whether another complete header follows.
  @inlinable package var hasMore: Bool { bytes.count &- consumed >= FrameHeader.byteCount }

  /// Moves the cursor back, so that `next` returns the frames from `offset` again.
  @inlinable @inline(__always)
  package mutating func rewind(to offset: Int) {
    assert(offset >= 0 && offset <= consumed)
    consumed = offset
  }

  @inlinable @inline(__always)
  func check(_ header: FrameHeader) throws(FrameError) {
    if _slowPath(Int(header.length) > bodyLimit) { throw .bodyTooLarge(length: header.length, limit: bodyLimit) }
    if _slowPath(header.flags & ~FrameFlags.known != 0) { throw .unknownFlags(header.flags) }
    switch side {
    case .server:
      if _slowPath(header.isResponse) { throw .responseFromClient }
      if _slowPath(header.stream == 0) { throw .reservedStream }
    case .client:
      if _slowPath(!header.isResponse) { throw .requestFromServer }
    }
  }

  /// The size of the frame at the cursor, including its header, or 16 while the header is incomplete. For sizing the
  /// receive buffer after `next()` returned nil.
  package var wanted: Int {
    guard bytes.count &- consumed >= FrameHeader.byteCount, let start = bytes.baseAddress else {
      return FrameHeader.byteCount
    }
    return FrameHeader.byteCount &+ Int(FrameHeader(loading: start + consumed).length)
  }
}
