// The life of a call on every frontend: `start` when it arrives, `admit` before each attempt to serve it, and
// exactly one `finish`, whether or not it was admitted.
import NeedletailTransport

extension Calls {
  @inline(__always)
  mutating func start(_ rpc: RPC, by client: ClientAPIVersion = .unknown) { chain.started(rpc, by: client) }

  @inline(__always)
  mutating func admit(_ call: Call) throws(StatusError) { try chain.admit(call) }

  /// `connection` is nil if it has closed.
  @inline(__always)
  mutating func finish(_ call: Call, _ code: StatusCode, responseBytes: Int = 0, _ connection: ConnectionPointer?) {
    let code = code == .ok ? code : call.countedCode(code, now_ns: now_ns)
    chain.finished(call, Outcome(code: code, responseBytes: responseBytes), connection)
  }

  /// Finishes a call whose deferred response has arrived. After its deadline, the client has seen a timeout even if the
  /// operation succeeded.
  mutating func finish(_ address: ReplyAddress, status: UInt32, responseBytes: Int, _ connection: ConnectionPointer?) {
    guard let rpc = RPC(method: address.method) else { return }
    let call = Call(
      rpc, requestBytes: Int(address.requestBytes), startedAt_ns: address.startedAt_ns, timeout_ms: address.timeout_ms)
    let code = call.hasExpired(now_ns: now_ns) ? .deadlineExceeded : StatusCode(rawValue: status) ?? .unknown
    finish(call, code, responseBytes: responseBytes, connection)
  }
}
