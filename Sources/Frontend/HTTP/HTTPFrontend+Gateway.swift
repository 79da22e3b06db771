// The JSON gateway's calls of one message and one answer: JSON to a request's wire form, the same handlers as of every
// other frontend, and the answer's wire form back to JSON.
import NeedletailMember
import NeedletailTransport

extension HTTPFrontend {
  mutating func beginCall(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ head: HTTPRequestHead, _ manner: HTTPManner,
    _ found: GatewayRoute.Found
  ) {
    var manner = manner
    let isPost = head.method.elementsEqual("POST".utf8)
    // What can't be read here, or is not wanted, is not waited for.
    func refuse(_ code: Int, _ text: String) {
      if head.hasBody { manner.keepsAlive = false }
      answer(connection, manner, code, text)
    }
    guard case .route(let route) = found else { return refuse(404, "Not Found\n") }
    guard isPost else { return refuse(405, "Method Not Allowed\n") }
    // etcd's words: whoever sends both means the certificate, which does not count here.
    if calls.asksForUsers, calls.context.usesCertificates, connection.pointee.certificateName != nil {
      return refuse(
        400, "CommonName of client sending a request against gateway will be ignored and not used as expected\n")
    }
    if head.hasUnknownCoding { return refuse(501, "unsupported transfer or content encoding\n") }
    if case .bytes(let count) = head.body, count > textMax {
      manner.keepsAlive = false
      return answer(connection, manner, StatusError.requestTooLarge)
    }
    let state = HTTPConnection.made(for: connection)
    state.lastNumber &+= 1
    let exchange = HTTPExchange(state.lastNumber, route, manner, head.body, startedAt_ns: calls.now_ns)
    state.exchange = exchange
    exchange.isPacked = head.isPacked && !exchange.reader.isComplete
    exchange.wantsLeader = head.wantsLeader
    if calls.keepsTokens { exchange.token = Array(head.authorization) }
    if head.expectsContinue, !exchange.reader.isComplete {
      connection.pointee.output.append("HTTP/1.1 100 Continue\r\n\r\n")
    }
    if exchange.reader.isComplete || (route.style == .stream && !exchange.isPacked) {
      begin(&calls, connection, exchange)
    } else {
      connection.pointee.isUnfinished = true
    }
  }

  /// Takes what of the bytes is the body's; with its last byte the call begins.
  mutating func takeBody(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: HTTPExchange, _ bytes: UnsafeRawBufferPointer
  ) -> Int {
    guard let taken = read(connection, exchange, bytes, limit: textMax) else { return bytes.count }
    if exchange.reader.isComplete {
      connection.pointee.isUnfinished = false
      begin(&calls, connection, exchange)
    }
    return taken
  }

  /// Appends the body's bytes to the exchange's text. Nil where they are none, or too many: the exchange is over.
  mutating func read(
    _ connection: ConnectionPointer, _ exchange: HTTPExchange, _ bytes: UnsafeRawBufferPointer, limit: Int
  ) -> Int? {
    do throws(HTTPBodyReader.Failure) {
      let taken = try exchange.reader.take(bytes, limit: limit, into: &exchange.text)
      if exchange.text.isRefused {
        fail(connection, exchange, StatusError.outOfMemory, closing: true)
      } else if exchange.text.count > limit {
        fail(connection, exchange, StatusError.requestTooLarge, closing: true)
      } else {
        return taken
      }
    } catch {
      let what = error == .malformed ? "malformed chunked encoding" : "a line between chunks is too long"
      fail(connection, exchange, StatusError(.invalidArgument, what), closing: true)
    }
    return nil
  }

  // MARK: - Calls

  mutating func serve(_ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: HTTPExchange) {
    if exchange.wantsLeader, calls.server.isLeaderless {
      return fail(connection, exchange, .noLeader, closing: !exchange.reader.isComplete)
    }
    if exchange.route.style == .stream {
      let isEarly = calls.hasUnknownToken(connection, stream: exchange.number)
      return isEarly ? wait(&calls, connection, exchange) : openStream(&calls, connection, exchange)
    }
    var message = OutBuffer.refusable
    var reply = OutBuffer.refusable
    defer {
      message.free()
      reply.free()
    }
    do { try decode(exchange, into: &message) } catch { return fail(connection, exchange, error, closing: false) }
    if _slowPath(calls.readsWait), calls.mustWait(exchange.rpc, message.bytes, connection, stream: exchange.number) {
      return wait(&calls, connection, exchange)
    }
    exchange.text.free()
    var call = Call(exchange.rpc, requestBytes: message.count, startedAt_ns: exchange.startedAt_ns)
    call.body = message.bytes
    let mark = connection.pointee.output.count
    do throws(StatusError) {
      try calls.chain.admit(call)
      let address = address(&calls, connection, exchange, requestBytes: message.count)
      exchange.phase = .waiting
      switch try calls.answer(exchange.rpc, message.bytes, connection, address) {
      case .answered:
        let size = connection.pointee.output.count - mark
        try takeOutput(connection, from: mark, into: &reply)
        end(connection, exchange, reply.bytes)
        calls.chain.finished(call, Outcome(code: .ok, answerBytes: size), connection)
      case .deferred: break
      case .tooLarge:
        connection.pointee.output.truncate(to: mark)
        try beginRange(&calls, connection, exchange, message.bytes)
      }
    } catch {
      connection.pointee.output.truncate(to: mark)
      fail(connection, exchange, error, closing: false)
      calls.chain.finished(call, Outcome(code: error.code, answerBytes: error.message.utf8.count), connection)
    }
  }

  /// Until a ReadIndex round has completed.
  private mutating func wait(_ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: HTTPExchange) {
    exchange.phase = .waiting
    do throws(StatusError) {
      try calls.wait(connection, stream: exchange.number, wantsLeader: exchange.wantsLeader)
    } catch {
      fail(connection, exchange, error, closing: !exchange.reader.isComplete)
    }
  }

  /// A packed text stays packed, so that a call that waits holds no more memory than its client has sent.
  private func decode(_ exchange: HTTPExchange, into message: inout OutBuffer) throws(StatusError) {
    var plain = exchange.isPacked ? try exchange.unpacked(limit: textMax) : nil
    defer { plain?.free() }
    do throws(JSONError) {
      let outcome = try JSONToProto.convert((plain ?? exchange.text).bytes, exchange.route.request, into: &message)
      if outcome == .incomplete { throw .truncated }
    } catch {
      throw StatusError(.invalidArgument, error.description)
    }
    if message.isRefused { throw .outOfMemory }
  }

  mutating func resume(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ call: WaitingCall, of batch: WaitingBatch,
    _ failure: StatusError?
  ) {
    let number = call.stream
    if let page = HTTPConnection.of(connection)?.page, page.number == number {
      return resume(&calls, connection, page.request, failure)
    }
    if let exchange = HTTPConnection.of(connection)?.v2, exchange.number == number {
      return resume(&calls, connection, exchange, failure)
    }
    guard let exchange = HTTPConnection.of(connection)?.exchange, exchange.number == number else { return }
    if let failure { return fail(connection, exchange, failure, closing: !exchange.reader.isComplete) }
    // The rest of its body may have been held.
    if exchange.route.style == .stream { connection.pointee.release() }
    serve(&calls, connection, exchange)
  }

  /// The handlers write where the other frontends send from; here it is translated first.
  private func takeOutput(
    _ connection: ConnectionPointer, from mark: Int, into message: inout OutBuffer
  ) throws(StatusError) {
    guard !connection.pointee.output.isRefused else { throw StatusError.outOfMemory }
    message.append(UnsafeRawBufferPointer(rebasing: connection.pointee.output.bytes[mark...]))
    connection.pointee.output.truncate(to: mark)
    guard !message.isRefused else { throw StatusError.outOfMemory }
  }

  func address(_ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: HTTPExchange, requestBytes: Int)
    -> ReplyAddress
  {
    calls.address(
      connection, method: exchange.rpc.methodNumber, stream: exchange.number,
      requestBytes: UInt32(clamping: requestBytes), startedAt_ns: exchange.startedAt_ns)
  }

  /// The exchange is over: what was held behind it may be decoded.
  mutating func release(_ connection: ConnectionPointer, _ exchange: HTTPExchange) {
    exchange.text.free()
    connection.pointee.isUnfinished = false
    connection.pointee.release()
    HTTPConnection.of(connection)?.exchange = nil
  }

  /// Answers with a message in its wire form.
  private mutating func end(
    _ connection: ConnectionPointer, _ exchange: HTTPExchange, _ message: UnsafeRawBufferPointer
  ) {
    var text = OutBuffer.refusable
    defer { text.free() }
    do {
      try ProtoToJSON.convert(message, exchange.route.answer, into: &text)
    } catch {
      return fail(connection, exchange, StatusError(.internal, "needletail: \(error)"), closing: false)
    }
    if text.isRefused { return fail(connection, exchange, .outOfMemory, closing: false) }
    let mark = connection.pointee.output.count
    answer(connection, exchange.manner, 200, text.bytes, type: HTTPFrontend.json, fields: HTTPFrontend.gatewayFields)
    guard !connection.pointee.output.isRefused else {
      connection.pointee.output.truncate(to: mark)
      return fail(connection, exchange, .outOfMemory, closing: false)
    }
    release(connection, exchange)
  }

  static var gatewayFields: String { "Grpc-Metadata-Content-Type: application/grpc\r\n" }

  /// Ends the exchange with an error in place of its answer.
  mutating func fail(
    _ connection: ConnectionPointer, _ exchange: HTTPExchange, _ error: StatusError, closing: Bool
  ) {
    var manner = exchange.manner
    if closing { manner.keepsAlive = false }
    release(connection, exchange)
    answer(connection, manner, error)
  }

  /// etcd 3.4 and 3.5 have these three, 3.6 code, message and details.
  func answer(_ connection: ConnectionPointer, _ manner: HTTPManner, _ error: StatusError, _ code: Int? = nil) {
    var text = OutBuffer()
    defer { text.free() }
    text.append("{\"error\":")
    JSONText.append(error.message, to: &text)
    text.append(",\"message\":")
    JSONText.append(error.message, to: &text)
    text.append(",\"code\":\(error.code.rawValue)}")
    answer(connection, manner, code ?? error.code.httpCode, text.bytes, type: HTTPFrontend.json)
  }

  /// A deferred answer.
  mutating func complete(_ calls: inout Calls, _ connection: ConnectionPointer, _ mail: UnsafeMutablePointer<Mail>) {
    if let exchange = HTTPConnection.of(connection)?.v2 { return complete(&calls, connection, exchange, mail) }
    let address = mail.pointee.address
    guard let exchange = HTTPConnection.of(connection)?.exchange, exchange.number == address.stream else { return }
    let code = StatusCode(rawValue: mail.pointee.status) ?? .unknown
    if address.isStreamed { return completeStreamed(&calls, connection, exchange, code, mail.body) }
    if code == .ok {
      end(connection, exchange, mail.body)
    } else {
      let error = StatusError(code, String(decoding: mail.body, as: UTF8.self))
      fail(connection, exchange, error, closing: error == .stopped)
    }
    calls.finished(address, status: mail.pointee.status, answerBytes: mail.body.count, connection)
  }
}

extension StatusCode {
  /// As the gateway of etcd 3.4 and 3.5 maps them; 3.6 has 400 for a failed precondition.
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
