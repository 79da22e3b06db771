// gRPC calls between their arrival and their handler. They may wait for ReadIndex or the disk, with the request in
// their stream. Whatever ends such a call closes its stream, and the call is finished then.
import NeedletailMember
import NeedletailTransport

extension GRPCFrontend {
  /// Starts the stream's call, unless it started before a wait.
  @inline(__always)
  func start(_ calls: inout Calls, _ stream: HTTP2StreamPointer, _ rpc: RPC) {
    guard stream.pointee.pending.isEmpty else { return }
    stream.pointee.pending.since_ns = calls.now_ns
    calls.start(rpc, by: stream.pointee.flags.clientVersion)
  }

  /// The stream's pending call. From here on, the caller must finish it.
  @inline(__always)
  func takeCall(_ stream: HTTP2StreamPointer, _ rpc: RPC) -> Call {
    let since_ns = exchange(&stream.pointee.pending.since_ns, with: 0)
    let timeout_ms = Call.timeout_ms(from: since_ns, to: stream.pointee.deadline_ns)
    return Call(rpc, startedAt_ns: since_ns, timeout_ms: timeout_ms)
  }

  /// Finishes the pending call of a stream that has closed.
  @inline(never)
  func finishPending(_ calls: inout Calls, _ session: HTTP2Session, _ stream: HTTP2StreamPointer) {
    guard let rpc = GRPCRoutes.rpc(stream.pointee.route) else { return }
    calls.disk.cancel(session.connection, id: stream.pointee.id)
    let sent = stream.pointee.flags.contains(.ending) ? StatusCode(rawValue: stream.pointee.code) : nil
    let outer = calls.enter(stream.pointee.pending)
    var call = takeCall(stream, rpc)
    call.body = session.pendingMessage(stream)
    calls.finish(call, sent ?? .cancelled, session.connection)
    calls.leave(outer)
  }

  /// Queues the call for ReadIndex if it needs that, and returns whether it did.
  @inline(never)
  func needsReadIndex(
    _ calls: inout Calls, _ session: HTTP2Session, _ stream: HTTP2StreamPointer, _ rpc: RPC,
    _ body: UnsafeRawBufferPointer
  ) throws(StatusError) -> Bool {
    let requiresLeader = stream.pointee.flags.contains(.requiresLeader)
    if requiresLeader, calls.server.isLeaderless { throw StatusError.noLeader }
    let id = stream.pointee.id
    guard calls.mustWait(rpc, body, session.connection, stream: id) else { return false }
    let memory = CallMemory(state: stream, request: body.baseAddress)
    stream.pointee.pending = try calls.wait(
      session.connection, stream: id, requiresLeader: requiresLeader || rpc == .health, memory)
    return true
  }

  /// The router calls `settle` after it has resumed the session's calls.
  mutating func resume(
    _ calls: inout Calls, _ connection: ConnectionPointer, stream id: UInt32, _ failure: StatusError?
  ) {
    guard let session = session(connection), let stream = session.stream(id) else { return }
    if let failure { return session.end(stream, failure.code.rawValue, failure.message) }
    stream.pointee.flags.remove(.served)
    if connection.pointee.hasRoom, session.mayServe { return serve(&calls, session, stream) }
    // Too many responses are unread, so requeue the call. That limit could not stop it earlier, because waiting calls
    // produce no output.
    _ = gets.take(stream)
    stream.pointee.pending = calls.past(awaiting: .send)
    stream.pointee.flags.insert(.isPostponed)
    session.putBack(stream)
    if !connection.pointee.hasRoom { connection.pointee.pauseUntilDrained() }
  }

  @inline(never)
  mutating func serveIfPostponed(_ calls: inout Calls, _ session: HTTP2Session, _ stream: HTTP2StreamPointer) {
    guard stream.pointee.flags.remove(.isPostponed) != nil else { return }
    let outer = calls.enter(stream.pointee.pending)
    serve(&calls, session, stream)
    calls.leave(outer)
  }
}
