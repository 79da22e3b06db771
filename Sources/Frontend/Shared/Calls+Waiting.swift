// Which requests wait for a ReadIndex round, and how they join the reactor's `WaitingCalls`.
import NeedletailMember
import NeedletailServices
import NeedletailTransport

extension Calls {
  /// A read waits as long as a write does.
  var patience_ns: UInt64 { server.status.requestTimeout_ns }

  /// Whether the call is to wait. Ask where `readsWait` says so.
  @inline(never)
  mutating func mustWait(
    _ rpc: RPC, _ body: UnsafeRawBufferPointer, _ connection: ConnectionPointer, stream: UInt32
  ) -> Bool {
    switch state == .voter ? .serve : state.admission(of: RequestClass(rpc, body)) {
    case .serve: server.mustBeNewest(rpc, body) || mustCatchUp(rpc, body, connection, stream: stream)
    case .wait: true
    case .reject: false
    }
  }

  /// A caller that would be rejected may have got its token, or its permissions, from another member a moment ago.
  private mutating func mustCatchUp(
    _ rpc: RPC, _ body: UnsafeRawBufferPointer, _ connection: ConnectionPointer, stream: UInt32
  ) -> Bool {
    guard asksForUsers else { return false }
    do { _ = try judge(rpc, body, connection, stream: stream) } catch { return true }
    return false
  }

  /// Has a call wait whose request the frontend keeps.
  mutating func wait(
    _ connection: ConnectionPointer, stream: UInt32, wantsLeader: Bool = false, _ memory: CallMemory = CallMemory()
  ) throws(StatusError) {
    // So that nobody's client has to be asked all the time whether it still hears from a leader.
    let until_ns = now_ns + patience_ns
    try waiting.add(
      connection.name, stream: stream, wantsLeader: wantsLeader, until_ns: until_ns, ticket: joinedTicket(), memory)
    connection.pointee.deferAnswer()
  }

  /// The same of `count` frames; no longer than their client waits.
  mutating func wait(
    _ connection: ConnectionPointer, _ frames: UnsafeRawBufferPointer, count: Int, wait_ms: UInt32
  ) throws(StatusError) {
    guard !isMemoryShort || frames.count < 1 << 10 else { throw .tooManyRequests }
    let patience = wait_ms == 0 ? patience_ns : min(patience_ns, UInt64(wait_ms) * 1_000_000)
    if try waiting.add(
      connection.name, frames, token: token(of: connection), until_ns: now_ns + patience,
      ticket: joinedTicket(reads: count))
    {
      connection.pointee.deferAnswer()
    }
  }

  /// See `WaitingCall.token`.
  func token(of connection: ConnectionPointer) -> [UInt8]? {
    keepsTokens ? NativeStreams.of(connection)?.token ?? [] : nil
  }

  /// All that came in this batch was sent before: one ticket is for all.
  private mutating func joinedTicket(reads: Int = 1) -> UInt64 {
    if ticket == 0 { ticket = server.status.reads.join(Int(reactor)) }
    pacing.joined(ticket, reads: reads)
    return ticket
  }

  /// Puts back frames that could not be served yet.
  mutating func postpone(_ connection: ConnectionPointer, _ frames: UnsafeRawBufferPointer) {
    waiting.postpone(connection.name, frames, token: token(of: connection))
    connection.pointee.deferAnswer()
  }

  /// What is served from here on has its word. What was pinned before may be older than that.
  mutating func beginAsked() {
    unpin()
    loadAuthState()
    readsWait = false
  }

  mutating func endAsked() { readsWait = asksFirst }
}

extension UnsafeMutablePointer where Pointee == ReactorConnection {
  var name: WaitingCalls.Connection { (pointee.slot, pointee.generation) }
}
