// The state of an HTTP/1.1 request whose body or response is pending. Only the reactor's thread accesses it. No
// access to a field calls code that uses the same field, so those of every request skip the run-time exclusivity check.
import NeedletailServices
import NeedletailTransport

/// The HTTP state of a connection, created by the first request that needs it.
final class HTTPConnection {
  @exclusivity(unchecked) var exchange: HTTPExchange?
  /// Set instead of `exchange` for a v2 API request.
  @exclusivity(unchecked) var v2: V2Exchange?
  /// Set instead of `exchange` for a health check that waits for ReadIndex.
  @exclusivity(unchecked) var page: WaitingEndpointRequest?
  /// Numbers the exchanges, so that a late response is not mistaken for that of the next exchange.
  @exclusivity(unchecked) var lastNumber: UInt32 = 0

  var heldBytes: Int {
    (exchange?.text.capacity ?? 0) + (exchange?.responseOptions.socket?.message.capacity ?? 0)
      + (v2?.text.capacity ?? 0)
  }

  func begin(_ route: GatewayRoute, _ responseOptions: HTTPResponseOptions, _ head: HTTPRequestHeader, now_ns: UInt64)
    -> HTTPExchange
  {
    lastNumber &+= 1
    let next = HTTPExchange(lastNumber, route, responseOptions, head.body, startedAt_ns: now_ns)
    next.requiresLeader = head.requiresLeader
    exchange = next
    return next
  }

  static func of(_ connection: ConnectionPointer) -> HTTPConnection? {
    guard case .http(let kept?) = connection.pointee.payload else { return nil }
    return Unmanaged<HTTPConnection>.fromOpaque(kept).takeUnretainedValue()
  }

  static func made(for connection: ConnectionPointer) -> HTTPConnection {
    if let found = of(connection) { return found }
    let made = HTTPConnection()
    connection.pointee.keep(.http(Unmanaged.passRetained(made).toOpaque()))
    return made
  }

  /// Detaches the state from the connection and returns it.
  static func removed(from connection: ConnectionPointer) -> HTTPConnection? {
    guard case .http(let kept?) = connection.pointee.payload else { return nil }
    connection.pointee.keep(.http(nil))
    return Unmanaged<HTTPConnection>.fromOpaque(kept).takeRetainedValue()
  }
}

struct WaitingEndpointRequest {
  let number: UInt32
  let request: EndpointRequest
}

/// The properties of a request that determine how its response is sent.
struct HTTPResponseOptions {
  var keepsAlive = true
  var isHead = false
  /// The client supports chunked transfer encoding.
  var supportsChunked = true
  /// The value of Access-Control-Allow-Origin, if any.
  var allowedOrigin: String?
  /// If set, responses are sent as WebSocket messages.
  var socket: GatewaySocket?
}

final class HTTPExchange {
  enum Phase {
    /// The body is incomplete.
    case body
    /// Waiting for a permit: see `GatewayPermits`.
    case queued
    /// Waiting for another thread's response, or for ReadIndex.
    case waiting
    /// A streaming call is open.
    case streaming
    /// A large range waits for its slot, or is sent in chunks.
    case chunks(ChunkedRange)
  }

  /// From the Grpc-Timeout header.
  enum Deadline {
    /// `ticket` belongs to `HTTPFrontend.deadlines`.
    case at(ns: UInt64, ticket: UInt32)
    case malformed(StatusError)
  }

  let number: UInt32
  let route: GatewayRoute
  var rpc: RPC { route.rpc }
  @exclusivity(unchecked) var responseOptions: HTTPResponseOptions
  var startedAt_ns: UInt64
  @exclusivity(unchecked) var phase = Phase.body
  /// Not empty if the call has started but has not reached its handler. The end of the exchange then finishes it.
  @exclusivity(unchecked) var pending = CallPast()
  @exclusivity(unchecked) var reader: HTTPBodyReader
  /// Body bytes that have been received but not parsed.
  @exclusivity(unchecked) var text = OutBuffer.fallible
  /// `text` is compressed with gzip.
  var isPacked = false
  /// The response headers have been written.
  var hasBegun = false
  /// For a large range: no key-value pair has been written yet.
  var isFirstPair = true
  /// The auth token, kept only if it may be needed.
  var token: [UInt8] = []
  var requiresLeader = false
  @exclusivity(unchecked) var deadline: Deadline?
  /// The call's permit, if concurrent calls are limited.
  var place: GatewayPermit?

  /// For a streaming call. Replaced when the stream opens.
  @exclusivity(unchecked) var stream: StreamState
  /// For a snapshot: the request in flight, or the one to make when the output has drained.
  var snapshot: SnapshotRequest?

  init(
    _ number: UInt32, _ route: GatewayRoute, _ responseOptions: HTTPResponseOptions,
    _ body: HTTPRequestHeader.BodyLength,
    startedAt_ns: UInt64
  ) {
    self.number = number
    self.route = route
    self.responseOptions = responseOptions
    self.startedAt_ns = startedAt_ns
    reader = HTTPBodyReader(body)
    stream = StreamState(route.rpc, startedAt_ns: startedAt_ns, responses: nil)
  }

  deinit { text.free() }

  var timeout_ms: UInt32 {
    if case .at(let deadline_ns, _) = deadline { Call.timeout_ms(from: startedAt_ns, to: deadline_ns) } else { 0 }
  }

  /// The pending call. From here on, the caller must finish it.
  func takeCall() -> Call {
    assert(!pending.isEmpty)
    pending = CallPast()
    return Call(rpc, startedAt_ns: startedAt_ns, timeout_ms: timeout_ms)
  }

  /// No more requests will be added to `text`.
  var isBodyComplete: Bool { responseOptions.socket?.isRequestComplete ?? reader.isComplete }

  /// False once the exchange has ended.
  func isCurrent(on connection: ConnectionPointer) -> Bool { HTTPConnection.of(connection)?.exchange === self }

  /// Decompresses `text`, to at most `limit` bytes. The caller frees the result.
  func unpacked(limit: Int) throws(StatusError) -> OutBuffer {
    var plain = OutBuffer.fallible
    var failure = StatusError.outOfMemory
    do {
      try Gunzip.unpack(text.bytes, limit: limit, into: &plain)
      if !plain.isRejected { return plain }
    } catch {
      failure = error == .tooLarge ? .requestTooLarge : StatusError(.invalidArgument, "gzip: invalid data")
    }
    plain.free()
    throw failure
  }
}
