// The state of a streaming call that all frontends share: it passes request messages to the service, counts their
// pending responses, and reports sent bytes, which pace the service. Only the reactor's thread accesses it.
import NeedletailServices
import NeedletailTransport

/// No method calls back into a frontend, so accesses cannot overlap. Owners therefore disable exclusivity checks.
struct StreamState {
  let rpc: RPC
  private let startedAt_ns: UInt64
  /// The client's deadline; 0 for none.
  var deadline_ns: UInt64 = 0
  /// For a watch or an observer: the stream on which the service sends.
  let responses: ResponseStream?
  /// Bytes from `responses` that are still in the connection's buffers.
  private(set) var unsentBytes = 0
  /// The number of request messages that await their own response.
  private(set) var waiting = 0
  /// For a method with a single request: it has arrived.
  private(set) var hasRequest = false

  init(_ rpc: RPC, startedAt_ns: UInt64, responses: ResponseStream?) {
    self.rpc = rpc
    self.startedAt_ns = startedAt_ns
    self.responses = responses
  }

  // MARK: - Requests

  /// Passes a message of a watch, an observer or a keep-alive stream to its service. Only a keep-alive uses `reply`.
  mutating func submit(
    _ calls: inout Calls, _ body: UnsafeRawBufferPointer, _ connection: ConnectionPointer, _ reply: ReplyAddress
  ) throws(StatusError) {
    assert(!hasRequest)
    if let responses, rpc == .observe {
      try calls.observe(body, on: responses, connection)
      hasRequest = true
    } else if let responses {
      try calls.watch(body, on: responses, connection)
    } else {
      var reply = reply
      reply.isStreamed = true
      try calls.keepLeaseAlive(body, connection, reply)
      waiting += 1
    }
    // The message counts as pending until the service has handled it, which throttles a client that sends without
    // pause.
    connection.pointee.deferResponse()
  }

  /// Requests a part of a snapshot. Only one is in flight at a time.
  mutating func requestSnapshotPart(
    _ calls: inout Calls, _ request: SnapshotRequest, _ connection: ConnectionPointer, _ reply: ReplyAddress
  ) throws(StatusError) {
    var reply = reply
    reply.isStreamed = true
    try calls.sealedSnapshot(request, connection, reply)
    (hasRequest, waiting) = (true, 1)
    connection.pointee.deferResponse()
  }

  /// Records a single request that the frontend serves itself.
  mutating func markRequested() { hasRequest = true }

  /// Counts the response to one request message.
  mutating func responseArrived() { waiting -= 1 }

  // MARK: - Flow control

  /// Counts a message from `responses` that has been appended to the connection's buffers.
  @inline(__always)
  mutating func buffered(_ bytes: Int) {
    assert(responses != nil)
    unsentBytes += bytes
  }

  /// Reports the buffered bytes as sent, except `heldBytes`, and wakes the service if it was waiting for that.
  mutating func drained(_ calls: inout Calls, except heldBytes: Int = 0) {
    let sent = unsentBytes - heldBytes
    guard sent > 0, let responses else { return }
    unsentBytes = heldBytes
    guard responses.take(sent) else { return }
    if rpc == .observe { calls.server.observeDrained(responses) } else { calls.server.watchDrained(responses) }
  }

  // MARK: - Ending

  /// Tells the service to stop sending. Unnecessary if the service has ended the stream.
  func stopService(_ calls: inout Calls) {
    guard let responses else { return }
    if rpc == .observe { calls.server.endObserve(responses) } else { calls.server.endWatch(responses) }
  }

  /// Records the call as handled.
  func finished(_ calls: inout Calls, _ code: StatusCode, _ connection: ConnectionPointer?) {
    let timeout_ms = Call.timeout_ms(from: startedAt_ns, to: deadline_ns)
    calls.finish(Call(rpc, startedAt_ns: startedAt_ns, timeout_ms: timeout_ms), code, connection)
  }
}
