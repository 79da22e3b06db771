// The JSON gateway over WebSocket. The client's messages take the place of the request body, so the call itself is served
// by the same code as a POST.
import NeedletailTransport

extension HTTPFrontend {
  mutating func upgrade(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ head: HTTPRequestHeader,
    _ responseOptions: HTTPResponseOptions,
    _ route: GatewayRoute
  ) {
    var responseOptions = responseOptions
    responseOptions.keepsAlive = false
    let handshake: WebSocketHandshake
    do { handshake = try WebSocketHandshake(head) } catch {
      return respond(
        connection, responseOptions, error.status, error.reason + "\n", fields: WebSocketHandshake.versionHeader)
    }
    connection.pointee.output.append(handshake.response)
    responseOptions.socket = GatewaySocket(
      messageBytesMax: route.style == .unary ? textMax : HTTPFrontend.messageTextMax)
    let exchange = HTTPConnection.made(for: connection).begin(route, responseOptions, head, now_ns: calls.now_ns)
    noteLeaderRequirement(connection, exchange)
    // A browser adds the cookie for any site, so a cross-origin request may use it only if --cors lists the origins.
    let mayUseCookie =
      !BrowserPolicy.Request(head, connection).isFromAnotherOrigin || calls.context.http.browsers.origins != nil
    // Keep the token even while authentication is disabled, because it may be enabled before a message arrives.
    exchange.token =
      (mayUseCookie ? handshake.cookieToken : nil) ?? handshake.protocolToken ?? Array(head.authorization)
    if !route.takesOneRequest { begin(&calls, connection, exchange) }
  }

  /// Frames are also read while the call waits, so that pings get a response and a Close frame cancels the call. Nil if
  /// nothing more can be consumed now.
  mutating func takeFrames(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: HTTPExchange, _ socket: GatewaySocket,
    _ bytes: UnsafeRawBufferPointer
  ) -> Int? {
    var taken = 0
    let closeCode = readFrames(&calls, connection, exchange, socket, bytes, &taken)
    // Parse the messages once after all frames are read, because incomplete JSON is rescanned from its start each time.
    if exchange.isCurrent(on: connection), case .streaming = exchange.phase {
      advanceStream(&calls, connection, exchange)
    }
    guard exchange.isCurrent(on: connection) else { return bytes.count }
    if let closeCode {
      socket.close(connection, closeCode)
      cancel(&calls, connection, exchange, .cancelled)
      return bytes.count
    }
    connection.pointee.isUnfinished = socket.reader.isUnfinished
    if taken > 0 { return taken }
    guard !bytes.isEmpty, connection.pointee.mayRespond else { return nil }
    if mayBuffer(exchange) { return 0 }
    connection.pointee.hold()
    return nil
  }

  /// Whether the requests that the call has not taken yet leave space for another message.
  private func mayBuffer(_ exchange: HTTPExchange) -> Bool {
    exchange.isBodyComplete || exchange.text.count <= HTTPFrontend.messageTextMax
  }

  /// Returns the code to close with, if the client has closed or has violated the protocol.
  private mutating func readFrames(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: HTTPExchange, _ socket: GatewaySocket,
    _ bytes: UnsafeRawBufferPointer, _ taken: inout Int
  ) -> WebSocketCloseCode? {
    while taken < bytes.count, connection.pointee.mayRespond, !connection.pointee.isFinishing, mayBuffer(exchange) {
      do throws(WebSocketCloseCode) {
        switch try socket.reader.next(bytes, at: &taken, message: &socket.message) {
        case .message: try takeMessage(&calls, connection, exchange, of: socket)
        case .ping(let payload): payload.withUnsafeBytes { socket.send(.pong, $0, on: connection) }
        case .close(let code): return code
        case nil: break
        }
      } catch {
        return error
      }
    }
    return nil
  }

  private mutating func takeMessage(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: HTTPExchange, of socket: GatewaySocket
  ) throws(WebSocketCloseCode) {
    defer { socket.message.free() }
    if socket.isRequestComplete { return }
    if exchange.route.takesOneRequest {
      swap(&exchange.text, &socket.message)
      socket.isRequestComplete = true
      // Restart the call's clock, so that the wait for the client's message does not count as server latency.
      exchange.startedAt_ns = calls.now_ns
      return begin(&calls, connection, exchange)
    }
    // As in etcd, the messages form one sequence of JSON values.
    exchange.text.append(socket.message.bytes)
    exchange.text.append("\n")
    if exchange.text.isRejected { throw .internalError }
  }
}
