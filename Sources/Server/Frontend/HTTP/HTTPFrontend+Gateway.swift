// Unary calls over the JSON gateway. The request is converted to protobuf and passed to the shared handlers, and the
// response is converted back to JSON.
import NeedletailMember
import NeedletailTransport

extension HTTPFrontend {
  mutating func beginCall(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ head: HTTPRequestHeader,
    _ responseOptions: HTTPResponseOptions,
    _ found: GatewayRoute.Found
  ) {
    var responseOptions = responseOptions
    let isUpgrade = head.requestsWebSocket
    // A rejected request's body is not read, so the connection must close if there is one.
    func reject(_ code: Int, _ text: String) {
      if head.hasBody { responseOptions.keepsAlive = false }
      respond(connection, responseOptions, code, text)
    }
    guard case .route(let route) = found else { return reject(404, "Not Found\n") }
    guard isUpgrade || head.method.equals("POST") else { return reject(405, "Method Not Allowed\n") }
    // As in etcd: the gateway ignores client certificates, so it rejects a client that may be relying on one.
    if calls.isAuthEnabled, calls.context.usesCertificates, connection.pointee.certificateName != nil {
      return reject(
        400, "CommonName of client sending a request against gateway will be ignored and not used as expected\n")
    }
    if isUpgrade { return upgrade(&calls, connection, head, responseOptions, route) }
    if head.hasUnknownCoding { return reject(501, "unsupported content encoding\n") }
    if case .bytes(let count) = head.body, count > textMax {
      responseOptions.keepsAlive = false
      return respond(connection, responseOptions, StatusError.requestTooLarge)
    }
    let exchange = HTTPConnection.made(for: connection).begin(route, responseOptions, head, now_ns: calls.now_ns)
    noteLeaderRequirement(connection, exchange)
    exchange.isPacked = head.isPacked && !exchange.reader.isComplete
    if calls.keepsTokens { exchange.token = Array(head.authorization) }
    if !head.grpcTimeout.isEmpty { setDeadline(&calls, connection, exchange, timeout: head.grpcTimeout) }
    if head.expectsContinue, !exchange.reader.isComplete {
      connection.pointee.output.append("HTTP/1.1 100 Continue\r\n\r\n")
    }
    if exchange.reader.isComplete || (route.style == .stream && !exchange.isPacked) {
      begin(&calls, connection, exchange)
    } else {
      connection.pointee.isUnfinished = true
    }
  }

  /// Consumes body bytes, and starts the call when the body is complete.
  mutating func takeBody(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: HTTPExchange, _ bytes: UnsafeRawBufferPointer
  ) -> Int {
    guard let taken = read(&calls, connection, exchange, bytes, limit: textMax) else { return bytes.count }
    if exchange.reader.isComplete {
      connection.pointee.isUnfinished = false
      begin(&calls, connection, exchange)
    }
    return taken
  }

  /// Appends body bytes to the exchange's text. Fails the exchange and returns nil if the body is malformed or too
  /// large.
  mutating func read(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: HTTPExchange, _ bytes: UnsafeRawBufferPointer,
    limit: Int
  ) -> Int? {
    do throws(HTTPBodyReader.Failure) {
      let taken = try exchange.reader.take(bytes, limit: limit, into: &exchange.text)
      if exchange.text.isRejected {
        fail(&calls, connection, exchange, StatusError.outOfMemory, closing: true)
      } else if exchange.text.count > limit {
        fail(&calls, connection, exchange, StatusError.requestTooLarge, closing: true)
      } else {
        return taken
      }
    } catch {
      let what = error == .malformed ? "malformed chunked encoding" : "chunk extensions or trailers are too large"
      fail(&calls, connection, exchange, StatusError(.invalidArgument, what), closing: true)
    }
    return nil
  }

  // MARK: - Calls

  mutating func serve(_ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: HTTPExchange) {
    let outer = calls.enter(exchange.pending)
    defer { calls.leave(outer) }
    let lacksLeader = exchange.requiresLeader && calls.server.isLeaderless
    if let failure = deadlineFailure(exchange) ?? (lacksLeader ? .noLeader : nil) {
      return fail(&calls, connection, exchange, failure, closing: !exchange.reader.isComplete)
    }
    if exchange.route.style == .stream {
      let isEarly = calls.streamMustWait(connection, stream: exchange.number, requiresLeader: exchange.requiresLeader)
      return isEarly ? wait(&calls, connection, exchange) : openStream(&calls, connection, exchange)
    }
    var message = spareMessage.take()
    defer { spareMessage.giveBack(&message) }
    do { try decode(exchange, into: &message) } catch {
      return fail(&calls, connection, exchange, error, closing: false)
    }
    if _slowPath(calls.readsWait), calls.mustWait(exchange.rpc, message.bytes, connection, stream: exchange.number) {
      return wait(&calls, connection, exchange)
    }
    defer { if exchange.pending.isEmpty { exchange.text.free() } }
    var call = exchange.takeCall()
    call.body = message.bytes
    let mark = connection.pointee.output.count
    do throws(StatusError) {
      try calls.admit(call)
      let address = address(&calls, connection, exchange)
      exchange.phase = .waiting
      switch try calls.respond(exchange.rpc, message.bytes, connection, address) {
      case .responded:
        let size = connection.pointee.output.count - mark
        guard !connection.pointee.output.isRejected else { throw .outOfMemory }
        end(&calls, connection, exchange, connection.pointee.output.bytes.after(mark), at: mark)
        calls.finish(call, .ok, responseBytes: size, connection)
      case .deferred: break
      case .notInMemory:
        connection.pointee.output.truncate(to: mark)
        exchange.pending = try calls.waitForDisk(call, connection, id: exchange.number)
      case .chunked(let kind):
        connection.pointee.output.truncate(to: mark)
        try beginRange(&calls, connection, exchange, call, kind)
      }
    } catch {
      connection.pointee.output.truncate(to: mark)
      fail(&calls, connection, exchange, error, closing: false)
      calls.finish(call, error.code, responseBytes: error.message.utf8.count, connection)
    }
  }

  /// Suspends the call until a ReadIndex round has completed.
  private mutating func wait(_ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: HTTPExchange) {
    exchange.phase = .waiting
    do throws(StatusError) {
      exchange.pending = try calls.wait(connection, stream: exchange.number, requiresLeader: exchange.requiresLeader)
    } catch {
      fail(&calls, connection, exchange, error, closing: !exchange.reader.isComplete)
    }
  }

  /// Converts the request's JSON to protobuf. A compressed `exchange.text` is left compressed, so that a waiting call
  /// holds no more memory than its client has sent.
  private func decode(_ exchange: HTTPExchange, into message: inout OutBuffer) throws(StatusError) {
    var plain = exchange.isPacked ? try exchange.unpacked(limit: textMax) : nil
    defer { plain?.free() }
    do throws(JSONError) {
      let outcome = try JSONToProto.convert((plain ?? exchange.text).bytes, exchange.route.request, into: &message)
      if outcome == .incomplete { throw .truncated }
    } catch {
      throw StatusError(.invalidArgument, error.description)
    }
    if message.isRejected { throw .outOfMemory }
  }

  mutating func resume(
    _ calls: inout Calls, _ connection: ConnectionPointer, stream number: UInt32, _ failure: StatusError?
  ) {
    if let page = HTTPConnection.of(connection)?.page, page.number == number {
      return resume(&calls, connection, page.request, failure)
    }
    if let exchange = HTTPConnection.of(connection)?.v2, exchange.number == number {
      return resume(&calls, connection, exchange, failure)
    }
    guard let exchange = HTTPConnection.of(connection)?.exchange, exchange.number == number else { return }
    exchange.pending = calls.past
    if let failure { return fail(&calls, connection, exchange, failure, closing: !exchange.reader.isComplete) }
    // Resume reading, because the rest of the stream's body may have been held back during the wait.
    if exchange.route.style == .stream { connection.pointee.release() }
    serve(&calls, connection, exchange)
  }

  func address(_ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: HTTPExchange)
    -> ReplyAddress
  {
    var reply = calls.address(
      connection, method: exchange.rpc.methodNumber, stream: exchange.number, startedAt_ns: exchange.startedAt_ns)
    reply.timeout_ms = exchange.timeout_ms
    return reply
  }

  /// Ends the exchange, and resumes the requests that were held back.
  mutating func release(_ connection: ConnectionPointer, _ exchange: HTTPExchange) {
    exchange.text.free()
    clearDeadline(exchange)
    connection.pointee.isUnfinished = false
    connection.pointee.release()
    HTTPConnection.of(connection)?.exchange = nil
    // A call that waited ends outside `receive`, and an idle connection would keep its charge.
    connection.pointee.heldBytes = 0
  }

  /// Responds with a protobuf message, converted to JSON. That replaces the connection's output from `mark` on, where
  /// the handlers write the message.
  private mutating func end(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: HTTPExchange, _ message: UnsafeRawBufferPointer,
    at mark: Int
  ) {
    var text = spareText.take()
    defer { spareText.giveBack(&text) }
    // The usual size of the JSON. Growing to it would copy the text several times.
    _ = text.reserve(min(2 * message.count + 256, 1 << 20))
    do {
      defer { connection.pointee.output.truncate(to: mark) }
      try ProtoToJSON.convert(message, exchange.route.response, into: &text)
    } catch {
      return fail(&calls, connection, exchange, StatusError(.internal, "needletail: \(error)"), closing: false)
    }
    if text.isRejected { return fail(&calls, connection, exchange, .outOfMemory, closing: false) }
    if let socket = exchange.responseOptions.socket {
      socket.send(.text, text.bytes, on: connection)
    } else {
      respond(
        connection, exchange.responseOptions, 200, text.bytes, type: HTTPFrontend.json,
        fields: HTTPFrontend.gatewayFields)
    }
    guard !connection.pointee.output.isRejected else {
      connection.pointee.output.truncate(to: mark)
      return fail(&calls, connection, exchange, .outOfMemory, closing: false)
    }
    exchange.responseOptions.socket?.close(connection, .normal)
    release(connection, exchange)
  }

  static var gatewayFields: String { "Grpc-Metadata-Content-Type: application/grpc\r\n" }

  /// Ends the exchange with an error response.
  mutating func fail(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: HTTPExchange, _ error: StatusError, closing: Bool
  ) {
    finishPending(&calls, connection, exchange, error.code)
    var responseOptions = exchange.responseOptions
    if closing { responseOptions.keepsAlive = false }
    release(connection, exchange)
    respond(connection, responseOptions, error)
  }

  /// Finishes the exchange's call, if it has not reached its handler.
  func finishPending(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: HTTPExchange, _ code: StatusCode
  ) {
    guard !exchange.pending.isEmpty else { return }
    let outer = calls.enter(exchange.pending)
    var (call, message) = (exchange.takeCall(), OutBuffer.fallible)
    defer {
      message.free()
      calls.leave(outer)
    }
    // Only the log needs the request.
    let isLogged = calls.now_ns - call.startedAt_ns >= calls.log.threshold_ns && !exchange.rpc.isStream
    if isLogged, (try? decode(exchange, into: &message)) != nil { call.body = message.bytes }
    calls.finish(call, code, connection)
  }

  /// The error body has the three fields of etcd 3.4 and 3.5. etcd 3.6 has `code`, `message` and `details`.
  func respond(
    _ connection: ConnectionPointer, _ responseOptions: HTTPResponseOptions, _ error: StatusError, _ code: Int? = nil
  ) {
    var text = OutBuffer()
    defer { text.free() }
    text.append("{\"error\":")
    text.appendJSONString(error.message)
    text.append(",\"message\":")
    text.appendJSONString(error.message)
    text.append(",\"code\":\(error.code.rawValue)}")
    if let socket = responseOptions.socket {
      socket.send(.text, text.bytes, on: connection)
      return socket.close(connection, after: error)
    }
    respond(connection, responseOptions, code ?? error.code.httpCode, text.bytes, type: HTTPFrontend.json)
  }

  /// Handles a deferred response.
  mutating func complete(_ calls: inout Calls, _ connection: ConnectionPointer, _ mail: UnsafeMutablePointer<Mail>) {
    let address = mail.pointee.address
    if let exchange = HTTPConnection.of(connection)?.v2, exchange.number == address.stream {
      return complete(&calls, connection, exchange, mail)
    }
    guard let exchange = HTTPConnection.of(connection)?.exchange, exchange.number == address.stream else {
      // The exchange has already ended. Record a unary call as finished now, so that a canceled write stops counting as
      // in flight. A stream was recorded when it ended.
      if address.isStreamed { return }
      return calls.finish(address, status: mail.pointee.status, responseBytes: mail.body.count)
    }
    let code = StatusCode(rawValue: mail.pointee.status) ?? .unknown
    if address.isStreamed { return completeStreamed(&calls, connection, exchange, code, mail.body) }
    if code == .ok {
      end(&calls, connection, exchange, mail.body, at: connection.pointee.output.count)
    } else {
      let error = StatusError(code, String(decoding: mail.body, as: UTF8.self))
      fail(&calls, connection, exchange, error, closing: error == .stopped)
    }
    calls.finish(address, status: mail.pointee.status, responseBytes: mail.body.count)
  }
}

extension StatusCode {
  /// The HTTP status that the gateway of etcd 3.4 and 3.5 uses. etcd 3.6 uses 400 for a failed precondition.
  var httpCode: Int {
    switch self {
    case .ok: 200
    case .invalidArgument, .outOfRange: 400
    case .unauthenticated: 401
    case .permissionDenied: 403
    case .notFound: 404
    case .cancelled: 408
    case .alreadyExists, .aborted: 409
    case .failedPrecondition: 412
    case .resourceExhausted: 429
    case .unknown, .internal, .dataLoss: 500
    case .unimplemented: 501
    case .unavailable: 503
    case .deadlineExceeded: 504
    }
  }
}
