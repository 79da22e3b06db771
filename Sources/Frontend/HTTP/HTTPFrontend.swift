// HTTP/1.1: heads and bodies cut from what comes in, however it is cut, and requests given to the pages or to the
// JSON gateway. One request of a connection is under way at a time; what is sent behind it waits.
import NeedletailMVCC
import NeedletailTransport

struct HTTPFrontend: Frontend {
  /// Ranges that are being sent in chunks, by the slots of their connections.
  var openRanges: [UInt32: ChunkedRange] = [:]
  var queue = GatewayQueue()
  /// The generations of connections that have opened a stream that requires a leader, by their slots.
  var leaderStreams: [UInt32: UInt32]?

  private static var headLimit: Int { 16 << 10 }
  /// Of a request's JSON. Base64 makes a message a third longer; there is room for white space and names besides.
  let textMax: Int

  init(_ context: FrontendContext) { textMax = context.requestBytesMax * 2 + 64 << 10 }

  mutating func receive(_ calls: inout Calls, _ connection: ConnectionPointer, _ bytes: UnsafeRawBufferPointer) -> Int {
    defer { connection.pointee.heldBytes = HTTPConnection.of(connection)?.heldBytes ?? 0 }
    var consumed = 0
    // Once without bytes: messages of a stream may wait that came before.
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
        guard connection.pointee.mayAnswer, !rest.isEmpty else { return consumed }
        guard let taken = takeHead(&calls, connection, rest) else { return consumed }
        consumed += taken
      }
    } while consumed < bytes.count && !connection.pointee.isFinishing
    return connection.pointee.isFinishing ? bytes.count : consumed
  }

  /// Goes on with the request under way. Nil where it takes nothing more now.
  private mutating func continueExchange(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ exchange: HTTPExchange, _ rest: UnsafeRawBufferPointer
  ) -> Int? {
    switch exchange.phase {
    case .body: return rest.isEmpty ? nil : takeBody(&calls, connection, exchange, rest)
    case .streaming: return takeStreamed(&calls, connection, exchange, rest)
    case .chunks(let range):
      advance(&calls, connection, exchange, range)
      return connection.pointee.isProducing ? nil : 0
    case .queued, .waiting:
      // The next request, or more of a stream's: it waits where it came in, and nothing more is read.
      if !rest.isEmpty { connection.pointee.hold() }
      return nil
    }
  }

  /// Cuts one head off and begins its request. Nil where it is not whole.
  private mutating func takeHead(_ calls: inout Calls, _ connection: ConnectionPointer, _ rest: UnsafeRawBufferPointer)
    -> Int?
  {
    switch HTTPRequestHead.parse(rest, limit: HTTPFrontend.headLimit) {
    case .incomplete: return nil
    case .tooLarge:
      refuse(connection, 431, "the request headers are larger than 16 KiB\n")
      return rest.count
    case .malformed:
      refuse(connection, 400, "malformed request\n")
      return rest.count
    case .head(let head):
      connection.pointee.greet()
      // With two of them, two readers could see two different servers.
      guard head.hosts == 1 || (head.hosts == 0 && head.minorVersion == 0) else {
        refuse(connection, 400, head.hosts == 0 ? "missing required Host header\n" : "too many Host headers\n")
        return rest.count
      }
      begin(&calls, connection, head)
      return head.byteCount
    }
  }

  private mutating func begin(_ calls: inout Calls, _ connection: ConnectionPointer, _ head: HTTPRequestHead) {
    var manner = manner(&calls, of: head)
    let gateway = calls.context.http.servesGateway ? GatewayRoute.find(head.path) : nil
    let isV2 = gateway == nil && isV2(&calls, head)
    // A page's request has no body to speak of: whoever sends one finds the connection closed behind the answer.
    if head.hasBody, !isV2, gateway == nil || !head.method.elementsEqual("POST".utf8) { manner.keepsAlive = false }
    if connection.pointee.isOverLimit {
      // Whoever watches over the server finds its pages also when clients have taken all connections.
      guard gateway == nil, !isV2 else { return refuse(connection, 503, "too many connections\n") }
      manner.keepsAlive = false
    }
    guard isServed(&calls, head.host) else {
      manner.keepsAlive = false
      return answer(connection, manner, 421, "the request's host is not listed in --host-whitelist\n")
    }
    if manner.allowedOrigin == nil, isCallFromAnotherSite(head) {
      return refuse(connection, 403, "the request's origin is not listed in --cors\n")
    }
    if let path = CleanPath.of(head.path) {
      if head.hasBody { manner.keepsAlive = false }
      let query = head.query.isEmpty ? "" : "?" + String(decoding: head.query, as: UTF8.self)
      return answer(connection, manner, 301, "", type: nil, fields: "Location: \(path)\(query)\r\n")
    }
    let role = calls.context.http.roles.role(of: connection)
    if head.method.elementsEqual("OPTIONS".utf8), role != .calls {
      return answer(connection, manner, 200, "", type: nil)
    }
    switch role {
    case .calls: return answer(connection, manner, 404, "404 page not found\n")
    case .metrics: return page(&calls, connection, head, manner, isMetricsOnly: true)
    case .everything, .http: break
    }
    if isV2 { return beginV2(&calls, connection, head, manner) }
    guard let gateway else { return page(&calls, connection, head, manner, isMetricsOnly: false) }
    beginCall(&calls, connection, head, manner, gateway)
  }

  private func manner(_ calls: inout Calls, of head: HTTPRequestHead) -> HTTPManner {
    var manner = HTTPManner()
    manner.keepsAlive = head.keepsAlive
    manner.isHead = head.method.elementsEqual("HEAD".utf8)
    manner.takesChunks = head.minorVersion >= 1
    if let origins = calls.context.http.origins {
      let origin = String(decoding: head.origin, as: UTF8.self)
      if origins.contains(origin) { manner.allowedOrigin = origin }
    } else {
      manner.allowedOrigin = "*"
    }
    return manner
  }

  /// A browser sends a form's POST without asking first: hiding the answer from the page would not undo the write.
  private func isCallFromAnotherSite(_ head: HTTPRequestHead) -> Bool {
    if head.origin.isEmpty || ["GET", "HEAD", "OPTIONS"].contains(where: { head.method.elementsEqual($0.utf8) }) {
      return false
    }
    return !["http://", "https://"].contains { head.origin.elementsEqual(Array($0.utf8) + head.host) }
  }

  /// The host's name without its port.
  private func isServed(_ calls: inout Calls, _ host: UnsafeRawBufferPointer) -> Bool {
    guard let hosts = calls.context.http.hosts else { return true }
    var name = String(decoding: host, as: UTF8.self).lowercased()[...]
    if name.hasPrefix("["), let end = name.firstIndex(of: "]") {
      name = name[name.index(after: name.startIndex)..<end]
    } else if let colon = name.lastIndex(of: ":") {
      name = name[..<colon]
    }
    return hosts.contains(String(name))
  }

  /// The connection's last word: the request can't be read any further.
  func refuse(_ connection: ConnectionPointer, _ code: Int, _ text: String) {
    var manner = HTTPManner()
    manner.keepsAlive = false
    answer(connection, manner, code, text)
  }

  /// The server stops: the request under way is the connection's last. It is answered if that takes no longer than the
  /// stop may, and what would last is over. True where the connection's end is the answer's.
  mutating func stopping(_ calls: inout Calls, _ connection: ConnectionPointer) -> Bool {
    if let exchange = HTTPConnection.of(connection)?.v2 { stopping(&calls, connection, exchange) }
    guard let exchange = HTTPConnection.of(connection)?.exchange else { return false }
    exchange.manner.keepsAlive = false
    switch exchange.phase {
    case .body: fail(connection, exchange, .stopped, closing: true)
    case .queued:
      leaveQueue(connection, exchange)
      fail(connection, exchange, .stopped, closing: true)
    case .streaming where exchange.rpc == .snapshot: return true
    case .streaming: failStream(&calls, connection, exchange, .stopped)
    case .waiting, .chunks: break
    }
    return false
  }

  /// An answer that has begun, and is no stream, can only break off.
  mutating func timeIsUp(_ calls: inout Calls, _ connection: ConnectionPointer) {
    if let exchange = HTTPConnection.of(connection)?.v2 {
      return fail(&calls, connection, exchange, V2Failure(.raft, StatusError.stopped.message))
    }
    guard let exchange = HTTPConnection.of(connection)?.exchange else { return }
    switch exchange.phase {
    case .waiting: fail(connection, exchange, .stopped, closing: true)
    case .streaming: failStream(&calls, connection, exchange, .stopped)
    case .body, .queued, .chunks: break
    }
  }

  mutating func closed(_ calls: inout Calls, _ connection: ConnectionPointer) {
    let state = HTTPConnection.removed(from: connection)
    if let exchange = state?.v2 { closed(&calls, exchange) }
    guard let exchange = state?.exchange else { return }
    exchange.text.free()
    switch exchange.phase {
    case .streaming:
      endAnswers(&calls, exchange)
      finished(&calls, exchange, .cancelled, connection)
    case .chunks: openRanges[connection.pointee.slot] = nil
    case .body, .queued, .waiting: break
    }
  }

  mutating func abandoned(_ calls: inout Calls, _ connection: ConnectionPointer, _ reason: AbandonReason) {
    if reason == .left { return leave(&calls, connection) }
    if let exchange = HTTPConnection.of(connection)?.v2, exchange.hasBegun { return connection.pointee.finish() }
    guard let exchange = HTTPConnection.of(connection)?.exchange else {
      return refuse(connection, 408, "the request was not finished\n")
    }
    // In the middle of an answer nothing can be said.
    guard case .body = exchange.phase else { return connection.pointee.finish() }
    switch reason {
    case .truncated: fail(connection, exchange, StatusError(.invalidArgument, "unexpected EOF"), closing: true)
    case .stalled, .greetingTimeout, .left: refuse(connection, 408, "the request was not finished\n")
    }
  }
}
