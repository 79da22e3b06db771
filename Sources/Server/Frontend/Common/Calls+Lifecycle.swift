// The life of a call on every frontend: `start` when it arrives, `admit` before each attempt to serve it, and
// exactly one `finish`, whether or not it was admitted.
import NeedletailSystem
import NeedletailTransport

extension Calls {
  @inline(__always)
  mutating func start(_ rpc: RPC, by client: ClientAPIVersion = .unknown) { chain.started(rpc, by: client) }

  @inline(__always)
  mutating func admit(_ call: Call) throws(StatusError) { try chain.admit(call) }

  /// Finishes the call that is being served. `connection` is nil if it has closed.
  @inline(__always)
  mutating func finish(_ call: Call, _ code: StatusCode, responseBytes: Int = 0, _ connection: ConnectionPointer?) {
    let outcome = count(call, code, responseBytes: responseBytes, send_ns: past.time_ns(.send))
    if _slowPath(slowFilter.mayBeSlow(call)) { logServed(call, outcome, connection) }
  }

  /// Finishes a call that has outlived its batch or its connection.
  mutating func finish(_ call: Call, _ code: StatusCode, responseBytes: Int = 0, with record: CallRecord) {
    let outcome = count(call, code, responseBytes: responseBytes, send_ns: record.past.time_ns(.send))
    if slowFilter.mayBeSlow(call) { log.write(call, outcome, now_ns: monotonicNanoseconds()) { record } }
  }

  /// Finishes a call whose deferred response has arrived. After its deadline, the client has seen a timeout even if the
  /// operation succeeded.
  mutating func finish(_ address: ReplyAddress, status: UInt32, responseBytes: Int) {
    guard let rpc = RPC(method: address.method) else { return }
    let call = Call(rpc, startedAt_ns: address.startedAt_ns, timeout_ms: address.timeout_ms)
    let code = call.hasExpired(now_ns: now_ns) ? .deadlineExceeded : StatusCode(rawValue: status) ?? .unknown
    guard deferred.contains(address) else {
      return finish(call, code, responseBytes: responseBytes, with: CallRecord())
    }
    if let wait = deferred[address].past.awaited { deferred[address].past.add(wait, until: now_ns) }
    let outcome = count(call, code, responseBytes: responseBytes, send_ns: deferred[address].past.time_ns(.send))
    if slowFilter.mayBeSlow(call) { log.write(call, outcome, now_ns: monotonicNanoseconds()) { deferred[address] } }
    deferred.remove(address)
  }

  @inline(__always)
  private mutating func count(_ call: Call, _ code: StatusCode, responseBytes: Int, send_ns: UInt64) -> Outcome {
    let code = code == .ok ? code : call.countedCode(code, now_ns: now_ns)
    let outcome = Outcome(code: code, responseBytes: responseBytes, send_ns: send_ns)
    chain.finished(call, outcome)
    return outcome
  }

  @inline(never)
  private mutating func logServed(_ call: Call, _ outcome: Outcome, _ connection: ConnectionPointer?) {
    let end_ns = monotonicNanoseconds()
    let begun_ns = max(now_ns, exchange(&slowFilter.busyUntil_ms, with: end_ns / 1_000_000) * 1_000_000)
    log.write(call, outcome, now_ns: end_ns) {
      var record = record(call.rpc, call.body, connection?.pointee.client.name ?? ClientName())
      record.past.add(.queue, ns: begun_ns - now_ns)
      return record
    }
  }

  /// Of the call that is being served.
  func record(_ rpc: RPC, _ body: UnsafeRawBufferPointer, _ client: ClientName) -> CallRecord {
    CallRecord(request: RequestSummary(rpc, body), client: client, past: settledPast)
  }

  /// Call when another thread has accepted the call. `reply` has the number `deferred.nextNumber`.
  mutating func deferResponse(
    _ rpc: RPC, _ body: UnsafeRawBufferPointer, _ connection: ConnectionPointer, _ reply: ReplyAddress
  ) {
    let (request, past) = (RequestSummary(rpc, body), settledPast)
    if !request.key.isEmpty { connection.pointee.noteKey(request.key) }
    deferred.add(reply)
    deferred[reply].request = request
    deferred[reply].client = connection.pointee.client.name
    deferred[reply].past = past
    connection.pointee.deferResponse()
  }
}
