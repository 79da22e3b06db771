// Both neighbours of a gRPC translator, without a socket: the client that submits requests, and the server.

@testable import NeedletailSystem
@testable import NeedletailClient
@testable import NeedletailGRPCClient
@testable import NeedletailMessages

final class GRPCExchange {
  private typealias Kind = HTTP2Wire.Kind

  private final class Call {
    let method: Method
    let stream: UInt32
    var hasHeaders = false
    var sent: [[UInt8]] = []
    var received: [[UInt8]] = []
    /// From the last native frame.
    var status: UInt32?

    init(_ method: Method, stream: UInt32) { (self.method, self.stream) = (method, stream) }

    /// The HTTP/2 stream.
    var id: UInt32 { 2 * stream - 1 }
    var isUnary: Bool { method != .watch && method != .snapshot }
  }

  private static let fields = [
    (":status", "200"), (":status", "100"), (":status", "204"), (":status", "404"), (":status", "503"),
    ("content-type", "application/grpc"), ("content-type", "text/html"), ("content-length", "3"), ("grpc-status", "0"),
    ("grpc-status", "1"), ("grpc-status", "-1"), ("grpc-status", "4294967296"), ("grpc-message", "%"),
    ("grpc-message", "%ff%4"), ("grpc-message", StatusError.notForLearners.message),
  ]

  private let translator: GRPCTranslator
  private var calls: [Call] = []
  /// The Hello has arrived. A client submits nothing before it.
  private(set) var isReady = false
  /// The server has followed the protocol so far.
  private(set) var isValid = true

  init(_ endpoint: Endpoint) throws(ClientError) { translator = try GRPCTranslator(for: endpoint) }

  // MARK: The client

  func open(_ input: inout Input) throws(ClientError) {
    // Beyond 100 open streams, nghttp2 may delay a request.
    guard calls.count < 64 else { return }
    let call = Call(input.pick([.range, .watch, .snapshot, .health]), stream: UInt32(calls.count + 1))
    calls.append(call)
    try submit(call, isLast: call.isUnary)
  }

  /// Sends another request on a watch, or abandons a stream.
  func continueRequest(_ input: inout Input) throws(ClientError) {
    guard let call = openCall(&input), !call.isUnary else { return }
    let isLast = call.method != .watch || input.bool()
    try submit(call, isLast: isLast)
    precondition(!isValid || !isLast || call.status == StatusCode.cancelled.rawValue, "a call was not cancelled")
  }

  private func submit(_ call: Call, isLast: Bool) throws(ClientError) {
    var out = OutBuffer()
    defer { out.free() }
    let at = out.openFrame()
    out.closeFrame(
      at: at, rawMethod: call.method.rawValue, flags: isLast ? FrameFlags.endOfStream : 0, stream: call.stream,
      status: 0)
    try translator.submit(out.bytes)
    try drain()
  }

  private func drain() throws(ClientError) {
    var out = OutBuffer()
    defer {
      out.removeAll()
      translator.takeResponses(into: &out)
      var parser = FrameParser(out.bytes, side: .client, bodyLimit: .max)
      while let frame = try? parser.next() { take(frame) }
      precondition(parser.consumed == out.count, "a native frame is invalid or incomplete")
      out.free()
    }
    try translator.writeOutput(to: &out)
  }

  private func take(_ frame: Frame) {
    let header = frame.header
    precondition(isReady == (header.method != .hello), "the Hello must be the first frame, and only that")
    guard isReady else { return isReady = true }
    guard let call = calls.first(where: { $0.stream == header.stream }), call.status == nil else {
      fatalError("a response on stream \(header.stream), which is not open")
    }
    precondition(header.method == call.method, "a response of another method")
    precondition(header.isEndOfStream || !call.isUnary && header.status == 0, "a last frame does not end its call")
    if header.isEndOfStream { call.status = header.status }
    if header.status == 0 { call.received.append(Array(frame.body)) }
  }

  // MARK: A valid server

  func handshake(isValid: Bool, _ input: inout Input) throws(ClientError) {
    try drain()
    guard isValid else { return try sendAnyFrame(&input) }
    try send(HTTP2Wire.frame(Kind.settings, 0, 0, []) + HTTP2Wire.frame(Kind.settings, 1, 0, []), &input)
    precondition(isReady, "no Hello after the server's settings")
  }

  func sendMessage(_ input: inout Input) throws(ClientError) {
    guard let call = openCall(&input) else { return }
    let body = input.take(Int(input.byte() & 15))
    call.sent.append(body)
    let message = [0] + HTTP2Wire.bytes(UInt32(body.count)) + body
    let split = Int(input.byte()) % message.count
    let parts = [message[..<split], message[split...]].flatMap { HTTP2Wire.frame(Kind.data, 0, call.id, Array($0)) }
    try send(headers(call) + parts, &input)
    guard isValid else { return }
    if call.isUnary {
      precondition(call.sent.count == 1 || call.status == StatusCode.internal.rawValue, "a second response is accepted")
    } else {
      precondition(call.received == call.sent, "a stream's messages differ from the server's")
    }
  }

  func sendTrailers(_ input: inout Input) throws(ClientError) {
    guard let call = openCall(&input) else { return }
    let code: StatusCode = input.pick([.ok, .ok, .ok, .notFound, .unavailable, .permissionDenied])
    let text = input.take(Int(input.byte() & 7)).map { ($0 < 16 ? "%0" : "%") + String($0, radix: 16) }.joined()
    // Without earlier headers, this is a Trailers-Only response.
    let block =
      headerBlock(call) + HTTP2Wire.literal("grpc-status", "\(code.rawValue)") + HTTP2Wire.literal("grpc-message", text)
    try send(HTTP2Wire.frame(Kind.headers, HTTP2Wire.endHeaders | HTTP2Wire.endStream, call.id, block), &input)
    guard isValid else { return }
    precondition(call.status != nil, "trailers have not ended the call")
    // A health check has no message, and accepts some errors.
    guard call.method != .health else { return }
    let expected = code == .ok && call.isUnary && call.sent.isEmpty ? .internal : code
    precondition(call.status == expected.rawValue, "the status differs from the server's")
    precondition(expected != .ok || call.received == call.sent + (call.isUnary ? [] : [[]]), "other messages arrived")
  }

  func sendReset(_ input: inout Input) throws(ClientError) {
    guard let call = openCall(&input) else { return }
    try send(HTTP2Wire.frame(Kind.reset, 0, call.id, HTTP2Wire.bytes(UInt32(input.byte() & 15))), &input)
    precondition(!isValid || call.status == StatusCode.unavailable.rawValue, "a reset call is not unavailable")
  }

  func sendPing(_ input: inout Input) throws(ClientError) {
    try send(HTTP2Wire.frame(Kind.ping, 0, 0, input.take(8)), &input)
  }

  // MARK: An invalid server

  func sendAnyHeaders(_ input: inout Input) throws(ClientError) {
    isValid = false
    let id = anyStream(&input)
    let block = (0..<input.byte() & 7).flatMap { _ in
      let (name, value) = input.pick(Self.fields)
      return HTTP2Wire.literal(name, input.byte() < 200 ? Array(value.utf8) : input.take(Int(input.byte() & 15)))
    }
    try send(HTTP2Wire.frame(Kind.headers, HTTP2Wire.endHeaders | input.byte() & 1, id, block), &input)
  }

  /// A message with any compression flag and any length.
  func sendAnyData(_ input: inout Input) throws(ClientError) {
    guard let call = openCall(&input) else { return }
    isValid = false
    let prefix = [input.byte() / 200] + HTTP2Wire.bytes(UInt32(truncatingIfNeeded: input.anyNumber()))
    let payload = (prefix + input.take(7)).prefix(Int(input.byte() & 15))
    try send(headers(call) + HTTP2Wire.frame(Kind.data, input.byte() & 1, call.id, Array(payload)), &input)
  }

  func sendAnyFrame(_ input: inout Input) throws(ClientError) {
    isValid = false
    let (id, number) = (anyStream(&input), HTTP2Wire.bytes(UInt32(truncatingIfNeeded: input.anyNumber())))
    let bytes =
      switch input.byte() % 6 {
      case 0: HTTP2Wire.frame(Kind.goAway, 0, 0, HTTP2Wire.bytes(id) + number)
      case 1: HTTP2Wire.frame(Kind.settings, 0, 0, [0, input.byte() & 15] + number)
      case 2: HTTP2Wire.frame(Kind.window, 0, id, number)
      case 3: input.take(Int(input.byte() & 31))
      default: HTTP2Wire.frame(input.byte() & 15, input.byte(), id, input.take(Int(input.byte() & 31)))
      }
    try send(bytes, &input)
  }

  // MARK: Frames

  private func openCall(_ input: inout Input) -> Call? {
    let open = calls.filter { $0.status == nil }
    return open.isEmpty ? nil : input.pick(open)
  }

  private func anyStream(_ input: inout Input) -> UInt32 {
    input.byte() < 200 ? openCall(&input)?.id ?? 0 : UInt32(input.byte() & 15)
  }

  /// Empty if the response headers have been sent.
  private func headerBlock(_ call: Call) -> [UInt8] {
    defer { call.hasHeaders = true }
    return call.hasHeaders
      ? [] : HTTP2Wire.literal(":status", "200") + HTTP2Wire.literal("content-type", "application/grpc")
  }

  private func headers(_ call: Call) -> [UInt8] {
    call.hasHeaders ? [] : HTTP2Wire.frame(Kind.headers, HTTP2Wire.endHeaders, call.id, headerBlock(call))
  }

  /// In two reads, split anywhere.
  private func send(_ bytes: [UInt8], _ input: inout Input) throws(ClientError) {
    let split = Int(input.byte()) * bytes.count / 256
    for part in [Array(bytes[..<split]), Array(bytes[split...])] {
      var out = OutBuffer()
      defer { out.free() }
      part.withUnsafeBytes { out.append($0) }
      try translator.receive(out.bytes)
      try drain()
    }
  }
}
