// The frontend of the native protocol: parses frames, runs interceptors and handlers, and frames the responses.
// docs/reference/protocol.md specifies the wire format.
import NeedletailMVCC
import NeedletailMember
import NeedletailTransport

struct NativeFrontend: Frontend {
  /// Responses that are being streamed in chunks, by connection slot.
  var chunkedResponses: [UInt32: ChunkedResponse] = [:]
  /// The deadline ticket of the current call; 0 if it has none.
  private var openTicket: UInt32 = 0
  private var gets = GetGroup<GetFrame>()
  /// Gets of several connections that were looked up ahead of their turn.
  private var expected = GetGroup<GetFrame>()
  let bodyLimit: Int

  init(_ context: FrontendContext) {
    bodyLimit = max(FrameLimits.requestBodyBytes, context.requestBytesMax + 512 << 10)
  }

  func free() {
    gets.free()
    expected.free()
  }

  // MARK: - Connections

  /// Responds to the preface. False if the connection is rejected.
  func greet(_ connection: ConnectionPointer, version: UInt8) -> Bool {
    guard version == Preface.version else {
      reject(
        connection, .unimplemented,
        "unsupported protocol version \(version); this server supports version \(Preface.version)")
      return false
    }
    guard !connection.pointee.isOverLimit else {
      reject(connection, .resourceExhausted, "too many connections")
      return false
    }
    var hello = Hello()
    hello.serverVersion = Version.program
    hello.maxBodyBytes = UInt64(bodyLimit)
    hello.appendFrame(to: &connection.pointee.output)
    return true
  }

  /// Closes the connection with an error on stream 0.
  func reject(_ connection: ConnectionPointer, _ code: StatusCode, _ message: String) {
    connection.pointee.output.appendErrorFrame(
      rawMethod: Method.hello.rawValue, stream: 0, code: code, message: message)
    connection.pointee.finish()
  }

  /// Sends nothing. In this protocol, a closed connection means that the outcome of writes in flight is unknown.
  mutating func gracePeriodExpired(_ calls: inout Calls, _ connection: ConnectionPointer) {}

  mutating func abandoned(_ calls: inout Calls, _ connection: ConnectionPointer, _ reason: AbandonReason) {
    switch reason {
    case .left: leave(&calls, connection)
    // An error cannot be sent in the middle of a frame.
    case _ where connection.pointee.isProducing: connection.pointee.finish()
    case .greetingTimeout: reject(connection, .deadlineExceeded, "timed out waiting for the handshake")
    case .stalled: reject(connection, .deadlineExceeded, "no progress for too long")
    case .truncated: reject(connection, .invalidArgument, "the stream ended within a frame")
    }
  }

  mutating func closed(_ calls: inout Calls, _ connection: ConnectionPointer) {
    if connection.pointee.isProducing, let range = chunkedResponses.removeValue(forKey: connection.pointee.slot)?.range
    {
      range.finished(&calls, .cancelled, responseBytes: range.bytesSent)
    }
    for range in calls.ranges.waiting(on: connection) { range.finished(&calls, .cancelled, responseBytes: 0) }
    closeStreams(&calls, connection)
  }

  // MARK: - Calls

  /// Looks up the gets among the input that `receive` will get next.
  mutating func expect(_ calls: inout Calls, _ arrivals: UnsafeBufferPointer<Arrival>) {
    expected.removeAll()
    for arrival in arrivals where arrival.isReceivedAsIs {
      guard case .native = arrival.connection.pointee.payload else { continue }
      expected.take(arrival.chunk, bodyLimit: bodyLimit, calls.readyGets)
    }
    if !expected.find(&calls) { expected.removeAll() }
  }

  /// Empties `expected`, because it points into receive buffers that are reused after the batch.
  mutating func endBatch() { expected.removeAll() }

  @inline(__always)
  mutating func receive(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ bytes: UnsafeRawBufferPointer
  ) -> Int {
    if _slowPath(connection.pointee.isProducing) { return continueChunks(&calls, connection, bytes) }
    if expected.count > 0, connection.pointee.mayRespond, let i = expected.position(of: bytes) {
      serve(&calls, connection, expected[i].frame, expected.found(i))
      return bytes.count
    }
    var parser = FrameParser(bytes, side: .server, bodyLimit: bodyLimit)
    do throws(FrameError) {
      while connection.pointee.mayRespond {
        let start = parser.consumed
        guard let frame = try parser.next() else { break }
        if _slowPath(calls.readsWait), mustWait(&calls, connection, frame) {
          let count = calls.isMemoryShort ? 1 : 1 + skipGets(like: frame, &parser)
          let frames = UnsafeRawBufferPointer(rebasing: bytes[start..<parser.consumed])
          wait(&calls, connection, frames, count: count, frame.header)
        } else if parser.hasMore, gets.gather(frame, at: start, &parser, calls.readyGets) {
          serveGets(&calls, connection, &parser)
        } else {
          serve(&calls, connection, frame)
        }
      }
    } catch {
      reject(connection, error.code, error.description)
    }
    return parser.consumed
  }

  private mutating func serveGets(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ parser: inout FrameParser
  ) {
    let areFound = gets.find(&calls)
    for i in 0..<gets.count {
      guard connection.pointee.mayRespond else { return parser.rewind(to: gets[i].offset) }
      serve(&calls, connection, gets[i].frame, areFound ? gets.found(i) : nil)
    }
  }

  @inline(__always)
  private mutating func serve(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ frame: Frame, _ found: FoundGet? = nil
  ) {
    guard let rpc = RPC(method: frame.header.rawMethod) else { return serveControlFrame(&calls, connection, frame) }
    // Only unary calls wait, so a resumed frame belongs to no stream.
    if _slowPath(rpc.isStream), calls.past.isEmpty, serveStream(&calls, connection, frame, rpc) { return }
    if _fastPath(calls.past.isEmpty) { calls.start(rpc) }
    let call = Call(rpc, frame, startedAt_ns: calls.arrival_ns)
    let mark = connection.pointee.output.count
    do throws(StatusError) {
      try calls.admit(call)
      var found = found
      if found == nil, rpc == .range { found = calls.find(frame.body) }
      if let found, _slowPath(found.largeRecord != nil), try sendByReference(&calls, connection, frame, call, found) {
        return
      }
      let outcome = try handle(&calls, rpc, connection, frame, found)
      if _slowPath(openTicket != 0) { settleTicket(&calls, isDeferred: outcome == .deferred) }
      switch outcome {
      case .responded:
        let size = connection.pointee.output.count &- mark
        calls.finish(call, .ok, responseBytes: size, connection)
      case .deferred: break
      case .notInMemory: try calls.waitForDisk(call, connection, id: frame.header.stream, header: frame.header)
      case .chunked(let kind): try beginChunks(&calls, call, kind, connection, stream: frame.header.stream)
      }
    } catch {
      connection.pointee.output.truncate(to: mark)
      if openTicket != 0 { settleTicket(&calls, isDeferred: false) }
      fail(&calls, connection, call, frame.header, error)
    }
  }

  /// False if the value has to be copied; nothing has been appended then.
  @inline(never)
  private func sendByReference(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ frame: Frame, _ call: Call, _ found: FoundGet
  ) throws(StatusError) -> Bool {
    guard let record = found.largeRecord, calls.references.admit(1, on: connection) else { return false }
    let at = connection.pointee.output.openFrame()
    let fields = try calls.beginResponse(found, record, frame.body, connection, stream: frame.header.stream)
    let size = connection.pointee.output.count - at + fields.count + Store.getEnd.count
    guard let start = connection.pointee.output.start else { throw StatusError.outOfMemory }
    FrameHeader(
      length: UInt32(size - FrameHeader.byteCount), rawMethod: frame.header.rawMethod,
      flags: FrameFlags.response | FrameFlags.endOfStream, stream: frame.header.stream, status: 0
    ).store(to: start + at)
    calls.references.refer(to: fields, on: connection)
    connection.pointee.output.append(Store.getEnd)
    calls.finish(call, .ok, responseBytes: size, connection)
    return true
  }

  /// Serves a frame whose method is not in the RPC table.
  @inline(never)
  private mutating func serveControlFrame(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ frame: Frame
  ) {
    let header = frame.header
    if header.method == .credential { return present(&calls, connection, frame) }
    if header.method == .cancel {
      if let range = calls.ranges.waiting(on: connection).first(where: { $0.id == header.stream }) {
        return abort(&calls, range, .cancelled)
      }
      if calls.disk.cancel(connection, id: header.stream) { return }
      if !cancelStream(&calls, connection, header.stream) { calls.server.cancel(address(&calls, connection, header)) }
      return
    }
    connection.pointee.output.appendErrorFrame(
      rawMethod: header.rawMethod, stream: header.stream, code: .unimplemented,
      message: "unknown method \(header.rawMethod)")
  }

  /// The stream number of a waiting call that has no frames, and holds back its whole connection after a Credential
  /// frame.
  static var credentialWait: UInt32 { 1 }

  /// Handles a Credential frame. Its token authenticates all later calls on the connection.
  private func present(_ calls: inout Calls, _ connection: ConnectionPointer, _ frame: Frame) {
    var rejection: StatusError?
    do {
      let token = Array(try CredentialRequest(frame.body).token.utf8)
      NativeStreams.made(for: connection).token = token
      if calls.isAuthEnabled, !calls.mayBeValid(token, connection) { rejection = .invalidAuthToken }
      // Frames of a stream cannot wait one by one, so the whole connection waits until this member may know the token.
      if calls.hasUnknownToken(connection, stream: 0), (try? calls.wait(connection, stream: Self.credentialWait)) != nil
      {
        connection.pointee.hold()
      }
    } catch {
      rejection = calls.server.malformed("CredentialRequest", error)
    }
    let flags = FrameFlags.response | FrameFlags.endOfStream
    sendFrame(
      connection, frame.header.rawMethod, flags, frame.header.stream, status: rejection?.code.rawValue ?? 0
    ) { if let rejection { $0.append(rejection.message) } }
  }

  @inline(never)
  private func fail(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ call: Call, _ header: FrameHeader, _ error: StatusError
  ) {
    connection.pointee.output.appendErrorFrame(
      rawMethod: header.rawMethod, stream: header.stream, code: error.code, message: error.message)
    calls.finish(call, error.code, responseBytes: error.message.utf8.count + FrameHeader.byteCount, connection)
  }

  /// Appends the response frame, unless the response is deferred or chunked.
  @inline(__always)
  private mutating func handle(
    _ calls: inout Calls, _ rpc: RPC, _ connection: ConnectionPointer, _ frame: Frame, _ found: FoundGet?
  ) throws(StatusError) -> CallOutcome {
    let at = connection.pointee.output.openFrame()
    let outcome: CallOutcome
    if let found {
      outcome = try calls.respond(found, frame.body, connection, stream: frame.header.stream)
    } else {
      outcome = try dispatch(&calls, rpc, connection, frame)
    }
    guard _fastPath(outcome == .responded) else {
      // Remove the open frame. The response gets its own frame later.
      connection.pointee.output.truncate(to: at)
      return outcome
    }
    if _slowPath(connection.pointee.output.isRejected) { throw StatusError.outOfMemory }
    let size = connection.pointee.output.count
    guard _fastPath(closeFrame(connection, at, frame.header)) else { throw StatusError.responseTooLarge(size &- at) }
    return .responded
  }

  /// Out of line, or `handle` would be too large to inline into the loop over a group of gets.
  @inline(never)
  private mutating func dispatch(
    _ calls: inout Calls, _ rpc: RPC, _ connection: ConnectionPointer, _ frame: Frame
  ) throws(StatusError) -> CallOutcome {
    let reply = later(&calls, connection, frame.header, isPatient: rpc.isPatient)
    return try calls.respond(rpc, frame.body, connection, reply)
  }

  @inline(__always)
  private func closeFrame(_ connection: ConnectionPointer, _ at: Int, _ request: FrameHeader) -> Bool {
    connection.pointee.output.closeFrame(
      at: at, rawMethod: request.rawMethod, flags: FrameFlags.response | FrameFlags.endOfStream, stream: request.stream,
      status: 0)
  }

  @inline(__always)
  func address(_ calls: inout Calls, _ connection: ConnectionPointer, _ header: FrameHeader) -> ReplyAddress {
    let arrival_ns = calls.arrival_ns
    return calls.address(
      connection, method: header.rawMethod, stream: header.stream, startedAt_ns: arrival_ns
    )
  }

  // MARK: - Deferred responses

  /// The reply address of a call that may be deferred. If the client set a timeout, this takes a deadline ticket, which
  /// `settleTicket` releases if the call completes immediately.
  private mutating func later(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ header: FrameHeader, isPatient: Bool
  ) -> ReplyAddress {
    var reply = address(&calls, connection, header)
    reply.isPatient = isPatient
    guard header.status != 0 else { return reply }
    reply.timeout_ms = header.status
    // At its deadline, the call is finished with this copy of the address.
    if !isPatient { reply.record = calls.deferred.nextNumber }
    openTicket = calls.deadlines.begin(reply, at_ns: reply.startedAt_ns &+ UInt64(header.status) &* 1_000_000)
    reply.ticket = openTicket
    return reply
  }

  private mutating func settleTicket(_ calls: inout Calls, isDeferred: Bool) {
    if !isDeferred { _ = calls.deadlines.end(openTicket) }
    openTicket = 0
  }

  /// Appends a complete frame. During a chunked response, the frame is held until that response ends. Returns false,
  /// with nothing appended, if allocation failed or the frame is too large.
  @discardableResult
  func sendFrame(
    _ connection: ConnectionPointer, _ rawMethod: UInt16, _ flags: UInt16, _ stream: UInt32, status: UInt32 = 0,
    _ write: (inout OutBuffer) -> Void
  ) -> Bool {
    if connection.pointee.isProducing, let response = chunkedResponses[connection.pointee.slot] {
      defer { connection.pointee.heldBytes = response.held.capacity }
      return response.held.appendFrame(rawMethod, flags, stream, status, write)
    }
    return connection.pointee.output.appendFrame(rawMethod, flags, stream, status, write)
  }

  mutating func complete(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ reply: UnsafeMutablePointer<Mail>
  ) {
    complete(&calls, connection, reply.pointee.address, status: reply.pointee.status, reply.body)
  }

  private mutating func complete(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ address: ReplyAddress, status: UInt32,
    _ body: UnsafeRawBufferPointer
  ) {
    if address.isStreamed { return completeStreamed(&calls, connection, address, status: status, body) }
    let flags = FrameFlags.response | FrameFlags.endOfStream
    let isSent = sendFrame(connection, address.method, flags, address.stream, status: status) { $0.append(body) }
    if !isSent { sendError(.outOfMemory, connection, address.method, stream: address.stream) }
    calls.finish(address, status: status, responseBytes: body.count + FrameHeader.byteCount)
  }

  mutating func turn(_ calls: inout Calls, _ table: inout ConnectionTable) {
    if _slowPath(calls.now_ns >= calls.deadlines.lookBy_ns) { expireCalls(&calls, &table) }
  }

  /// Fails the calls whose deadline has expired. Their operations may still take effect.
  @inline(never)
  private mutating func expireCalls(_ calls: inout Calls, _ table: inout ConnectionTable) {
    let error = StatusError.deadlineExceeded
    for address in calls.deadlines.takeExpired(now_ns: calls.now_ns) {
      if address.isPatient { calls.server.cancel(address) } else { calls.server.stopReading(for: address) }
      guard let connection = table.find(slot: address.slot, generation: address.generation) else {
        calls.finish(address, status: error.code.rawValue, responseBytes: 0)
        continue
      }
      table.touch(connection)
      var text = error.message
      text.withUTF8 {
        complete(&calls, connection, address, status: error.code.rawValue, UnsafeRawBufferPointer($0))
      }
    }
  }
}

extension Call {
  @inline(__always)
  init(_ rpc: RPC, _ frame: Frame, startedAt_ns: UInt64) {
    self.init(rpc, startedAt_ns: startedAt_ns, timeout_ms: frame.header.status)
    body = frame.body
  }
}

extension OutBuffer {
  fileprivate mutating func appendFrame(
    _ rawMethod: UInt16, _ flags: UInt16, _ stream: UInt32, _ status: UInt32, _ write: (inout OutBuffer) -> Void
  ) -> Bool {
    let at = openFrame()
    write(&self)
    guard !isRejected else {
      truncate(to: at)
      return false
    }
    return closeFrame(at: at, rawMethod: rawMethod, flags: flags, stream: stream, status: status)
  }
}
