// Streaming calls over the JSON gateway. The request body is a sequence of messages, and each response is a line of
// JSON, {"result":{…}}. A watch lasts until its client disconnects, even if the body has ended. A keep-alive stream
// lasts until its last request has a response.
import NeedletailMVCC
import NeedletailServices
import NeedletailTransport

extension HTTPFrontend {
  /// The size limit of a stream's request message. Valid ones are small.
  static var messageTextMax: Int { 64 << 10 }

  mutating func openStream(_ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: HTTPExchange) {
    let call = exchange.takeCall()
    do throws(StatusError) {
      try calls.admit(call)
      if exchange.isPacked {
        let plain = try exchange.unpacked(limit: HTTPFrontend.messageTextMax)
        exchange.text.free()
        (exchange.text, exchange.isPacked) = (plain, false)
      }
    } catch {
      fail(&calls, connection, exchange, error, closing: true)
      return calls.finish(call, error.code, connection)
    }
    exchange.phase = .streaming
    let responses =
      exchange.rpc.hasSender ? ResponseStream(address(&calls, connection, exchange)) : nil
    exchange.stream = StreamState(exchange.rpc, startedAt_ns: exchange.startedAt_ns, responses: responses)
    takeMessages(&calls, connection, exchange)
  }

  /// Call when a request's headers have arrived. A stream requires its leader from then on, also while it waits for a
  /// permit or for its first message.
  mutating func noteLeaderRequirement(_ connection: ConnectionPointer, _ exchange: HTTPExchange) {
    guard exchange.requiresLeader, exchange.route.style == .stream else { return }
    if leaderStreams == nil { leaderStreams = [:] }
    leaderStreams?[connection.pointee.slot] = connection.pointee.generation
  }

  /// If the member has no leader, ends the streams whose clients require one.
  @inline(never)
  mutating func endLeaderStreams(_ calls: inout Calls, _ table: inout ConnectionTable) {
    guard calls.server.status.isLeaderless.load(ordering: .relaxed) else { return }
    for (slot, generation) in leaderStreams.take() ?? [:] {
      guard let connection = table.find(slot: slot, generation: generation),
        let exchange = HTTPConnection.of(connection)?.exchange, exchange.requiresLeader,
        exchange.route.style == .stream
      else { continue }
      cancel(&calls, connection, exchange, .noLeader)
      table.touch(connection)
    }
  }

  /// Consumes input while the stream is open. Only its body is parsed; pipelined requests are held or discarded.
  mutating func takeStreamed(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: HTTPExchange, _ bytes: UnsafeRawBufferPointer
  ) -> Int? {
    var taken = 0
    if !exchange.reader.isComplete {
      guard let count = readStreamed(&calls, connection, exchange, bytes) else { return bytes.count }
      taken = count
    }
    advanceStream(&calls, connection, exchange)
    // If the stream has ended, the remaining bytes belong to the next request.
    if !exchange.isCurrent(on: connection) || taken > 0 { return taken }
    if bytes.isEmpty { return nil }
    guard exchange.reader.isComplete else {
      // Nothing was consumed because `text` was full. If it has room now, return 0 so that the caller tries again.
      if exchange.text.count <= HTTPFrontend.messageTextMax { return 0 }
      if exchange.stream.responses == nil { connection.pointee.hold() }
      return nil
    }
    // Requests after a watch are discarded. If the watch ends, closing the connection tells the client so.
    if exchange.stream.responses != nil {
      if HTTPSyntax.emptyLineBytes(bytes) < bytes.count { exchange.responseOptions.keepsAlive = false }
      return bytes.count
    }
    connection.pointee.hold()
    return nil
  }

  /// Requests the next part of a snapshot if that is due, and passes on the requests that have arrived.
  mutating func advanceStream(_ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: HTTPExchange) {
    if let next = exchange.snapshot, exchange.stream.waiting == 0 {
      continueSnapshot(&calls, connection, exchange, next)
    }
    if exchange.isCurrent(on: connection) { takeMessages(&calls, connection, exchange) }
  }

  private mutating func readStreamed(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: HTTPExchange, _ bytes: UnsafeRawBufferPointer
  ) -> Int? {
    do throws(HTTPBodyReader.Failure) {
      let taken = try exchange.reader.take(bytes, limit: HTTPFrontend.messageTextMax, into: &exchange.text)
      guard !exchange.text.isRejected else {
        failStream(&calls, connection, exchange, .outOfMemory)
        return nil
      }
      return taken
    } catch {
      failStream(&calls, connection, exchange, StatusError(.invalidArgument, "malformed chunked encoding"))
      return nil
    }
  }

  /// Passes the complete buffered messages to the service.
  private mutating func takeMessages(_ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: HTTPExchange) {
    do throws(StatusError) {
      while mayTake(connection, exchange), try takeMessage(&calls, connection, exchange) {}
    } catch {
      return failStream(&calls, connection, exchange, error)
    }
    endIfComplete(&calls, connection, exchange)
  }

  private func mayTake(_ connection: ConnectionPointer, _ exchange: HTTPExchange) -> Bool {
    exchange.stream.responses == nil ? exchange.stream.waiting < 128 : connection.pointee.mayRespond
  }

  /// False if no complete message is buffered.
  private mutating func takeMessage(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: HTTPExchange
  ) throws(StatusError) -> Bool {
    var message = OutBuffer.fallible
    defer { message.free() }
    let outcome: JSONToProto.Outcome
    do { outcome = try JSONToProto.convert(exchange.text.bytes, exchange.route.request, into: &message) } catch {
      throw StatusError(.unknown, error.description)
    }
    switch outcome {
    case .nothing:
      exchange.text.free()
      // For a method with a single request, an empty body means an empty message.
      guard exchange.route.takesOneRequest, !exchange.stream.hasRequest, exchange.isBodyComplete else { return false }
    case .incomplete:
      if exchange.isBodyComplete { throw StatusError(.unknown, JSONError.truncated.description) }
      if exchange.text.count > HTTPFrontend.messageTextMax { throw StatusError.requestTooLarge }
      return false
    case .message(let end):
      exchange.text.removeFirst(end)
    }
    guard !message.isRejected else { throw StatusError.outOfMemory }
    if exchange.stream.hasRequest { return true }
    if exchange.rpc == .snapshot {
      try requestSnapshotPart(&calls, connection, exchange, SnapshotRequest())
      return true
    }
    let reply = address(&calls, connection, exchange)
    try exchange.stream.submit(&calls, message.bytes, connection, reply)
    return true
  }

  private mutating func endIfComplete(_ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: HTTPExchange) {
    guard exchange.stream.responses == nil, exchange.isBodyComplete, exchange.text.isEmpty, exchange.stream.waiting == 0
    else {
      return
    }
    if !exchange.hasBegun { beginChunks(connection, exchange.responseOptions) }
    endStream(connection, exchange)
    exchange.stream.finished(&calls, .ok, connection)
  }

  mutating func endStream(_ connection: ConnectionPointer, _ exchange: HTTPExchange, after error: StatusError? = nil) {
    release(connection, exchange)
    if let socket = exchange.responseOptions.socket { return socket.close(connection, after: error) }
    var responseOptions = exchange.responseOptions
    // Close the connection if the body is incomplete, because its remainder would be parsed as the next request.
    if !exchange.reader.isComplete { responseOptions.keepsAlive = false }
    endChunks(connection, responseOptions)
    if !responseOptions.keepsAlive { connection.pointee.finish() }
  }

  /// Before the first result, the error is the HTTP response. Afterwards, it is the last line.
  mutating func failStream(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: HTTPExchange, _ error: StatusError
  ) {
    endResponseStream(&calls, exchange)
    if exchange.hasBegun {
      appendLine(connection, exchange) { text in
        let codes = "\"grpc_code\":\(error.code.rawValue),\"http_code\":\(error.code.httpCode)"
        text.append("{\"error\":{\(codes),\"message\":")
        text.appendJSONString(error.message)
        text.append("}}")
      }
      endStream(connection, exchange, after: error)
    } else {
      var responseOptions = exchange.responseOptions
      if !exchange.reader.isComplete { responseOptions.keepsAlive = false }
      release(connection, exchange)
      respond(connection, responseOptions, error)
    }
    exchange.stream.finished(&calls, error.code, connection)
  }

  func endResponseStream(_ calls: inout Calls, _ exchange: HTTPExchange) {
    if let request = exchange.snapshot { calls.server.finishSnapshot(request) }
    exchange.stream.stopService(&calls)
  }

  // MARK: - Responses

  private func appendLine(
    _ connection: ConnectionPointer, _ exchange: HTTPExchange, _ write: (inout OutBuffer) -> Void
  ) {
    var text = OutBuffer.fallible
    defer { text.free() }
    write(&text)
    if exchange.responseOptions.socket == nil { text.append("\n") }
    // Close the connection, because the client could not detect a missing message.
    guard !text.isRejected else { return connection.pointee.breakOff() }
    defer { exchange.hasBegun = true }
    if let socket = exchange.responseOptions.socket { return socket.send(.text, text.bytes, on: connection) }
    if !exchange.hasBegun { beginChunks(connection, exchange.responseOptions, fields: HTTPFrontend.gatewayFields) }
    appendChunk(connection, exchange.responseOptions, text.bytes)
  }

  mutating func appendResult(
    _ connection: ConnectionPointer, _ exchange: HTTPExchange, _ message: UnsafeRawBufferPointer
  ) {
    appendLine(connection, exchange) { text in
      text.append("{\"result\":")
      let at = text.count
      do { try ProtoToJSON.convert(message, exchange.route.response, into: &text) } catch {
        // The server never produces a malformed message. If one occurs, send an empty result.
        text.truncate(to: at)
        text.append("{}")
      }
      text.append("}")
    }
  }

  /// Handles a keep-alive response or a part of a snapshot.
  mutating func completeStreamed(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: HTTPExchange, _ code: StatusCode,
    _ body: UnsafeRawBufferPointer
  ) {
    exchange.stream.responseArrived()
    guard code == .ok else {
      return failStream(&calls, connection, exchange, StatusError(code, String(decoding: body, as: UTF8.self)))
    }
    if exchange.rpc == .snapshot { return completeSnapshot(&calls, connection, exchange, body) }
    appendResult(connection, exchange, body)
    // Resume reading, which may have stopped because too many renewals were pending.
    connection.pointee.release()
    takeMessages(&calls, connection, exchange)
  }

  mutating func deliver(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ items: ArraySlice<StreamDelivery.Item>,
    of delivery: StreamDelivery
  ) {
    if let exchange = HTTPConnection.of(connection)?.v2 {
      // Cut off a v2 watch once authentication is enabled, because the v2 API has no users.
      if calls.isAuthEnabled { return connection.pointee.breakOff() }
      return deliver(&calls, connection, exchange, items, of: delivery)
    }
    for item in items where item.hasMessage { send(&calls, connection, item, of: delivery) }
  }

  /// Sends a response of a watch or an observer. An observer's last response is an error.
  private mutating func send(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ item: StreamDelivery.Item, of delivery: StreamDelivery
  ) {
    guard let exchange = HTTPConnection.of(connection)?.exchange, exchange.stream.responses === item.stream,
      !connection.pointee.isFinishing
    else { return }
    var message = OutBuffer.fallible
    defer { message.free() }
    delivery.append(item, to: &message)
    guard !message.isRejected else { return connection.pointee.breakOff() }
    if let code = item.endCode {
      let text = String(decoding: message.bytes, as: UTF8.self)
      return failStream(&calls, connection, exchange, StatusError(code, text))
    }
    appendResult(connection, exchange, message.bytes)
    exchange.stream.buffered(item.byteCount)
    connection.pointee.notifyWhenDrained()
  }

  mutating func drained(_ calls: inout Calls, _ connection: ConnectionPointer) {
    if let exchange = HTTPConnection.of(connection)?.v2 { return drained(exchange) }
    HTTPConnection.of(connection)?.exchange?.stream.drained(&calls)
  }
}
