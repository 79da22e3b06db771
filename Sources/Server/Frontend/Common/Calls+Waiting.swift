// The past of a call that waits, which requests wait for a ReadIndex round, and how they join the reactor's `WaitingCalls`.
import NeedletailMember
import NeedletailServices
import NeedletailSystem
import NeedletailTransport

extension Calls {
  /// When the call that is being served arrived.
  @inline(__always) var arrival_ns: UInt64 { past.isEmpty ? now_ns : past.since_ns }

  /// The past of the call that is being served, with all of its waits up to this batch.
  var settledPast: CallPast {
    var past = past
    past.since_ns = arrival_ns
    guard past.awaited != nil else { return past }
    let wanted_ns = lateTickets.last { $0.ticket == past.ticket }?.wanted_ns
    server.status.reads.endWait(of: &past, wanted_ns: wanted_ns, now_ns: now_ns)
    return past
  }

  /// The past with which the call that is being served begins a wait.
  func past(awaiting wait: CallPast.Wait) -> CallPast {
    var past = settledPast
    past.awaited = wait
    return past
  }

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
    guard gate.want(ticket) else { return }
    mustWake = true
    // The coarse clock is cheaper, and is never ahead.
    guard coarseMilliseconds() > now_ns / 1_000_000 else { return }
    if lateTickets.count == 32 { lateTickets.removeFirst() }
    lateTickets.append((ticket, monotonicNanoseconds()))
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

  /// Queues a call for a ReadIndex round. The frontend keeps the request, and the result if it may end the call itself.
  @discardableResult
  mutating func wait(
    _ connection: ConnectionPointer, stream: UInt32, requiresLeader: Bool = false, _ memory: CallMemory = CallMemory()
  ) throws(StatusError) -> CallPast {
    let past = joinTicket(reads: 1)
    // The wait is bounded, so that each call need not be checked continually for a lost leader.
    try waiting.add(
      connection.name, stream: stream, requiresLeader: requiresLeader, past, until_ns: now_ns + patience_ns, memory)
    connection.pointee.beginWait()
    return past
  }

  /// Queues `count` native frames for a ReadIndex round, for no longer than the client's timeout.
  mutating func wait(
    _ connection: ConnectionPointer, _ frames: UnsafeRawBufferPointer, count: Int, wait_ms: UInt32
  ) throws(StatusError) {
    guard !isMemoryShort || frames.count < 1 << 10 else { throw .tooManyRequests }
    let patience = wait_ms == 0 ? patience_ns : min(patience_ns, UInt64(wait_ms) * 1_000_000)
    let past = joinTicket(reads: count)
    if try waiting.add(connection.name, frames, token: token(of: connection), past, until_ns: now_ns + patience) {
      connection.pointee.beginWait()
    }
  }

  /// See `WaitingCall.token`.
  func token(of connection: ConnectionPointer) -> [UInt8]? {
    keepsTokens ? NativeStreams.of(connection)?.token ?? [] : nil
  }

  /// The batch's ReadIndex ticket is taken on first use. One ticket covers all requests of the batch, because they were
  /// sent before the batch began.
  private mutating func joinTicket(reads: Int) -> CallPast {
    if ticket == 0 { ticket = server.status.reads.join(Int(reactor)) }
    pacing.joined(ticket, reads: reads)
    var past = past(awaiting: .quorum)
    past.ticket = ticket
    return past
  }

  /// Requeues frames that cannot be served until the client has read earlier responses.
  mutating func postpone(_ connection: ConnectionPointer, _ frames: UnsafeRawBufferPointer) {
    waiting.postpone(connection.name, frames, token: token(of: connection), past(awaiting: .send))
    connection.pointee.beginWait()
  }

  /// Call before reads that ReadIndex has confirmed are served. The pinned snapshot may predate the confirmation.
  mutating func beginConfirmedReads() {
    unpin()
    loadAuthState()
  }
}

extension UnsafeMutablePointer where Pointee == ReactorConnection {
  var name: WaitingCalls.Connection { (pointee.slot, pointee.generation) }
}
