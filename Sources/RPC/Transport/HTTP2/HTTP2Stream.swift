// A stream's record, with its buffered request and response bytes. It is trivial memory from the reactor's pool,
// accessed by pointer.
import NeedletailSystem

package typealias HTTP2StreamPointer = UnsafeMutablePointer<HTTP2Stream>

/// The flags are inlinable. Otherwise another module would build a literal like `[.closed, .ending]` with the generic
/// initializer, which allocates and costs an eighth of the time of a gRPC range request.
@frozen @usableFromInline
package struct HTTP2StreamFlags: OptionSet, Sendable {
  @usableFromInline package let rawValue: UInt32
  @inlinable package init(rawValue: UInt32) { self.rawValue = rawValue }

  /// The request headers are complete.
  @inlinable package static var hasHead: Self { Self(rawValue: 1 << 0) }
  @inlinable package static var isPost: Self { Self(rawValue: 1 << 1) }
  /// Its content type is gRPC's.
  @inlinable package static var isGRPC: Self { Self(rawValue: 1 << 2) }
  /// The client has sent its last byte.
  @inlinable package static var clientEnded: Self { Self(rawValue: 1 << 3) }
  /// In the session's queue of streams with something to serve.
  static var queued: Self { Self(rawValue: 1 << 4) }
  /// The stream is closed, and nothing more can be sent.
  @inlinable package static var closed: Self { Self(rawValue: 1 << 5) }
  /// The response headers have been sent.
  @inlinable package static var begun: Self { Self(rawValue: 1 << 6) }
  /// The trailers follow once the buffered bytes are sent.
  @inlinable package static var ending: Self { Self(rawValue: 1 << 7) }
  /// The frontend has completed the response. Further request data is discarded.
  @inlinable package static var responded: Self { Self(rawValue: 1 << 8) }
  /// In the session's queue of streams with something to send.
  static var sends: Self { Self(rawValue: 1 << 9) }
  /// Reasons to reject a request before it is served.
  static var headersTooLarge: Self { Self(rawValue: 1 << 10) }
  static var messageTooLarge: Self { Self(rawValue: 1 << 11) }
  static var bufferLimitExceeded: Self { Self(rawValue: 1 << 12) }
  static var badTimeout: Self { Self(rawValue: 1 << 13) }
  /// Set by the frontend: the stream's single request has been passed to a handler.
  @inlinable package static var served: Self { Self(rawValue: 1 << 14) }
  /// The `hasleader` metadata: the call is to fail if the member has no leader.
  @inlinable package static var requiresLeader: Self { Self(rawValue: 1 << 15) }
  /// The call's wait has ended, but it was put back in the ready queue because the client has unread responses.
  @inlinable package static var isPostponed: Self { Self(rawValue: 1 << 16) }
  /// A request for an HTTP endpoint or the JSON gateway. Its DATA frames hold a body, not gRPC messages.
  @inlinable package static var isHTTP: Self { Self(rawValue: 1 << 17) }
  /// The stream's next request message is large, and waits for the server to grant it a receive window.
  static var awaitsWindow: Self { Self(rawValue: 1 << 18) }
  /// The HTTP response has been sent in full. The stream stays open until the client ends its request.
  static var discardsBody: Self { Self(rawValue: 1 << 19) }

  /// Stored in the four highest bits, so that it is copied from cached headers with the other flags, at no cost.
  @inlinable package var clientVersion: ClientAPIVersion { ClientAPIVersion(index: Int(rawValue &>> 28)) }

  init(_ version: ClientAPIVersion) { self.init(rawValue: UInt32(version.index) << 28) }
}

/// The compression of a client's messages.
package enum HTTP2Encoding: UInt8, Sendable {
  case identity
  case gzip
  case unknown
}

package struct HTTP2Stream {
  package let id: UInt32
  package var flags: HTTP2StreamFlags = []
  package var route = HTTP2Route()
  package var encoding = HTTP2Encoding.identity
  /// The call's deadline and the time of the last activity, on the reactor's clock.
  package var deadline_ns: UInt64 = 0
  package var active_ms: UInt64 = 0
  /// For the frontend: a call that has started but has not reached its handler. Otherwise empty.
  package var pending = CallPast()
  /// The frontend's state for a long-lived stream.
  package var owner: UnsafeMutableRawPointer?

  /// Received and not served: [inputStart, input.count), messages with their prefixes.
  var input = OutBuffer.fallible
  var inputStart = 0
  /// Received bytes that no WINDOW_UPDATE has returned to the client yet.
  var unconsumed = 0
  /// The Content-Length, or -1 if absent, and the number of bytes received.
  var announcedBytes = -1
  var receivedBytes = 0
  /// The size of the large request message for which the stream has been granted a window; 0 for none.
  var reservedBytes = 0
  /// The bytes charged to the memory budget for the stream's record and headers; 0 for an exempt stream.
  var overheadBytes = 0
  /// The header fields of a request that may be HTTP, as lines.
  var fields = OutBuffer()
  /// The path of a request that has no route.
  var path = OutBuffer()
  /// The auth token, stored only if the pool `keepsTokens`.
  package internal(set) var token = OutBuffer()
  /// The token came from the `token` field rather than `authorization`.
  var hasOwnToken = false
  /// A gateway forwarded the request, so the connection's certificate does not identify the caller.
  package internal(set) var isForwarded = false
  /// Response bytes that wait for a window: [heldStart, held.count).
  var held = OutBuffer.fallible
  var heldStart = 0
  /// The stream's send window minus the initial window.
  var credit = 0
  /// The status for the trailers.
  package internal(set) var code: UInt32 = 0
  /// The error message, encoded for the `grpc-message` field.
  var text = OutBuffer()

  /// Links in the session's ready queue. The closed list and the pool's free list use only `next`.
  var previous: HTTP2StreamPointer?
  var next: HTTP2StreamPointer?
  /// Links in the session's list of open streams and in its hash table.
  var previousOpen: HTTP2StreamPointer?
  var nextOpen: HTTP2StreamPointer?
  var sameBucket: HTTP2StreamPointer?
  /// Links in the session's send queue.
  var previousSending: HTTP2StreamPointer?
  var nextSending: HTTP2StreamPointer?

  init(id: UInt32) { self.id = id }

  /// Whether a reset is the normal way to end the stream, as for an established watch. Any other reset wastes work.
  var isResetExpected: Bool { (route.isStream && owner != nil) || flags.contains(.discardsBody) }

  /// The stream's single request has been passed to a handler, which has not responded yet.
  @inline(__always)
  package var isAwaitingResponse: Bool {
    let both: HTTP2StreamFlags = [.served, .ending]
    return flags.rawValue & both.rawValue == HTTP2StreamFlags.served.rawValue
  }

  package var heldBytes: Int { held.count &- heldStart }
  var waitingBytes: Int { input.count &- inputStart }

  /// The length in the next message's prefix; 0 if the prefix is incomplete.
  var nextLength: Int {
    guard waitingBytes >= GRPCPrefix.byteCount, let start = input.start else { return 0 }
    return GRPCPrefix.length(start + inputStart)
  }

  /// Whether the next message is incomplete.
  var needsMore: Bool {
    let count = waitingBytes
    guard count >= GRPCPrefix.byteCount, let start = input.start else { return true }
    return count &- GRPCPrefix.byteCount < GRPCPrefix.length(start + inputStart)
  }
}

/// The prefix of every gRPC message: a compression flag byte and a big-endian length.
package enum GRPCPrefix {
  package static var byteCount: Int { 5 }

  @inline(__always)
  static func length(_ prefix: UnsafeRawPointer) -> Int {
    Int(UInt32(bigEndian: prefix.loadUnaligned(fromByteOffset: 1, as: UInt32.self)))
  }

  @inline(__always)
  static func store(_ length: Int, to target: UnsafeMutableRawPointer) {
    target.storeBytes(of: 0, as: UInt8.self)
    target.storeBytes(of: UInt32(truncatingIfNeeded: length).bigEndian, toByteOffset: 1, as: UInt32.self)
  }
}

extension OutBuffer {
  /// Appends the prefix for a message of `length` bytes.
  package mutating func appendMessagePrefix(_ length: Int) {
    GRPCPrefix.store(length, to: reserve(GRPCPrefix.byteCount))
    advance(GRPCPrefix.byteCount)
  }

  /// Fills in a prefix that was appended before the message's length was known.
  package mutating func setMessagePrefix(_ length: Int, at: Int) {
    guard let start, at >= 0, at + GRPCPrefix.byteCount <= count else { return }
    GRPCPrefix.store(length, to: start + at)
  }
}
