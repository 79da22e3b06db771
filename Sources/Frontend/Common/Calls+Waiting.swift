// Which requests wait for a ReadIndex round, and how they join the reactor's `WaitingCalls`.
import NeedletailMember
import NeedletailServices
import NeedletailTransport

extension Calls {
  /// A read has the same timeout as a write.
  var patience_ns: UInt64 { server.status.requestTimeout_ns }

  /// Whether the call must wait for a ReadIndex round. Call only if `readsWait` is set.
  @inline(never)
  mutating func mustWait(
    _ rpc: RPC, _ body: UnsafeRawBufferPointer, _ connection: ConnectionPointer, stream: UInt32
  ) -> Bool {
    switch state == .voter ? .serve : chain.limits.admission(of: RequestClass(rpc, body)) {
    case .serve:
      guard server.needsLinearizableRead(rpc, body) else { return mustCatchUp(rpc, body, connection, stream: stream) }
      if rpc != .health { hasClientRead = true }
      return true
    case .wait: return true
    case .reject: return false
    }
  }

  /// Asks the consensus thread to confirm the ticket.
  @inline(never)
  mutating func want(_ ticket: UInt64) {
    let gate = server.status.reads
    if exchange(&hasClientRead, with: false) { gate.noteClientRead() }
    if gate.want(ticket) { mustWake = true }
  }

  /// Whether authorization would reject the call now. The call then waits for ReadIndex, because its caller may have
  /// obtained the token or the permissions from another member a moment ago. A replica issues its own tokens.
  private mutating func mustCatchUp(
    _ rpc: RPC, _ body: UnsafeRawBufferPointer, _ connection: ConnectionPointer, stream: UInt32
  ) -> Bool {
    guard isAuthEnabled, !server.isReplica else { return false }
    do { _ = try authorize(rpc, body, connection, stream: stream) } catch { return true }
    return false
  }

  /// Queues a call for a ReadIndex round. The frontend keeps the request.
  mutating func wait(
    _ connection: ConnectionPointer, stream: UInt32, requiresLeader: Bool = false, _ memory: CallMemory = CallMemory()
  ) throws(StatusError) {
    // The wait is bounded, so that each call need not be checked continually for a lost leader.
    let until_ns = now_ns + patience_ns
    try waiting.add(
      connection.name, stream: stream, requiresLeader: requiresLeader, until_ns: until_ns, ticket: joinedTicket(),
      memory)
    connection.pointee.deferResponse()
  }

  /// Queues `count` native frames for a ReadIndex round, for no longer than the client's timeout.
  mutating func wait(
    _ connection: ConnectionPointer, _ frames: UnsafeRawBufferPointer, count: Int, wait_ms: UInt32
  ) throws(StatusError) {
    guard !isMemoryShort || frames.count < 1 << 10 else { throw .tooManyRequests }
    let patience = wait_ms == 0 ? patience_ns : min(patience_ns, UInt64(wait_ms) * 1_000_000)
    if try waiting.add(
      connection.name, frames, token: token(of: connection), since_ns: now_ns, until_ns: now_ns + patience,
      ticket: joinedTicket(reads: count))
    {
      connection.pointee.deferResponse()
    }
  }

  /// See `WaitingCall.token`.
  func token(of connection: ConnectionPointer) -> [UInt8]? {
    keepsTokens ? NativeStreams.of(connection)?.token ?? [] : nil
  }

  /// The batch's ReadIndex ticket, taken on first use. One ticket covers all requests of the batch, because they were
  /// sent before the batch began.
  private mutating func joinedTicket(reads: Int = 1) -> UInt64 {
    if ticket == 0 { ticket = server.status.reads.join(Int(reactor)) }
    pacing.joined(ticket, reads: reads)
    return ticket
  }

  /// Requeues frames that could not be served yet.
  mutating func postpone(_ connection: ConnectionPointer, _ frames: UnsafeRawBufferPointer, since_ns: UInt64) {
    waiting.postpone(
      connection.name, frames, token: token(of: connection), since_ns: since_ns, diskWaits: disk.earlierWaits)
    connection.pointee.deferResponse()
  }

  /// Starts serving reads that ReadIndex has confirmed. Drops the pinned snapshot, which may predate the confirmation.
  mutating func beginConfirmedReads() {
    unpin()
    loadAuthState()
    readsWait = false
  }
}

extension UnsafeMutablePointer where Pointee == ReactorConnection {
  var name: WaitingCalls.Connection { (pointee.slot, pointee.generation) }
}
