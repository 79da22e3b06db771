// gRPC: HTTP/2 streams in, the RPC table, the handlers that all frontends share, messages and trailers out.
import CNeedletail
import NeedletailMVCC
import NeedletailMember
import NeedletailTransport

struct GRPCFrontend: Frontend {
  /// What the HTTP/2 sessions of this reactor share.
  let http2: HTTP2PoolPointer
  /// Ranges that are being sent in chunks.
  var openRanges = 0
  /// What a packed request holds.
  private var unpackedMessage = OutBuffer.refusable
  var gets = ExpectedGets()
  var previewed = PreviewedGets()
  /// When the clock is looked at next.
  var nextLook_ns: UInt64 = 0
  /// The slots and generations of connections whose HTTP requests may be able to advance. See `HTTPTunnels`.
  var dueForHTTP: [UInt32: UInt32] = [:]
  /// Keeps its capacity between calls of `drained`.
  var drainWaiters: [UInt32] = []

  /// Bytes decoded at a time: what they ask for is served before more are.
  private static var feedBytes: Int { 16 << 10 }

  init(_ limits: HTTP2Limits, _ budget: MemoryBudget) { http2 = HTTP2Pool.make(limits, GRPCRoutes.all, budget) }

  mutating func free() {
    HTTP2Pool.destroy(http2)
    unpackedMessage.free()
    gets.free()
    previewed.free()
  }

  // MARK: - Batches

  func beginBatch(_ calls: inout Calls) {
    http2.pointee.now_ns = calls.now_ns
    http2.pointee.keepsTokens = calls.keepsTokens
  }

  mutating func endBatch(_ calls: inout Calls) {
    previewed.removeAll()
    guard http2.pointee.receivedBytes | http2.pointee.sentBytes != 0 else { return }
    calls.chain.metrics.countMessages(received: http2.pointee.receivedBytes, sent: http2.pointee.sentBytes)
    http2.pointee.receivedBytes = 0
    http2.pointee.sentBytes = 0
  }

  // MARK: - Connections

  /// Nil where memory is gone.
  func open(_ connection: ConnectionPointer) -> HTTP2Session? { HTTP2Session.open(connection, http2) }

  /// The connection's first bytes.
  mutating func begin(_ calls: inout Calls, _ session: HTTP2Session, _ bytes: UnsafeRawBufferPointer) -> Int {
    let connection = session.connection
    guard !connection.pointee.isOverLimit else {
      session.goAway(.enhanceYourCalm, "too many connections")
      session.pump()
      connection.pointee.finish()
      return bytes.count
    }
    return receive(&calls, connection, bytes)
  }

  @inline(__always)
  func session(_ connection: ConnectionPointer) -> HTTP2Session? {
    if case .grpc(let session) = connection.pointee.payload { session } else { nil }
  }

  @inline(never)
  mutating func receive(_ calls: inout Calls, _ connection: ConnectionPointer, _ bytes: UnsafeRawBufferPointer) -> Int {
    guard let session = session(connection) else { return bytes.count }
    session.pump()
    serveReady(&calls, session)
    var consumed = 0
    while connection.pointee.mayAnswer, consumed < bytes.count {
      let end = min(bytes.count, consumed + GRPCFrontend.feedBytes)
      guard session.feed(UnsafeRawBufferPointer(rebasing: bytes[consumed..<end])) else {
        session.pump()
        connection.pointee.finish()
        return bytes.count
      }
      consumed = end
      session.pump()
      serveReady(&calls, session)
    }
    settle(&calls, session)
    return consumed
  }

  private mutating func serveReady(_ calls: inout Calls, _ session: HTTP2Session) {
    while session.connection.pointee.mayAnswer, session.mayServe, let stream = session.nextReady() {
      if gets.isEmpty, session.firstReady != nil { gets.find(&calls, session, from: stream) }
      serve(&calls, session, stream)
    }
    gets.removeAll()
  }

  /// What is to be done after anything was sent or received.
  mutating func settle(_ calls: inout Calls, _ session: HTTP2Session) {
    defer { session.connection.pointee.heldBytes = session.bytesInMemory }
    while let stream = session.nextClosed() { forget(&calls, session, stream) }
    if _slowPath(session.producing > 0) {
      advanceAll(&calls, session)
      while let stream = session.nextClosed() { forget(&calls, session, stream) }
    }
    if _slowPath(session.hasLargeMessagesWaiting) { session.admitLargeMessages() }
    if _slowPath(session.hasHTTPStreams) { markDueForHTTP(session) }
    if _slowPath(session.hasDrainWaiters) { session.connection.pointee.tellDrained() }
    if _slowPath(session.hasSpentBudget) {
      session.goAway(.enhanceYourCalm, session.whatWasSpent)
      session.pump()
      return session.connection.pointee.finish()
    }
    if _slowPath(session.isOver) { session.connection.pointee.finish() }
  }

  /// The stream is over, whoever ended it.
  private mutating func forget(_ calls: inout Calls, _ session: HTTP2Session, _ stream: HTTP2StreamPointer) {
    if _slowPath(stream.pointee.owner != nil) { disown(&calls, session, stream) }
    if _slowPath(stream.pointee.isUnanswered) { stopReading(&calls, session, stream) }
    if _slowPath(stream.pointee.flags.contains(.isHTTP)) { markDueForHTTP(session) }
    session.release(stream)
  }

  private mutating func markDueForHTTP(_ session: HTTP2Session) {
    dueForHTTP[session.connection.pointee.slot] = session.connection.pointee.generation
  }

  /// Nobody waits for the call's answer any more.
  @inline(never)
  func stopReading(_ calls: inout Calls, _ session: HTTP2Session, _ stream: HTTP2StreamPointer) {
    calls.server.stopReading(for: calls.address(of: session.connection, stream: stream.pointee.id))
  }

  // MARK: - Calls

  private mutating func serve(_ calls: inout Calls, _ session: HTTP2Session, _ stream: HTTP2StreamPointer) {
    let found = gets.take(stream)
    let flags = stream.pointee.flags
    if _slowPath(!flags.isDisjoint(with: [.answered, .ending, .isHTTP])) { return }
    guard let rpc = GRPCRoutes.rpc(stream.pointee.route), session.isServable(stream) else {
      return refuse(session, stream)
    }
    if _slowPath(rpc.isStream) { return serveStream(&calls, session, stream, rpc) }
    // It was served when it was whole; what comes behind says nothing more.
    if _slowPath(stream.pointee.owner != nil || stream.pointee.flags.contains(.served)) { return }
    do throws(StatusError) {
      guard case .message(let packed, let isCompressed) = session.message(stream) else {
        throw session.hasRest(stream) ? GRPCFailure.cut : GRPCFailure.empty
      }
      let body = try unpacked(stream, packed, isCompressed)
      var call = Call(rpc, requestBytes: body.count, startedAt_ns: calls.now_ns)
      call.body = body
      stream.pointee.flags.insert(.served)
      if _slowPath(calls.readsWait || calls.disk.isOn), try waits(&calls, session, stream, rpc, body) { return }
      answer(&calls, session, stream, call, found)
      session.forgetInput(stream)
    } catch {
      session.end(stream, error.code.rawValue, error.message)
    }
  }

  @inline(never)
  private func waits(
    _ calls: inout Calls, _ session: HTTP2Session, _ stream: HTTP2StreamPointer, _ rpc: RPC,
    _ body: UnsafeRawBufferPointer
  ) throws(StatusError) -> Bool {
    guard !stream.pointee.flags.contains(.hasWaited) else { return false }
    if calls.readsWait, try asksFirst(&calls, session, stream, rpc, body) { return true }
    return calls.disk.isOn && rpc == .range && calls.waitsForDisk(body, session.connection, stream: stream.pointee.id)
  }

  /// Whether the call waits for the leader's confirmation.
  private func asksFirst(
    _ calls: inout Calls, _ session: HTTP2Session, _ stream: HTTP2StreamPointer, _ rpc: RPC,
    _ body: UnsafeRawBufferPointer
  ) throws(StatusError) -> Bool {
    let wantsLeader = stream.pointee.flags.contains(.wantsLeader)
    if wantsLeader, calls.server.isLeaderless { throw StatusError.noLeader }
    let id = stream.pointee.id
    guard calls.mustWait(rpc, body, session.connection, stream: id) else { return false }
    let memory = CallMemory(state: stream, request: body.baseAddress)
    try calls.wait(session.connection, stream: id, wantsLeader: wantsLeader || rpc == .health, memory)
    return true
  }

  /// The session is settled when all its calls are served.
  mutating func resume(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ call: WaitingCall, of batch: WaitingBatch,
    _ failure: StatusError?
  ) {
    guard let session = session(connection), let stream = session.stream(call.stream) else { return }
    if let failure { return session.end(stream, failure.code.rawValue, failure.message) }
    stream.pointee.flags.remove(.served)
    if connection.pointee.hasRoom, session.mayServe { return serve(&calls, session, stream) }
    // Calls that wait produce no output, so the limits on unread responses have not applied to them yet.
    _ = gets.take(stream)
    stream.pointee.flags.insert(.hasWaited)
    session.putBack(stream)
    if !connection.pointee.hasRoom { connection.pointee.pauseUntilDrained() }
  }

  /// The message itself; valid until the next is unpacked.
  @inline(__always)
  mutating func unpacked(
    _ stream: HTTP2StreamPointer, _ message: UnsafeRawBufferPointer, _ isCompressed: Bool
  ) throws(StatusError) -> UnsafeRawBufferPointer {
    let message = isCompressed ? try unpack(stream, message) : message
    http2.pointee.receivedBytes &+= message.count
    return message
  }

  @inline(never)
  private mutating func unpack(
    _ stream: HTTP2StreamPointer, _ message: UnsafeRawBufferPointer
  ) throws(StatusError) -> UnsafeRawBufferPointer {
    switch stream.pointee.encoding {
    case .identity: throw GRPCFailure.unexpectedCompression
    case .unknown: throw GRPCFailure.unknownCompression
    case .gzip: break
    }
    // Memory that grew large once isn't kept for ever.
    if unpackedMessage.capacity > 64 << 10 { unpackedMessage.free() }
    unpackedMessage.removeAll()
    let limit = http2.pointee.limits.messageBytes
    do throws(Gunzip.Failure) { try Gunzip.unpack(message, limit: limit, into: &unpackedMessage) } catch {
      throw error == .tooLarge ? GRPCFailure.tooLargeUnpacked(limit) : GRPCFailure.badCompression
    }
    guard !unpackedMessage.isRefused else { throw StatusError.outOfMemory }
    return unpackedMessage.bytes
  }

  @inline(never)
  private mutating func disown(_ calls: inout Calls, _ session: HTTP2Session, _ stream: HTTP2StreamPointer) {
    guard let entry = GRPCStream.removed(from: stream) else { return }
    if entry.chunks != nil { session.producing -= 1 }
    if case .range = entry.chunks { openRanges -= 1 }
    finish(&calls, entry, .cancelled, session.connection)
  }

  @inline(__always)
  private mutating func answer(
    _ calls: inout Calls, _ session: HTTP2Session, _ stream: HTTP2StreamPointer, _ call: Call, _ found: FoundGet?
  ) {
    let connection = session.connection
    var at: Int?
    do throws(StatusError) {
      try calls.chain.admit(call)
      if _slowPath(stream.pointee.deadline_ns != 0 && stream.pointee.deadline_ns <= nt_nanoseconds()) {
        throw StatusError.deadlineExceeded
      }
      if _slowPath(call.rpc == .rangeStream) { return try beginRange(&calls, session, stream, call, .pieces) }
      if _slowPath(call.rpc == .snapshot) { return beginSnapshot(&calls, session, stream, call) }
      let start = session.openMessage(stream)
      at = start
      if _slowPath(call.rpc == .health) {
        try checkHealth(&calls, call.body, into: &connection.pointee.output)
        guard session.closeMessage(stream, start, isLast: true) else { throw StatusError.outOfMemory }
        return calls.chain.finished(call, Outcome(code: .ok, answerBytes: 2), connection)
      }
      var found = found
      if found == nil, call.rpc == .range {
        found = (previewed.isEmpty ? nil : previewed.take(connection, call.body)) ?? calls.find(call.body)
      }
      if let found, _slowPath(found.largeRecord != nil) {
        return try answerLarge(&calls, session, stream, call, found, start)
      }
      let reply = address(&calls, session, stream, call)
      let outcome =
        if let found { try calls.answer(found, call.body, connection, stream: reply.stream) } else {
          try calls.answer(call.rpc, call.body, cuts: session.cuts, connection, reply)
        }
      switch outcome {
      case .answered:
        let size = connection.pointee.output.count - start
        guard session.closeMessage(stream, start, isLast: true) else { throw StatusError.outOfMemory }
        calls.chain.finished(call, Outcome(code: .ok, answerBytes: size), connection)
      case .deferred:
        session.dropMessage(start)
        if _slowPath(call.rpc.isPatient) { GRPCStream(parked: reply, call).own(stream) }
      case .tooLarge:
        session.dropMessage(start)
        at = nil
        try beginRange(&calls, session, stream, call, .measured)
      }
    } catch {
      if let at { session.dropMessage(at) }
      fail(&calls, session, stream, call, error)
    }
  }

  /// Completes the message at `start`, by reference if the connection and the client's windows allow it.
  @inline(never)
  private func answerLarge(
    _ calls: inout Calls, _ session: HTTP2Session, _ stream: HTTP2StreamPointer, _ call: Call, _ found: FoundGet,
    _ start: Int
  ) throws(StatusError) {
    guard let record = found.record else { return }
    let connection = session.connection
    let fields = try calls.beginAnswer(found, record, call.body, connection, stream: stream.pointee.id)
    let size = connection.pointee.output.count - start + fields.count + Store.getEnd.count
    if !session.closeMessage(stream, start, referring: fields, end: Store.getEnd, calls.references) {
      session.cuts?.pointee.append(fields, to: &connection.pointee.output)
      connection.pointee.output.append(Store.getEnd)
      guard session.closeMessage(stream, start, isLast: true) else { throw StatusError.outOfMemory }
    }
    calls.chain.finished(call, Outcome(code: .ok, answerBytes: size), connection)
  }

  @inline(never)
  private mutating func fail(
    _ calls: inout Calls, _ session: HTTP2Session, _ stream: HTTP2StreamPointer, _ call: Call, _ error: StatusError
  ) {
    session.end(stream, error.code.rawValue, error.message)
    calls.chain.finished(call, Outcome(code: error.code, answerBytes: error.message.utf8.count), session.connection)
  }

  /// What never becomes a call.
  @inline(never)
  private func refuse(_ session: HTTP2Session, _ stream: HTTP2StreamPointer) {
    switch session.refusal(stream) {
    case .http(let status): session.refuse(stream, status: status)
    case .error(let error): session.end(stream, error.code.rawValue, error.message)
    case .none:
      let error = GRPCRoutes.unknown(session.path(stream))
      session.end(stream, error.code.rawValue, error.message)
    }
  }

  func address(_ calls: inout Calls, _ session: HTTP2Session, _ stream: HTTP2StreamPointer, _ call: Call)
    -> ReplyAddress
  {
    calls.address(
      session.connection, method: call.rpc.methodNumber, stream: stream.pointee.id,
      requestBytes: UInt32(clamping: call.requestBytes), startedAt_ns: call.startedAt_ns)
  }

  // MARK: - Answers that come later

  mutating func complete(_ calls: inout Calls, _ connection: ConnectionPointer, _ reply: UnsafeMutablePointer<Mail>) {
    guard let session = session(connection) else { return }
    let address = reply.pointee.address
    let status = reply.pointee.status
    if address.isStreamed {
      if let stream = session.stream(address.stream), let entry = GRPCStream.of(stream) {
        completeStreamed(&calls, session, stream, entry, reply)
      }
      return settle(&calls, session)
    }
    // A call that waited for others is over: it is not to be given up any more.
    if address.isPatient, let stream = session.stream(address.stream) { GRPCStream.of(stream)?.isFinished = true }
    if let stream = session.stream(address.stream), stream.pointee.flags.isDisjoint(with: [.answered, .ending]) {
      if status == 0 {
        let isSent = session.send(stream, isLast: true) { $0.append(reply.body) }
        if !isSent { session.end(stream, StatusError.outOfMemory.code.rawValue, StatusError.outOfMemory.message) }
      } else {
        session.end(stream, status, String(decoding: reply.body, as: UTF8.self))
      }
    }
    calls.finished(address, status: status, answerBytes: reply.body.count, connection)
    settle(&calls, session)
  }

  /// False while the session has a stream that this reactor serves beyond one request and one response.
  mutating func detach(_ calls: inout Calls, _ session: HTTP2Session) -> Bool {
    guard !session.hasHTTPStreams else { return false }
    var next = session.firstOpen
    while let stream = next {
      guard stream.pointee.owner == nil, GRPCRoutes.rpc(stream.pointee.route)?.isStream != true else { return false }
      next = session.open(after: stream)
    }
    while let stream = session.nextClosed() { forget(&calls, session, stream) }
    session.detach()
    return true
  }

  // MARK: - The end of a connection

  mutating func abandoned(_ calls: inout Calls, _ connection: ConnectionPointer, _ reason: AbandonReason) {
    guard let session = session(connection) else { return }
    guard reason != .left else { return connection.pointee.finish() }
    session.goAway(.enhanceYourCalm, "no progress for too long")
    session.pump()
  }

  mutating func closed(_ calls: inout Calls, _ connection: ConnectionPointer) {
    guard let session = session(connection) else { return }
    var next = session.firstOpen
    while let stream = next {
      next = session.open(after: stream)
      if stream.pointee.owner != nil { disown(&calls, session, stream) }
    }
    while let stream = session.nextClosed() { forget(&calls, session, stream) }
    session.close()
  }
}
