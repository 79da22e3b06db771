// One stream's record: what has come of its request and what has not left of its answer. Trivial memory from the
// reactor's pool, reached by pointer.
import NeedletailBytes

package typealias HTTP2StreamPointer = UnsafeMutablePointer<HTTP2Stream>

/// Inlinable, because across the module's border a literal like `[.closed, .ending]` is built by the generic, allocating initialiser
/// otherwise: an eighth of what a range costs over gRPC.
@frozen @usableFromInline
package struct HTTP2StreamFlags: OptionSet, Sendable {
  @usableFromInline package let rawValue: UInt32
  @inlinable package init(rawValue: UInt32) { self.rawValue = rawValue }

  /// The request's head is whole.
  @inlinable package static var hasHead: Self { Self(rawValue: 1 << 0) }
  @inlinable package static var isPost: Self { Self(rawValue: 1 << 1) }
  /// Its content type is gRPC's.
  @inlinable package static var isGRPC: Self { Self(rawValue: 1 << 2) }
  /// The client has sent its last byte.
  @inlinable package static var clientEnded: Self { Self(rawValue: 1 << 3) }
  /// In the session's queue of streams with something to serve.
  static var queued: Self { Self(rawValue: 1 << 4) }
  /// HTTP/2 has done with it: nothing can be sent any more.
  @inlinable package static var closed: Self { Self(rawValue: 1 << 5) }
  /// The answer's head is out.
  @inlinable package static var begun: Self { Self(rawValue: 1 << 6) }
  /// Behind what is held, the trailers.
  @inlinable package static var ending: Self { Self(rawValue: 1 << 7) }
  /// The answer is complete, as far as the frontend goes: what the client still sends is thrown away.
  @inlinable package static var answered: Self { Self(rawValue: 1 << 8) }
  /// In the session's queue of streams with something to send.
  static var sends: Self { Self(rawValue: 1 << 9) }
  /// What ends a request before it is served.
  static var headTooLarge: Self { Self(rawValue: 1 << 10) }
  static var messageTooLarge: Self { Self(rawValue: 1 << 11) }
  static var tooMuchWaiting: Self { Self(rawValue: 1 << 12) }
  static var badTimeout: Self { Self(rawValue: 1 << 13) }
  /// The frontend's: its one request is with a handler.
  @inlinable package static var served: Self { Self(rawValue: 1 << 14) }
  /// Its client wants to be told when nobody leads.
  @inlinable package static var wantsLeader: Self { Self(rawValue: 1 << 15) }
  /// The call has waited for the leader or the disk, and does not wait again.
  @inlinable package static var hasWaited: Self { Self(rawValue: 1 << 16) }
  /// A request for a page or the JSON gateway. Its DATA frames hold a body, not gRPC messages.
  @inlinable package static var isHTTP: Self { Self(rawValue: 1 << 17) }
  /// Its large message waits for a window.
  static var awaitsWindow: Self { Self(rawValue: 1 << 18) }
  /// The HTTP response has been sent in full. The stream stays open until the client ends its request.
  static var discardsBody: Self { Self(rawValue: 1 << 19) }
}

/// How a client's messages are packed.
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
  /// How long the client waits; 0 = for ever.
  package var timeout_ns: UInt64 = 0
  /// When it no longer does, and when something last happened, on the reactor's clock.
  package var deadline_ns: UInt64 = 0
  package var active_ms: UInt64 = 0
  /// The frontend's own, for streams that last.
  package var owner: UnsafeMutableRawPointer?

  /// Received and not served: [inputStart, input.count), messages with their prefixes.
  var input = OutBuffer.refusable
  var inputStart = 0
  /// Received bytes that the client does not know to be taken in yet.
  var unconsumed = 0
  /// How many bytes its head announced, -1 = it did not say, and how many have come.
  var announcedBytes = -1
  var receivedBytes = 0
  /// The size of the large message that it has been given a window for.
  var reservedBytes = 0
  /// What the stream itself counts against the memory budget.
  var overheadBytes = 0
  /// The header fields of a request that may be HTTP, as lines.
  var fields = OutBuffer()
  /// The path of a request that leads nowhere.
  var path = OutBuffer()
  /// What the client proves by who it is, where that is wanted.
  package internal(set) var token = OutBuffer()
  /// `token` rather than `authorization`.
  var hasOwnToken = false
  /// It is passed on for somebody else: the connection's certificate is not his.
  package internal(set) var isPassedOn = false
  /// Answer bytes that wait for a window: [heldStart, held.count).
  var held = OutBuffer.refusable
  var heldStart = 0
  /// What the client's window differs by from that of a new stream.
  var credit = 0
  var code: UInt32 = 0
  /// The error's text as it goes into a header field.
  var text = OutBuffer()

  /// In the session's queue of those to serve; or its list of closed streams, or the pool, which need no way back.
  var previous: HTTP2StreamPointer?
  var next: HTTP2StreamPointer?
  /// In the session's list of open streams, and in its table.
  var previousOpen: HTTP2StreamPointer?
  var nextOpen: HTTP2StreamPointer?
  var sameBucket: HTTP2StreamPointer?
  /// In its queue of those with something to send.
  var previousSending: HTTP2StreamPointer?
  var nextSending: HTTP2StreamPointer?

  init(id: UInt32) { self.id = id }

  /// Whether a reset is how its client properly ends it: a watch, say, that was served. Any other lost its request, or its answer.
  var mayEndAnyTime: Bool { (route.isStream && owner != nil) || flags.contains(.discardsBody) }

  /// Its one request is with a handler, and nothing has come back.
  @inline(__always)
  package var isUnanswered: Bool {
    let both: HTTP2StreamFlags = [.served, .ending]
    return flags.rawValue & both.rawValue == HTTP2StreamFlags.served.rawValue
  }

  package var heldBytes: Int { held.count &- heldStart }
  var waitingBytes: Int { input.count &- inputStart }

  /// What the next message's prefix says.
  var nextLength: Int {
    guard waitingBytes >= GRPCPrefix.byteCount, let start = input.start else { return 0 }
    return GRPCPrefix.length(start + inputStart)
  }

  /// Whether the next message is not whole yet.
  var needsMore: Bool {
    let count = waitingBytes
    guard count >= GRPCPrefix.byteCount, let start = input.start else { return true }
    return count &- GRPCPrefix.byteCount < GRPCPrefix.length(start + inputStart)
  }
}

/// What stands before every message: a byte that says whether it is compressed, and its length, big-endian.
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
  /// A message of so many bytes follows.
  package mutating func appendMessagePrefix(_ length: Int) {
    GRPCPrefix.store(length, to: reserve(GRPCPrefix.byteCount))
    advance(GRPCPrefix.byteCount)
  }

  /// Says the length of a message whose prefix was appended before it was known.
  package mutating func setMessagePrefix(_ length: Int, at: Int) {
    guard let start, at >= 0, at + GRPCPrefix.byteCount <= count else { return }
    GRPCPrefix.store(length, to: start + at)
  }
}
