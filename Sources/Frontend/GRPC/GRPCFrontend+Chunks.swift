// Answers over gRPC that are larger than what is made at once: a range in one message, a range in many, a snapshot.
// Each chunk is made when the one before has left for the client's windows, so that none costs more than a chunk or
// two.
import NeedletailMVCC
import NeedletailTransport

extension GRPCFrontend {
  private static var chunkBytes: Int { 256 << 10 }
  /// Of one reactor: each pins a reader.
  private static var rangesMax: Int { 48 }

  @inline(never)
  mutating func beginRange(
    _ calls: inout Calls, _ session: HTTP2Session, _ stream: HTTP2StreamPointer, _ call: Call, _ form: RangeStream.Form
  ) throws(StatusError) {
    if openRanges >= GRPCFrontend.rangesMax { makeRoom(&calls) }
    let range = try calls.rangeStream(
      call.body, form, session.connection, stream.pointee.id, open: openRanges,
      openMax: GRPCFrontend.rangesMax)
    openRanges += 1
    let entry = GRPCStream(call.rpc, startedAt_ns: call.startedAt_ns, answers: nil)
    entry.chunks = .range(range, form, isBegun: false)
    entry.own(stream)
    session.producing += 1
    advance(&calls, session, stream, entry)
  }

  /// Ends the answer that has waited longest for its client, if that is long.
  private mutating func makeRoom(_ calls: inout Calls) {
    var longest: (session: HTTP2Session, stream: HTTP2StreamPointer)?
    var sessions = HTTP2Pool.firstSession(http2)
    while let session = sessions {
      sessions = session.following
      var streams = session.producing > 0 ? session.firstOpen : nil
      while let stream = streams {
        streams = session.open(after: stream)
        guard case .range? = GRPCStream.of(stream)?.chunks else { continue }
        if stream.pointee.active_ms < longest?.stream.pointee.active_ms ?? .max { longest = (session, stream) }
      }
    }
    guard let (session, stream) = longest, let entry = GRPCStream.of(stream),
      calls.now_ns > stream.pointee.active_ms * 1_000_000 + LargeRanges.patience_ns
    else { return }
    breakOff(&calls, session, stream, entry, .answerNotTaken)
    // The stream's end may wait for its client as the answer did.
    entry.chunks = nil
    session.producing -= 1
    openRanges -= 1
    calls.lookAt(session.connection)
  }

  @inline(never)
  mutating func beginSnapshot(_ calls: inout Calls, _ session: HTTP2Session, _ stream: HTTP2StreamPointer, _ call: Call)
  {
    let entry = GRPCStream(.snapshot, startedAt_ns: call.startedAt_ns, answers: nil)
    entry.chunks = .snapshot(next: SnapshotRequest(), isAsked: false)
    entry.own(stream)
    session.producing += 1
    advance(&calls, session, stream, entry)
  }

  /// The answer is over: its reader goes, or its snapshot.
  func letGo(_ calls: inout Calls, _ entry: GRPCStream) {
    if case .snapshot(let request, _) = entry.chunks { calls.server.finishSnapshot(request) }
  }

  /// Makes the next chunks of all answers of the session that have room for them.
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
    while !entry.isFinished, stream.pointee.heldBytes == 0, stream.pointee.flags.isDisjoint(with: [.closed, .ending]) {
      guard session.connection.pointee.hasRoom else { return session.connection.pointee.pauseUntilDrained() }
      switch entry.chunks {
      case .none: return
      case .range(let range, let form, let isBegun):
        guard advance(&calls, session, stream, entry, range, form, isBegun: isBegun) else {
          // It looked long enough and found nothing: others first, and whatever the client says meanwhile.
          return session.connection.pointee.workOn()
        }
      case .snapshot(let next, let isAsked):
        if !isAsked { ask(&calls, session, stream, entry, next) }
        return
      }
      session.pump()
    }
  }

  // MARK: - Ranges

  /// False where a turn's work brought nothing to send.
  private mutating func advance(
    _ calls: inout Calls, _ session: HTTP2Session, _ stream: HTTP2StreamPointer, _ entry: GRPCStream,
    _ range: RangeStream,
    _ form: RangeStream.Form, isBegun: Bool
  ) -> Bool {
    stream.pointee.active_ms = calls.now_ns / 1_000_000
    do throws(MVCCError) {
      if form == .measured, !isBegun {
        guard try range.measure(entriesMax: calls.server.store.reads.sliceRecords) else { return false }
        guard range.size <= Int(UInt32.max) else { throw .answerTooLarge(limit: Int(UInt32.max)) }
        entry.chunks = .range(range, form, isBegun: true)
        guard session.begin(stream) else { return true }
        guard session.hold(stream, begins: true, { $0.appendMessagePrefix(range.size) }) else {
          breakOff(&calls, session, stream, entry, .outOfMemory)
          return true
        }
      }
      guard session.begin(stream) else { return true }
      guard let (size, isLast) = try writeChunk(session, stream, range, form) else {
        breakOff(&calls, session, stream, entry, .outOfMemory)
        return true
      }
      if isLast { endStream(&calls, session, stream, entry, nil) }
      return isLast || size > 0
    } catch {
      breakOff(&calls, session, stream, entry, StatusError(error))
      return true
    }
  }

  /// Writes straight to the output if the client's windows admit the chunk. Nil if memory was refused.
  private func writeChunk(
    _ session: HTTP2Session, _ stream: HTTP2StreamPointer, _ range: RangeStream, _ form: RangeStream.Form
  ) throws(MVCCError) -> (size: Int, isLast: Bool)? {
    var isLast = Result<Bool, MVCCError>.success(false)
    func write(_ out: inout OutBuffer, _ cuts: UnsafeMutablePointer<FrameCuts>?) {
      isLast = Result { () throws(MVCCError) in
        form == .pieces
          ? try Self.chunk(range, &out) : try range.write(into: &out, bytesMax: Self.chunkBytes, cuts: cuts)
      }
    }
    // The message's prefix may still be held.
    session.pump()
    let held = stream.pointee.heldBytes
    let size: Int?
    if form == .measured, session.windowsAdmit(Self.chunkBytes, on: stream) {
      size = session.sendPart(stream, write)
    } else {
      size = session.hold(stream, begins: form == .pieces, { write(&$0, nil) }) ? stream.pointee.heldBytes - held : nil
    }
    let ends = try isLast.get()
    return size.map { ($0, ends) }
  }

  mutating func breakOff(
    _ calls: inout Calls, _ session: HTTP2Session, _ stream: HTTP2StreamPointer, _ entry: GRPCStream,
    _ error: StatusError
  ) {
    // Within a message nothing can be said: its stream is all that can end.
    guard case .range(_, .measured, isBegun: true) = entry.chunks else {
      return endStream(&calls, session, stream, entry, error)
    }
    calls.tellBrokenOff(error)
    session.reset(stream, .internalError)
    finish(&calls, entry, error.code, session.connection)
  }

  /// A RangeStreamResponse, whose field 1 is the RangeResponse. Its length stands in four bytes, however many it needs,
  /// because it is known only afterwards.
  private static func chunk(_ range: RangeStream, _ out: inout OutBuffer) throws(MVCCError) -> Bool {
    let at = out.count
    out.appendMessagePrefix(0)
    let field = out.count
    _ = out.reserve(5)
    out.advance(5)
    let isLast: Bool
    do throws(MVCCError) { isLast = try range.write(into: &out, bytesMax: chunkBytes) } catch {
      out.truncate(to: at)
      throw error
    }
    // Whoever holds it finds that memory was refused.
    if out.isRefused { return isLast }
    let size = out.count - field - 5
    guard size > 0 || isLast, let start = out.start else {
      out.truncate(to: at)
      return isLast
    }
    start.storeBytes(of: 1 << 3 | 2, toByteOffset: field, as: UInt8.self)
    for i in 0..<4 {
      let bits = UInt8(truncatingIfNeeded: size >> (7 * i)) & 0x7f
      start.storeBytes(of: i < 3 ? bits | 0x80 : bits, toByteOffset: field + 1 + i, as: UInt8.self)
    }
    out.setMessagePrefix(size + 5, at: at)
    return isLast
  }

  // MARK: - Snapshots

  private mutating func ask(
    _ calls: inout Calls, _ session: HTTP2Session, _ stream: HTTP2StreamPointer, _ entry: GRPCStream,
    _ request: SnapshotRequest
  ) {
    var reply = address(&calls, session, stream, Call(.snapshot, requestBytes: 0, startedAt_ns: calls.now_ns))
    reply.isStreamed = true
    do throws(StatusError) {
      try calls.sealedSnapshot(request, session.connection, reply)
      session.connection.pointee.deferAnswer()
      entry.chunks = .snapshot(next: request, isAsked: true)
    } catch {
      endStream(&calls, session, stream, entry, error)
    }
  }

  mutating func completeSnapshot(
    _ calls: inout Calls, _ session: HTTP2Session, _ stream: HTTP2StreamPointer, _ entry: GRPCStream,
    _ reply: UnsafeMutablePointer<Mail>
  ) {
    guard reply.pointee.status == 0, let answer = try? SnapshotResponseView(reply.body) else {
      let code = StatusCode(rawValue: reply.pointee.status) ?? .internal
      let error = StatusError(code == .ok ? .internal : code, String(decoding: reply.body, as: UTF8.self))
      return endStream(&calls, session, stream, entry, error)
    }
    guard session.begin(stream) else { return }
    var isHeld = true
    answer.forEachPart { part in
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
    if let next = answer.following {
      entry.chunks = .snapshot(next: next, isAsked: false)
    } else {
      entry.chunks = nil
      session.producing -= 1
      endStream(&calls, session, stream, entry, nil)
    }
    session.pump()
  }
}
