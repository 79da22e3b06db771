// The gRPC frontend: routes HTTP/2 streams through the RPC table to the shared handlers, and sends messages and
// trailers.
import NeedletailMVCC
import NeedletailMember
import NeedletailSystem
import NeedletailTransport

struct GRPCFrontend: Frontend {
  /// What the HTTP/2 sessions of this reactor share.
  let http2: HTTP2PoolPointer
  /// The most recently decompressed request.
  private var decompressedMessage = OutBuffer.fallible
  var gets = ExpectedGets()
  var previewed = PreviewedGets()
  /// When the sessions' timeouts are next checked.
  var nextLook_ns: UInt64 = 0
  /// The slots and generations of connections whose HTTP requests may be able to advance. See `HTTPTunnels`.
  var dueForHTTP: [UInt32: UInt32] = [:]
  /// Keeps its capacity between calls of `drained`.
  var drainWaiters: [UInt32] = []

  /// The bytes to parse at a time. Their requests are served before more are parsed.
  private static var feedBytes: Int { 16 << 10 }

  init(_ limits: HTTP2Limits, _ budget: MemoryBudget) { http2 = HTTP2Pool.make(limits, GRPCRoutes.all, budget) }

  mutating func free() {
    HTTP2Pool.destroy(http2)
    decompressedMessage.free()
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

  /// Nil if allocation failed.
  func open(_ connection: ConnectionPointer) -> HTTP2Session? { HTTP2Session.open(connection, http2) }

  /// Handles the connection's first bytes.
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
    while connection.pointee.mayRespond, consumed < bytes.count {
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
    while session.connection.pointee.mayRespond, session.mayServe, let stream = session.nextReady() {
      if gets.isEmpty, session.firstReady != nil { gets.find(&calls, session, from: stream) }
      serve(&calls, session, stream)
    }
    gets.removeAll()
  }

  /// The bookkeeping after any send or receive: releases closed streams, continues chunked responses and updates
  /// limits.
  mutating func settle(_ calls: inout Calls, _ session: HTTP2Session) {
    defer { session.connection.pointee.heldBytes = session.bytesInMemory }
    forgetClosed(&calls, session)
    if _slowPath(session.producing > 0) {
      advanceAll(&calls, session)
      forgetClosed(&calls, session)
    }
    if _slowPath(session.hasLargeMessagesWaiting) { session.admitLargeMessages() }
    if _slowPath(session.hasHTTPStreams) { markDueForHTTP(session) }
    if _slowPath(session.hasDrainWaiters) { session.connection.pointee.notifyWhenDrained() }
    if _slowPath(session.hasExceededRateLimit) {
      session.goAway(.enhanceYourCalm, session.exceededLimit)
      session.pump()
      return session.connection.pointee.finish()
    }
    if _slowPath(session.isOver) { session.connection.pointee.finish() }
  }

  @inline(__always)
  mutating func forgetClosed(_ calls: inout Calls, _ session: HTTP2Session) {
    while let stream = session.nextClosed() { forget(&calls, session, stream) }
  }

  /// Releases a closed stream, whichever side closed it.
  private mutating func forget(_ calls: inout Calls, _ session: HTTP2Session, _ stream: HTTP2StreamPointer) {
    if _slowPath(stream.pointee.owner != nil) { disown(&calls, session, stream) }
    if _slowPath(!stream.pointee.pending.isEmpty) { finishPending(&calls, session, stream) }
    if _slowPath(stream.pointee.isAwaitingResponse) { stopReading(&calls, session, stream) }
    if _slowPath(stream.pointee.flags.contains(.isHTTP)) { markDueForHTTP(session) }
    session.release(stream)
  }

  private mutating func markDueForHTTP(_ session: HTTP2Session) {
    dueForHTTP[session.connection.pointee.slot] = session.connection.pointee.generation
  }

  /// Abandons a call whose client no longer waits for the response.
  @inline(never)
  func stopReading(_ calls: inout Calls, _ session: HTTP2Session, _ stream: HTTP2StreamPointer) {
    calls.server.stopReading(for: calls.address(of: session.connection, stream: stream.pointee.id))
  }

  // MARK: - Calls

  mutating func serve(_ calls: inout Calls, _ session: HTTP2Session, _ stream: HTTP2StreamPointer) {
    let found = gets.take(stream)
    if _slowPath(!stream.pointee.flags.isDisjoint(with: [.responded, .ending, .isHTTP, .isPostponed])) {
      return serveIfPostponed(&calls, session, stream)
    }
    guard let rpc = GRPCRoutes.rpc(stream.pointee.route), session.isServable(stream) else {
      return reject(session, stream)
    }
    if _slowPath(rpc.isStream) { return serveStream(&calls, session, stream, rpc) }
    // The request was served when its message was complete. Later frames are ignored.
    if _slowPath(stream.pointee.owner != nil || stream.pointee.flags.contains(.served)) { return }
    do throws(StatusError) {
      guard case .message(let packed, let isCompressed) = session.message(stream) else {
        throw session.hasRest(stream) ? GRPCFailure.cut : GRPCFailure.empty
      }
      let body = try unpacked(stream, packed, isCompressed)
      start(&calls, stream, rpc)
      stream.pointee.flags.insert(.served)
      if _slowPath(calls.readsWait), try needsReadIndex(&calls, session, stream, rpc, body) { return }
      var call = takeCall(stream, rpc)
      call.body = body
      respond(&calls, session, stream, call, found)
      if _fastPath(stream.pointee.pending.isEmpty) { session.discardInput(stream) }
    } catch {
      session.end(stream, error.code.rawValue, error.message)
    }
  }

  /// The message, decompressed if necessary. Valid until the next message is decompressed.
  @inline(__always)
  mutating func unpacked(
    _ stream: HTTP2StreamPointer, _ message: UnsafeRawBufferPointer, _ isCompressed: Bool
  ) throws(StatusError) -> UnsafeRawBufferPointer {
    let message = isCompressed ? try unpack(stream, message) : message
    // A request that has waited was counted when it arrived.
    if stream.pointee.pending.isEmpty { http2.pointee.receivedBytes &+= message.count }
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
    // Do not keep a buffer that has grown large.
    if decompressedMessage.capacity > 64 << 10 { decompressedMessage.free() }
    decompressedMessage.removeAll()
    let limit = http2.pointee.limits.messageBytes
    do throws(Gunzip.Failure) { try Gunzip.unpack(message, limit: limit, into: &decompressedMessage) } catch {
      throw error == .tooLarge ? GRPCFailure.tooLargeDecompressed(limit) : GRPCFailure.badCompression
    }
    guard !decompressedMessage.isRejected else { throw StatusError.outOfMemory }
    return decompressedMessage.bytes
  }

  @inline(never)
  private mutating func disown(_ calls: inout Calls, _ session: HTTP2Session, _ stream: HTTP2StreamPointer) {
    guard let entry = GRPCStream.removed(from: stream) else { return }
    if entry.chunks != nil { session.producing -= 1 }
    // The slot is kept until now, because it also bounds the last chunk, which may wait for a window.
    if case .range(let range) = entry.chunks {
      calls.remove(range)
      // The connection's next range may wait for this one.
      if session.producing > 0 { session.connection.pointee.scheduleWork() }
    }
    finish(&calls, entry, .cancelled, session.connection)
  }

  @inline(__always)
  private mutating func respond(
    _ calls: inout Calls, _ session: HTTP2Session, _ stream: HTTP2StreamPointer, _ call: Call, _ found: FoundGet?
  ) {
    let connection = session.connection
    var at: Int?
    do throws(StatusError) {
      try calls.admit(call)
      if _slowPath(stream.pointee.deadline_ns != 0 && stream.pointee.deadline_ns <= monotonicNanoseconds()) {
        throw StatusError.deadlineExceeded
      }
      if _slowPath(call.rpc == .snapshot) { return beginSnapshot(&calls, session, stream, call) }
      let start = session.openMessage(stream)
      at = start
      if _slowPath(call.rpc == .health) {
        try checkHealth(&calls, call.body, into: &connection.pointee.output)
        guard session.closeMessage(stream, start, isLast: true) else { throw StatusError.outOfMemory }
        return calls.finish(call, .ok, responseBytes: 2, connection)
      }
      var found = found
      if found == nil, call.rpc == .range {
        found = (previewed.isEmpty ? nil : previewed.take(connection, call.body)) ?? calls.find(call.body)
      }
      if let found, _slowPath(found.largeRecord != nil) {
        return try respondLarge(&calls, session, stream, call, found, start)
      }
      let reply = address(&calls, session, stream, call)
      let outcome =
        if let found { try calls.respond(found, call.body, connection, stream: reply.stream) } else {
          try calls.respond(call.rpc, call.body, cuts: session.cuts, connection, reply)
        }
      switch outcome {
      case .responded:
        let size = connection.pointee.output.count - start
        guard session.closeMessage(stream, start, isLast: true) else { throw StatusError.outOfMemory }
        calls.finish(call, .ok, responseBytes: size, connection)
      case .deferred:
        session.dropMessage(start)
        if _slowPath(call.rpc.isPatient) { GRPCStream(parked: reply, call).own(stream) }
      case .notInMemory:
        stream.pointee.pending = try calls.waitForDisk(call, connection, id: reply.stream)
        session.dropMessage(start)
      case .chunked(let kind):
        session.dropMessage(start)
        at = nil
        try beginRange(&calls, session, stream, call, kind)
      }
    } catch {
      if let at { session.dropMessage(at) }
      fail(&calls, session, stream, call, error)
    }
  }

  /// Completes the message at `start`, by reference if the connection and the client's windows allow it.
  @inline(never)
  private func respondLarge(
    _ calls: inout Calls, _ session: HTTP2Session, _ stream: HTTP2StreamPointer, _ call: Call, _ found: FoundGet,
    _ start: Int
  ) throws(StatusError) {
    guard let record = found.record else { return }
    let connection = session.connection
    let fields = try calls.beginResponse(found, record, call.body, connection, stream: stream.pointee.id)
    let size = connection.pointee.output.count - start + fields.count + Store.getEnd.count
    if !session.closeMessage(stream, start, referring: fields, end: Store.getEnd, calls.references) {
      session.cuts?.pointee.append(fields, to: &connection.pointee.output)
      connection.pointee.output.append(Store.getEnd)
      guard session.closeMessage(stream, start, isLast: true) else { throw StatusError.outOfMemory }
    }
    calls.finish(call, .ok, responseBytes: size, connection)
  }

  @inline(never)
  private mutating func fail(
    _ calls: inout Calls, _ session: HTTP2Session, _ stream: HTTP2StreamPointer, _ call: Call, _ error: StatusError
  ) {
    let error = stream.pointee.flags.clientVersion.translate(error)
    session.end(stream, error.code.rawValue, error.message)
    calls.finish(call, error.code, responseBytes: error.message.utf8.count, session.connection)
  }

  /// Rejects an invalid or unroutable request, which never reaches the interceptors.
  @inline(never)
  private func reject(_ session: HTTP2Session, _ stream: HTTP2StreamPointer) {
    switch session.rejection(stream) {
    case .http(let status): session.reject(stream, status: status)
    case .error(let error): session.end(stream, error.code.rawValue, error.message)
    case .none:
      let error = GRPCRoutes.unknown(session.path(stream))
      session.end(stream, error.code.rawValue, error.message)
    }
  }

  func address(_ calls: inout Calls, _ session: HTTP2Session, _ stream: HTTP2StreamPointer, _ call: Call)
    -> ReplyAddress
  {
    var reply = calls.address(
      session.connection, method: call.rpc.methodNumber, stream: stream.pointee.id, startedAt_ns: call.startedAt_ns)
    reply.timeout_ms = call.timeout_ms
    return reply
  }

  // MARK: - Deferred responses

  mutating func complete(_ calls: inout Calls, _ connection: ConnectionPointer, _ reply: UnsafeMutablePointer<Mail>) {
    guard let session = session(connection) else { return }
    let address = reply.pointee.address
    var status = reply.pointee.status
    if address.isStreamed {
      if let stream = session.stream(address.stream), let entry = GRPCStream.of(stream) {
        completeStreamed(&calls, session, stream, entry, reply)
      }
      return settle(&calls, session)
    }
    // The parked call has completed, so closing its stream must not cancel it.
    if address.isPatient, let stream = session.stream(address.stream) { GRPCStream.of(stream)?.isFinished = true }
    if let stream = session.stream(address.stream), stream.pointee.flags.isDisjoint(with: [.responded, .ending]) {
      if status == 0 {
        let isSent = session.send(stream, isLast: true) { $0.append(reply.body) }
        if !isSent { session.end(stream, StatusError.outOfMemory.code.rawValue, StatusError.outOfMemory.message) }
      } else {
        // A replica passes on the error of an upstream learner.
        let error = StatusError(StatusCode(rawValue: status) ?? .unknown, String(decoding: reply.body, as: UTF8.self))
        status = stream.pointee.flags.clientVersion.translate(error).code.rawValue
        session.end(stream, status, error.message)
      }
    }
    calls.finish(address, status: status, responseBytes: reply.body.count)
    settle(&calls, session)
  }

  /// Detaches the session for a move to another reactor. False if it has an HTTP request, or a call that waits,
  /// streams, is chunked or is parked.
  mutating func detach(_ calls: inout Calls, _ session: HTTP2Session) -> Bool {
    guard !session.hasHTTPStreams else { return false }
    var next = session.firstOpen
    while let stream = next {
      guard stream.pointee.owner == nil, stream.pointee.pending.isEmpty,
        GRPCRoutes.rpc(stream.pointee.route)?.isStream != true
      else { return false }
      next = session.open(after: stream)
    }
    forgetClosed(&calls, session)
    session.detach()
    return true
  }

  // MARK: - Closing a connection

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
      if !stream.pointee.pending.isEmpty { finishPending(&calls, session, stream) }
    }
    forgetClosed(&calls, session)
    session.close()
  }
}
