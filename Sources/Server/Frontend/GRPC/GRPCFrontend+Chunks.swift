// gRPC responses that are too large to build in one piece: a range in one message, a range in many, and a snapshot. A
// chunk is produced only after flow control has let the previous one through, so a response buffers at most a chunk or
// two. Slots bound the number of such responses, so their unread chunks do not make the connection's other calls wait.
import NeedletailMVCC
import NeedletailServices
import NeedletailTransport

extension GRPCFrontend {
  @inline(never)
  mutating func beginRange(
    _ calls: inout Calls, _ session: HTTP2Session, _ stream: HTTP2StreamPointer, _ call: Call, _ kind: RangeKind
  ) throws(StatusError) {
    let range = try calls.beginRange(
      call, kind, call.rpc == .rangeStream ? .pieces : .measured, session.connection, id: stream.pointee.id)
    let entry = GRPCStream(call.rpc, startedAt_ns: call.startedAt_ns, responses: nil)
    entry.chunks = .range(range)
    entry.own(stream)
    session.exemptFromCallLimit(stream)
    session.producing += 1
    advance(&calls, session, stream, entry)
  }

  mutating func resume(_ range: ChunkedRange) { range.connection.pointee.scheduleWork() }

  mutating func abort(_ calls: inout Calls, _ range: ChunkedRange, _ error: StatusError) {
    guard let session = session(range.connection), let stream = session.stream(range.id),
      let entry = GRPCStream.of(stream)
    else { return }
    breakOff(&calls, session, stream, entry, error)
    // Trailers may be blocked just as the data was.
    session.reset(stream, .internalError)
    forgetClosed(&calls, session)
  }

  @inline(never)
  mutating func beginSnapshot(_ calls: inout Calls, _ session: HTTP2Session, _ stream: HTTP2StreamPointer, _ call: Call)
  {
    let entry = GRPCStream(.snapshot, startedAt_ns: call.startedAt_ns, responses: nil)
    entry.chunks = .snapshot(SnapshotRequest())
    entry.own(stream)
    session.producing += 1
    advance(&calls, session, stream, entry)
  }

  /// Releases the snapshot download, if the finished response has one.
  func letGo(_ calls: inout Calls, _ entry: GRPCStream) {
    if case .snapshot(let request) = entry.chunks { calls.server.finishSnapshot(request) }
  }

  /// Produces the next chunks of all the session's responses that are not blocked.
  mutating func advanceAll(_ calls: inout Calls, _ session: HTTP2Session) {
    var next = session.firstOpen
    while let stream = next {
      next = session.open(after: stream)
      if let entry = GRPCStream.of(stream), entry.chunks != nil { advance(&calls, session, stream, entry) }
    }
  }

  private mutating func advance(
    _ calls: inout Calls, _ session: HTTP2Session, _ stream: HTTP2StreamPointer, _ entry: GRPCStream
  ) {
    if case .range(let range) = entry.chunks, range.isWaiting || postpone(&calls, session, stream, range) { return }
    defer {
      if case .range(let range) = entry.chunks, stream.pointee.heldBytes > 0 || !session.connection.pointee.hasRoom {
        range.wait(for: .send)
      }
    }
    while !entry.isFinished, stream.pointee.heldBytes == 0, stream.pointee.flags.isDisjoint(with: [.closed, .ending]) {
      guard session.connection.pointee.hasRoom else { return session.connection.pointee.pauseUntilDrained() }
      switch entry.chunks {
      case .none: return
      case .range(let range):
        guard range.prepareChunk(&calls) else { return }
        guard advance(&calls, session, stream, entry, range) else {
          // The scan used up its slice without output. Yield to other work, and keep reading from the client.
          return session.connection.pointee.scheduleWork()
        }
      case .snapshot(let next):
        if entry.state.waiting == 0 { ask(&calls, session, stream, entry, next) }
        return
      }
      session.pump()
    }
  }

  // MARK: - Ranges

  /// Whether the range must not begin yet. While memory is short, a connection begins only its oldest range. That one
  /// never waits, because the memory may be held by other clients, or by responses that its client will read later.
  private func postpone(
    _ calls: inout Calls, _ session: HTTP2Session, _ stream: HTTP2StreamPointer, _ range: ChunkedRange
  ) -> Bool {
    guard !stream.pointee.flags.contains(.begun) else { return false }
    // A range whose stream has just closed is still among the running ones.
    func isOpenHere(_ other: ChunkedRange) -> Bool { other.client == range.client && session.stream(other.id) != nil }
    let wasPostponed = range.isPostponed
    // Its chunk no longer keeps the earlier ranges from building theirs.
    defer { if range.isPostponed, !wasPostponed, range.diskRead != nil { session.connection.pointee.scheduleWork() } }
    range.isPostponed =
      session.exhaustsBudget && calls.ranges.queue.running.contains { $0.id < range.id && isOpenHere($0) }
    return range.isPostponed
  }

  /// False if this turn's work produced nothing to send.
  private mutating func advance(
    _ calls: inout Calls, _ session: HTTP2Session, _ stream: HTTP2StreamPointer, _ entry: GRPCStream,
    _ range: ChunkedRange
  ) -> Bool {
    stream.pointee.active_ms = calls.now_ns / 1_000_000
    do throws(StatusError) {
      if range.needsMeasuring {
        guard let size = try range.measure(&calls) else { return false }
        guard session.begin(stream) else { return true }
        guard session.hold(stream, begins: true, { $0.appendMessagePrefix(size) }) else { throw .outOfMemory }
        guard range.isReady(&calls) else { return true }
      }
      guard session.begin(stream) else { return true }
      let (size, isLast) = try writeChunk(&calls, session, stream, range)
      if isLast { endStream(&calls, session, stream, entry, nil) }
      return isLast || size > 0
    } catch {
      breakOff(&calls, session, stream, entry, error)
      return true
    }
  }

  /// Writes straight to the output if the client's windows admit the chunk.
  private func writeChunk(
    _ calls: inout Calls, _ session: HTTP2Session, _ stream: HTTP2StreamPointer, _ range: ChunkedRange
  ) throws(StatusError) -> ChunkedRange.Chunk {
    range.beginWork()
    defer { range.endWork(&calls) }
    let form = range.form
    var isLast = Result<Bool, StatusError>.success(false)
    func write(_ out: inout OutBuffer, _ cuts: UnsafeMutablePointer<FrameCuts>?) {
      isLast = Result { () throws(StatusError) in
        form == .pieces ? try Self.appendMessage(range, &out) : try range.write(into: &out, cuts: cuts)
      }
    }
    // Send held bytes first, because the message's prefix may be among them and must precede the chunk.
    session.pump()
    let held = stream.pointee.heldBytes
    let size: Int?
    if form == .measured, session.windowsAdmit(range.nextChunkBytes, on: stream) {
      size = session.sendPart(stream, write)
    } else {
      size = session.hold(stream, begins: form == .pieces, { write(&$0, nil) }) ? stream.pointee.heldBytes - held : nil
    }
    let ends = try isLast.get()
    guard let size else { throw .outOfMemory }
    return (size, ends)
  }

  mutating func breakOff(
    _ calls: inout Calls, _ session: HTTP2Session, _ stream: HTTP2StreamPointer, _ entry: GRPCStream,
    _ error: StatusError
  ) {
    // An error cannot be reported in the middle of a message, so the stream must be reset in that case.
    guard case .range(let range) = entry.chunks, range.size != nil else {
      return endStream(&calls, session, stream, entry, error)
    }
    calls.logAbortedResponse(error)
    session.reset(stream, .internalError)
    finish(&calls, entry, error.code, session.connection)
  }

  /// Appends the next chunk of a RangeStream as a message of its own. True if it is the last.
  private static func appendMessage(_ range: ChunkedRange, _ out: inout OutBuffer) throws(StatusError) -> Bool {
    let at = out.count
    out.appendMessagePrefix(0)
    let chunk: ChunkedRange.Chunk
    do { chunk = try range.writeMessage(into: &out) } catch {
      out.truncate(to: at)
      throw error
    }
    // The caller detects the allocation failure.
    if out.isRejected { return chunk.isLast }
    if chunk.size == 0 { out.truncate(to: at) } else { out.setMessagePrefix(chunk.size, at: at) }
    return chunk.isLast
  }

  // MARK: - Snapshots

  private mutating func ask(
    _ calls: inout Calls, _ session: HTTP2Session, _ stream: HTTP2StreamPointer, _ entry: GRPCStream,
    _ request: SnapshotRequest
  ) {
    let reply = address(&calls, session, stream, Call(.snapshot, startedAt_ns: calls.now_ns))
    do throws(StatusError) { try entry.state.requestSnapshotPart(&calls, request, session.connection, reply) } catch {
      endStream(&calls, session, stream, entry, error)
    }
  }

  /// A download's slot is free once its last part is produced, or when the service drops it, while the stream may still
  /// hold a part. The exempt streams are therefore counted here.
  private func exemptSnapshot(_ session: HTTP2Session, _ stream: HTTP2StreamPointer) {
    guard !stream.pointee.route.hasBudget else { return }
    var (next, exempt) = (session.firstOpen, 0)
    while let other = next {
      if GRPCRoutes.rpc(other.pointee.route) == .snapshot, other.pointee.route.hasBudget { exempt += 1 }
      next = session.open(after: other)
    }
    if exempt < SnapshotOptions().sessionsMax { session.exemptFromCallLimit(stream) }
  }

  mutating func completeSnapshot(
    _ calls: inout Calls, _ session: HTTP2Session, _ stream: HTTP2StreamPointer, _ entry: GRPCStream,
    _ reply: UnsafeMutablePointer<Mail>
  ) {
    guard reply.pointee.status == 0, let response = try? SnapshotResponseView(reply.body) else {
      let code = StatusCode(rawValue: reply.pointee.status) ?? .internal
      let error = StatusError(code == .ok ? .internal : code, String(decoding: reply.body, as: UTF8.self))
      return endStream(&calls, session, stream, entry, error)
    }
    guard session.begin(stream) else { return }
    exemptSnapshot(session, stream)
    var isHeld = true
    response.forEachPart { part in
      let isMore = session.hold(stream, begins: true) { out in
        let at = out.count
        out.appendMessagePrefix(0)
        part.encode(to: &out)
        out.setMessagePrefix(out.count - at - GRPCPrefix.byteCount, at: at)
      }
      isHeld = isHeld && isMore
      calls.chain.metrics.countStreamed(entry.rpc, isSent: true)
    }
    guard isHeld else { return endStream(&calls, session, stream, entry, .outOfMemory) }
    if let next = response.following {
      entry.state.responseArrived()
      entry.chunks = .snapshot(next)
    } else {
      entry.chunks = nil
      session.producing -= 1
      endStream(&calls, session, stream, entry, nil)
    }
    session.pump()
  }
}
