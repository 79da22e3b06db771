// Streaming gRPC calls such as watches and keep-alives, whose messages are served individually, and the timeouts of all
// streams.
import NeedletailMVCC
import NeedletailServices
import NeedletailTransport

extension GRPCFrontend {
  /// Serves the messages that have arrived on a stream, and the end of its request.
  @inline(never)
  mutating func serveStream(_ calls: inout Calls, _ session: HTTP2Session, _ stream: HTTP2StreamPointer, _ rpc: RPC) {
    let connection = session.connection
    do throws(StatusError) {
      if stream.pointee.owner == nil {
        start(&calls, stream, rpc)
        if try waitsToOpen(&calls, session, stream) { return }
      }
      let entry: GRPCStream
      if let open = GRPCStream.of(stream) { entry = open } else { entry = try openStream(&calls, session, stream, rpc) }
      while case .message(let packed, let isCompressed) = session.message(stream) {
        guard connection.pointee.mayRespond, session.mayServe else { return session.putBack(stream) }
        try take(&calls, session, stream, entry, try unpacked(stream, packed, isCompressed))
        session.took(stream, packed.count)
      }
      guard stream.pointee.flags.contains(.clientEnded) else { return }
      guard !session.hasRest(stream) else { throw GRPCFailure.cut }
      switch rpc {
      // A watch continues after the client's half-close, until the client cancels it.
      case .watch: break
      case .observe, .healthWatch: guard entry.state.hasRequest else { throw GRPCFailure.empty }
      default: if entry.state.waiting == 0 { endStream(&calls, session, stream, entry, nil) }
      }
    } catch {
      guard let entry = GRPCStream.of(stream) else {
        return session.end(stream, error.code.rawValue, error.message)
      }
      endStream(&calls, session, stream, entry, error)
    }
  }

  /// Whether the stream must wait for ReadIndex before it opens. Flow control bounds its messages meanwhile. `resume`
  /// clears `.served`.
  private func waitsToOpen(
    _ calls: inout Calls, _ session: HTTP2Session, _ stream: HTTP2StreamPointer
  ) throws(StatusError) -> Bool {
    let (flags, id) = (stream.pointee.flags, stream.pointee.id)
    if flags.contains(.served) { return true }
    let requiresLeader = flags.contains(.requiresLeader)
    guard calls.streamMustWait(session.connection, stream: id, requiresLeader: requiresLeader) else { return false }
    stream.pointee.pending = try calls.wait(session.connection, stream: id, requiresLeader: requiresLeader)
    stream.pointee.flags.insert(.served)
    return true
  }

  private mutating func openStream(
    _ calls: inout Calls, _ session: HTTP2Session, _ stream: HTTP2StreamPointer, _ rpc: RPC
  ) throws(StatusError) -> GRPCStream {
    let call = takeCall(stream, rpc)
    let responses = rpc.hasSender ? ResponseStream(address(&calls, session, stream, call)) : nil
    let entry = GRPCStream(rpc, startedAt_ns: call.startedAt_ns, responses: responses)
    entry.own(stream)
    try calls.admit(call)
    if stream.pointee.flags.contains(.requiresLeader), calls.server.isLeaderless { throw StatusError.noLeader }
    return entry
  }

  private mutating func take(
    _ calls: inout Calls, _ session: HTTP2Session, _ stream: HTTP2StreamPointer, _ entry: GRPCStream,
    _ body: UnsafeRawBufferPointer
  ) throws(StatusError) {
    calls.chain.metrics.countStreamed(entry.rpc, isSent: false)
    guard body.count <= calls.context.requestBytesMax else { throw StatusError.requestTooLarge }
    switch entry.rpc {
    case .healthWatch: return try watchHealth(&calls, session, stream, entry, body)
    case .reflect, .reflectAlpha: return try reflect(&calls, session, stream, body)
    default: break
    }
    // An observer's further messages are ignored.
    guard !entry.state.hasRequest else { return }
    let reply = address(&calls, session, stream, Call(entry.rpc, startedAt_ns: calls.now_ns))
    try entry.state.submit(&calls, body, session.connection, reply)
  }

  /// Ends the stream with the error, or with OK if it is nil.
  mutating func endStream(
    _ calls: inout Calls, _ session: HTTP2Session, _ stream: HTTP2StreamPointer, _ entry: GRPCStream,
    _ error: StatusError?
  ) {
    let error = error.map(stream.pointee.flags.clientVersion.translate)
    session.end(stream, (error?.code ?? .ok).rawValue, error?.message ?? "")
    finish(&calls, entry, error?.code ?? .ok, session.connection)
  }

  /// Stops the service behind the stream, and records the call as finished.
  mutating func finish(_ calls: inout Calls, _ entry: GRPCStream, _ code: StatusCode, _ connection: ConnectionPointer?)
  {
    guard !entry.isFinished else { return }
    entry.isFinished = true
    // Cancelling makes the service respond, and the call is recorded when that response arrives.
    if let parked = entry.parked { return calls.server.cancel(parked) }
    if case .range(let range) = entry.chunks {
      return range.count(&calls, code, responseBytes: range.size ?? 0)
    }
    entry.state.stopService(&calls)
    if entry.chunks != nil { letGo(&calls, entry) }
    entry.state.finished(&calls, code, connection)
  }

  /// Handles the response to one message of a stream.
  mutating func completeStreamed(
    _ calls: inout Calls, _ session: HTTP2Session, _ stream: HTTP2StreamPointer, _ entry: GRPCStream,
    _ reply: UnsafeMutablePointer<Mail>
  ) {
    guard !entry.isFinished else { return }
    if entry.rpc == .snapshot { return completeSnapshot(&calls, session, stream, entry, reply) }
    entry.state.responseArrived()
    let status = reply.pointee.status
    guard status == 0 else {
      let error = StatusError(
        StatusCode(rawValue: status) ?? .unknown, String(decoding: reply.body, as: UTF8.self))
      return endStream(&calls, session, stream, entry, error)
    }
    guard session.send(stream, isLast: false, { $0.append(reply.body) }) else {
      return endStream(&calls, session, stream, entry, .outOfMemory)
    }
    calls.chain.metrics.countStreamed(entry.rpc, isSent: true)
    if stream.pointee.flags.contains(.clientEnded), entry.state.waiting == 0, !session.hasRest(stream) {
      endStream(&calls, session, stream, entry, nil)
    }
  }

  // MARK: - Deliveries

  mutating func deliver(
    _ calls: inout Calls, _ connection: ConnectionPointer, _ items: ArraySlice<StreamDelivery.Item>,
    of delivery: StreamDelivery
  ) {
    guard let session = session(connection) else { return }
    for item in items where item.hasMessage && !connection.pointee.isFinishing {
      send(&calls, item, of: delivery, session)
    }
    settle(&calls, session)
  }

  /// Sends a message of a watch.
  private mutating func send(
    _ calls: inout Calls, _ item: StreamDelivery.Item, of delivery: StreamDelivery, _ session: HTTP2Session
  ) {
    guard let stream = session.stream(item.stream.address.stream), let entry = GRPCStream.of(stream),
      entry.state.responses === item.stream, !entry.isFinished
    else { return }
    if let code = item.endCode {
      var text = OutBuffer()
      defer { text.free() }
      delivery.append(item, to: &text)
      session.end(stream, code.rawValue, String(decoding: text.bytes, as: UTF8.self))
      entry.isFinished = true
      return entry.state.finished(&calls, code, session.connection)
    }
    guard session.send(stream, isLast: false, { delivery.append(item, to: &$0) }) else {
      return endStream(&calls, session, stream, entry, .outOfMemory)
    }
    calls.chain.metrics.countStreamed(entry.rpc, isSent: true)
    if entry.state.unsentBytes == 0 { session.awaitDrain(stream) }
    entry.state.buffered(item.byteCount)
  }

  /// Reports the streams' sent bytes to their services, excluding bytes that still wait for a window.
  mutating func drained(_ calls: inout Calls, _ connection: ConnectionPointer) {
    guard let session = session(connection) else { return }
    session.takeDrainWaiters(into: &drainWaiters)
    for id in drainWaiters {
      guard let stream = session.stream(id), let entry = GRPCStream.of(stream) else { continue }
      entry.state.drained(&calls, except: stream.pointee.heldBytes)
      if entry.state.unsentBytes > 0 { session.awaitDrain(stream) }
    }
  }

  // MARK: - Timeouts

  /// Periodically checks deadlines, stalled streams and unresponsive clients.
  mutating func turn(_ calls: inout Calls, _ table: inout ConnectionTable) {
    if _slowPath(calls.now_ns >= nextLook_ns) { checkSessions(&calls, &table) }
  }

  @inline(never)
  private mutating func checkSessions(_ calls: inout Calls, _ table: inout ConnectionTable) {
    nextLook_ns = calls.now_ns + 200_000_000
    let status = servingStatus(&calls)
    var next = HTTP2Pool.firstSession(http2)
    while let session = next {
      next = session.following
      look(&calls, session, status)
      if session.connection.pointee.hasNews { table.touch(session.connection) }
    }
  }

  private mutating func look(_ calls: inout Calls, _ session: HTTP2Session, _ status: ServingStatus) {
    var next = session.firstOpen
    while let stream = next {
      next = session.open(after: stream)
      if stream.pointee.deadline_ns != 0, stream.pointee.deadline_ns <= calls.now_ns {
        expire(&calls, session, stream)
      } else if !stream.pointee.flags.isDisjoint(with: [.responded, .ending]) {
        continue
      } else if endsWithoutLeader(stream), calls.server.status.isLeaderless.load(ordering: .relaxed) {
        give(&calls, up: stream, .noLeader, session)
      } else if stream.pointee.owner != nil, let entry = GRPCStream.of(stream) {
        show(&calls, status, session, stream, entry)
      }
    }
    session.checkTimeouts()
    session.pump()
    settle(&calls, session)
    // The budget can run out and recover between two of this reactor's checks, which then resumes nothing.
    if session.firstReady != nil, session.mayServe { session.connection.pointee.scheduleWork() }
  }

  /// A snapshot or RangeStream needs no leader once its request has been served.
  private func endsWithoutLeader(_ stream: HTTP2StreamPointer) -> Bool {
    guard stream.pointee.flags.contains(.requiresLeader), let rpc = GRPCRoutes.rpc(stream.pointee.route) else {
      return false
    }
    return rpc.isStream || (rpc.row.form != .unary && !stream.pointee.flags.contains(.served))
  }

  /// Ends a call at its deadline. Unread bytes would delay the trailers and the connection's other calls, so a stream
  /// that has some is reset. gRPC clients report that as DeadlineExceeded too.
  private mutating func expire(_ calls: inout Calls, _ session: HTTP2Session, _ stream: HTTP2StreamPointer) {
    if stream.pointee.flags.isDisjoint(with: [.responded, .ending]) {
      give(&calls, up: stream, .deadlineExceeded, session)
    }
    if stream.pointee.heldBytes > 0 { session.reset(stream, .cancel) }
  }

  private mutating func give(
    _ calls: inout Calls, up stream: HTTP2StreamPointer, _ error: StatusError, _ session: HTTP2Session
  ) {
    if let entry = GRPCStream.of(stream), entry.parked == nil {
      return endStream(&calls, session, stream, entry, error)
    }
    // A call that waits for its response is recorded when that arrives.
    if stream.pointee.isAwaitingResponse { stopReading(&calls, session, stream) }
    session.end(stream, error.code.rawValue, error.message)
  }

  /// On shutdown, unary calls may complete. Long-lived streams end with an error, so that their clients reconnect
  /// elsewhere.
  mutating func stopping(_ calls: inout Calls, _ connection: ConnectionPointer) -> Bool {
    guard let session = session(connection) else { return false }
    session.goAway(.none, "")
    var next = session.firstOpen
    while let stream = next {
      next = session.open(after: stream)
      // End a stream that waits for ReadIndex to validate its token. It would otherwise open during the shutdown.
      if stream.pointee.owner == nil, stream.pointee.isAwaitingResponse,
        GRPCRoutes.rpc(stream.pointee.route)?.isStream == true
      {
        session.end(stream, StatusError.stopped.code.rawValue, StatusError.stopped.message)
      }
      guard let entry = GRPCStream.of(stream), entry.rpc.isStream, !entry.isFinished else { continue }
      show(&calls, .notServing, session, stream, entry)
      endStream(&calls, session, stream, entry, .stopped)
    }
    session.pump()
    settle(&calls, session)
    return !connection.pointee.isFinishing
  }

  mutating func gracePeriodExpired(_ calls: inout Calls, _ connection: ConnectionPointer) {
    guard let session = session(connection) else { return }
    var next = session.firstOpen
    while let stream = next {
      next = session.open(after: stream)
      guard stream.pointee.flags.isDisjoint(with: [.responded, .ending]) else { continue }
      if let entry = GRPCStream.of(stream), entry.chunks != nil {
        breakOff(&calls, session, stream, entry, .stopped)
      } else {
        give(&calls, up: stream, .stopped, session)
      }
    }
    session.pump()
    settle(&calls, session)
  }
}
