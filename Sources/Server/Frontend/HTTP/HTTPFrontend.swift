// The HTTP/1.1 frontend: parses requests incrementally and dispatches them to the endpoints or the JSON gateway. A
// connection has one request in flight at a time, and pipelined requests wait.
import NeedletailMVCC
import NeedletailTransport

struct HTTPFrontend: Frontend {
  var queue = GatewayQueue()
  /// Separate from `Calls.deadlines`, whose tickets end with one response: these cover every phase of an exchange.
  var deadlines = CallDeadlines()
  /// The generations of connections that have opened a stream that requires a leader, by their slots.
  var leaderStreams: [UInt32: UInt32]?
  let date = HTTPDate()
  /// For a call's request as protobuf, and its response as JSON.
  let spareMessage = SpareBuffer()
  let spareText = SpareBuffer()

  static var headLimit: Int { 16 << 10 }
  /// The size limit of a request's JSON. It allows for base64, which adds a third, and for white space and field names.
  let textMax: Int

  init(_ context: FrontendContext) { textMax = Self.textMax(requestBytesMax: context.requestBytesMax) }

  static func textMax(requestBytesMax: Int) -> Int { requestBytesMax * 2 + 64 << 10 }

  mutating func receive(_ calls: inout Calls, _ connection: ConnectionPointer, _ bytes: UnsafeRawBufferPointer) -> Int {
    defer { connection.pointee.heldBytes = HTTPConnection.of(connection)?.heldBytes ?? 0 }
    var consumed = 0
    // Runs at least once, even without input, because a stream may have buffered messages.
    repeat {
      let rest = UnsafeRawBufferPointer(rebasing: bytes[consumed...])
      if let exchange = HTTPConnection.of(connection)?.exchange {
        guard let taken = continueExchange(&calls, connection, exchange, rest) else { return consumed }
        consumed += taken
      } else if let exchange = HTTPConnection.of(connection)?.v2 {
        guard let taken = continueExchange(&calls, connection, exchange, rest) else { return consumed }
        consumed += taken
      } else if HTTPConnection.of(connection)?.page != nil {
        if !rest.isEmpty { connection.pointee.hold() }
        return consumed
      } else {
        guard connection.pointee.mayRespond, !rest.isEmpty else { return consumed }
        guard let taken = takeHead(&calls, connection, rest) else { return consumed }
        consumed += taken
      }
    } while consumed < bytes.count && !connection.pointee.isFinishing
    return connection.pointee.isFinishing ? bytes.count : consumed
  }

  /// Continues the request in flight. Nil if it can consume nothing more now.
  private mutating func continueExchange(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: HTTPExchange, _ rest: UnsafeRawBufferPointer
  ) -> Int? {
    switch (exchange.phase, exchange.responseOptions.socket) {
    case (.chunks(let range), _) where !range.isWaiting:
      advance(&calls, connection, exchange, range)
      return connection.pointee.isProducing ? nil : 0
    case (_, let socket?): return takeFrames(&calls, connection, exchange, socket, rest)
    case (.body, nil): return rest.isEmpty ? nil : takeBody(&calls, connection, exchange, rest)
    case (.streaming, nil): return takeStreamed(&calls, connection, exchange, rest)
    case (.queued, nil), (.waiting, nil), (.chunks, nil):
      // Consume empty lines after the request. Holding them would stop reading, and a disconnect would go unnoticed.
      if exchange.reader.isComplete, case let skipped = HTTPSyntax.emptyLineBytes(rest), skipped > 0 { return skipped }
      // A pipelined request, or more of a stream's body, stays in the input buffer, and reading stops.
      if !rest.isEmpty { connection.pointee.hold() }
      return nil
    }
  }

  /// Parses one request's headers and begins the request. Nil if they are incomplete.
  private mutating func takeHead(_ calls: inout Calls, _ connection: ConnectionPointer, _ rest: UnsafeRawBufferPointer)
    -> Int?
  {
    // Consume leading empty lines separately, so that they do not count as an incomplete request.
    if case let skipped = HTTPSyntax.emptyLineBytes(rest), skipped > 0 { return skipped }
    do throws(HTTPRequestHeader.Rejection) {
      guard let head = try HTTPRequestHeader.parse(rest, limit: HTTPFrontend.headLimit) else { return nil }
      connection.pointee.greet()
      begin(&calls, connection, head)
      return head.byteCount
    } catch {
      reject(connection, error.status, error.reason + "\n")
      return rest.count
    }
  }

  private mutating func begin(_ calls: inout Calls, _ connection: ConnectionPointer, _ head: HTTPRequestHeader) {
    var responseOptions = responseOptions(&calls, of: head)
    let gateway = calls.context.http.servesGateway ? GatewayRoute.find(head.path) : nil
    let isV2 = gateway == nil && isV2(&calls, head)
    // Only gateway POSTs and v2 requests have their body read. Any other body closes the connection after the response.
    if head.hasBody, !isV2, gateway == nil || !head.method.equals("POST") {
      responseOptions.keepsAlive = false
    }
    if connection.pointee.isOverLimit {
      // The health and metrics endpoints stay available to monitoring at the connection limit.
      guard gateway == nil, !isV2 else { return reject(connection, 503, "too many connections\n") }
      responseOptions.keepsAlive = false
    }
    // The usual request of a program needs no check, and so no strings.
    if !head.origin.isEmpty || isV2 || calls.context.http.browsers.hosts != nil,
      let (code, text) = calls.context.http.browsers.rejection(of: .init(head, connection, isV2: isV2))
    {
      responseOptions.keepsAlive = false
      return respond(connection, responseOptions, code, text)
    }
    if let path = CleanPath.of(head.path) {
      if head.hasBody { responseOptions.keepsAlive = false }
      let query = head.query.isEmpty ? "" : "?" + String(decoding: head.query, as: UTF8.self)
      return respond(connection, responseOptions, 301, "", type: nil, fields: "Location: \(path)\(query)\r\n")
    }
    let role = calls.context.http.roles.role(of: connection)
    if head.method.equals("OPTIONS"), role != .calls {
      return respond(connection, responseOptions, 200, "", type: nil)
    }
    switch role {
    case .calls: return respond(connection, responseOptions, 404, "404 page not found\n")
    case .metrics: return page(&calls, connection, head, responseOptions, isMetricsOnly: true)
    case .everything, .http: break
    }
    if isV2 { return beginV2(&calls, connection, head, responseOptions) }
    guard let gateway else { return page(&calls, connection, head, responseOptions, isMetricsOnly: false) }
    beginCall(&calls, connection, head, responseOptions, gateway)
  }

  private func responseOptions(_ calls: inout Calls, of head: HTTPRequestHeader) -> HTTPResponseOptions {
    var responseOptions = HTTPResponseOptions()
    responseOptions.keepsAlive = head.keepsAlive
    responseOptions.isHead = head.method.equals("HEAD")
    responseOptions.supportsChunked = head.minorVersion >= 1
    responseOptions.allowedOrigin = calls.context.http.browsers.allowedOrigin(
      String(decoding: head.origin, as: UTF8.self))
    return responseOptions
  }

  /// Sends an error and closes the connection, for a request that cannot be read any further.
  func reject(_ connection: ConnectionPointer, _ code: Int, _ text: String) {
    var responseOptions = HTTPResponseOptions()
    responseOptions.keepsAlive = false
    respond(connection, responseOptions, code, text)
  }

  /// On shutdown, the request in flight is the connection's last. It may complete within the grace period, but an
  /// open-ended stream fails immediately. Returns true if the end of the response will close the connection.
  mutating func stopping(_ calls: inout Calls, _ connection: ConnectionPointer) -> Bool {
    if let exchange = HTTPConnection.of(connection)?.v2 { stopping(&calls, connection, exchange) }
    guard let exchange = HTTPConnection.of(connection)?.exchange else { return false }
    exchange.responseOptions.keepsAlive = false
    switch exchange.phase {
    case .body: fail(&calls, connection, exchange, .stopped, closing: true)
    case .queued:
      leaveQueue(connection, exchange)
      fail(&calls, connection, exchange, .stopped, closing: true)
    case .streaming where exchange.rpc == .snapshot: return true
    case .streaming: failStream(&calls, connection, exchange, .stopped)
    case .waiting, .chunks: break
    }
    return false
  }

  /// Fails pending calls and streams. A partly sent range cannot carry an error, and is truncated by the close.
  mutating func gracePeriodExpired(_ calls: inout Calls, _ connection: ConnectionPointer) {
    if let exchange = HTTPConnection.of(connection)?.v2 {
      return fail(&calls, connection, exchange, V2Failure(.raft, StatusError.stopped.message))
    }
    guard let exchange = HTTPConnection.of(connection)?.exchange else { return }
    switch exchange.phase {
    case .waiting: fail(&calls, connection, exchange, .stopped, closing: true)
    case .streaming: failStream(&calls, connection, exchange, .stopped)
    case .body, .queued, .chunks: break
    }
  }

  mutating func closed(_ calls: inout Calls, _ connection: ConnectionPointer) {
    let state = HTTPConnection.removed(from: connection)
    if let exchange = state?.v2 { closed(&calls, exchange) }
    guard let exchange = state?.exchange else { return }
    finishPending(&calls, connection, exchange, .cancelled)
    exchange.text.free()
    clearDeadline(exchange)
    switch exchange.phase {
    case .streaming:
      endResponseStream(&calls, exchange)
      exchange.stream.finished(&calls, .cancelled, connection)
    case .chunks(let range):
      range.finished(&calls, .cancelled, responseBytes: range.bytesSent)
    case .body, .queued, .waiting: break
    }
  }

  mutating func abandoned(_ calls: inout Calls, _ connection: ConnectionPointer, _ reason: AbandonReason) {
    if reason == .left { return leave(&calls, connection) }
    if let exchange = HTTPConnection.of(connection)?.v2, exchange.hasBegun { return connection.pointee.finish() }
    guard let exchange = HTTPConnection.of(connection)?.exchange else {
      return reject(connection, 408, "the request was not finished\n")
    }
    if let socket = exchange.responseOptions.socket {
      return socket.close(connection, reason == .truncated ? .protocolError : .policyViolation)
    }
    // An error can be sent only while the body is being read; later, a response may have begun.
    guard case .body = exchange.phase else { return connection.pointee.finish() }
    switch reason {
    case .truncated: fail(&calls, connection, exchange, StatusError(.invalidArgument, "unexpected EOF"), closing: true)
    case .stalled, .greetingTimeout, .left: reject(connection, 408, "the request was not finished\n")
    }
  }
}

extension BrowserPolicy.Request {
  init(_ head: HTTPRequestHeader, _ connection: ConnectionPointer, isV2: Bool = false) {
    self.init(
      origin: String(decoding: head.origin, as: UTF8.self), host: String(decoding: head.host, as: UTF8.self),
      isSecure: connection.pointee.isSecure, isV2OnLoopback: isV2 && connection.pointee.client.name.address.isLoopback)
  }
}

/// Lets small calls use the same memory in turn.
final class SpareBuffer {
  @exclusivity(unchecked) private var kept = OutBuffer.fallible

  deinit { kept.free() }

  func take() -> OutBuffer { exchange(&kept, with: .fallible) }

  func giveBack(_ buffer: inout OutBuffer) {
    buffer.removeAll()
    if buffer.capacity <= 16 << 10, kept.capacity == 0 { kept = buffer } else { buffer.free() }
  }
}
