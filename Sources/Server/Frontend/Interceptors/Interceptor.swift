// Hooks that run for every request on every frontend: each `started` when it arrives, each `admit` when its
// waits have ended, then the handler, and each `finished`.
import NeedletailTransport

/// A request in flight. A trivial type.
package struct Call {
  package let rpc: RPC
  /// The start of the batch in which the request was decoded.
  package let startedAt_ns: UInt64
  /// The request message. Empty when a deferred response arrives, because the request's bytes are gone by then.
  package var body = UnsafeRawBufferPointer(start: nil, count: 0)
  /// The client's timeout; 0 for none.
  package var timeout_ms: UInt32

  package init(_ rpc: RPC, startedAt_ns: UInt64, timeout_ms: UInt32 = 0) {
    self.rpc = rpc
    self.startedAt_ns = startedAt_ns
    self.timeout_ms = timeout_ms
  }

  /// The timeout of a call that has a deadline, which is 0 for none.
  @inline(__always)
  static func timeout_ms(from start_ns: UInt64, to deadline_ns: UInt64) -> UInt32 {
    deadline_ns == 0 ? 0 : max(1, UInt32(clamping: (max(deadline_ns, start_ns) &- start_ns) / 1_000_000))
  }

  var deadline_ns: UInt64 { timeout_ms == 0 ? .max : startedAt_ns + UInt64(timeout_ms) * 1_000_000 }

  func hasExpired(now_ns: UInt64) -> Bool { now_ns >= deadline_ns }

  /// The status under which the call is counted. A client cancels a call at its deadline, and its timer started before
  /// the server's. A cancellation shortly before the deadline is therefore a timeout too.
  func countedCode(_ code: StatusCode, now_ns: UInt64) -> StatusCode {
    let margin_ms = code == .cancelled ? min(timeout_ms / 5, 100) : 0
    return hasExpired(now_ns: now_ns + UInt64(margin_ms) * 1_000_000) ? .deadlineExceeded : code
  }
}

/// The result of a call.
package struct Outcome {
  package let code: StatusCode
  package let responseBytes: Int
  /// The time for which the call has waited for its client.
  package let send_ns: UInt64
}

package protocol Interceptor {
  mutating func started(_ rpc: RPC, by client: ClientAPIVersion)
  /// Throws to reject the request before it reaches its handler.
  mutating func admit(_ call: Call) throws(StatusError)
  /// Called once for each request that has started.
  mutating func finished(_ call: Call, _ outcome: Outcome)
}

extension Interceptor {
  @inline(__always) package mutating func started(_ rpc: RPC, by client: ClientAPIVersion) {}
  @inline(__always) package mutating func admit(_ call: Call) throws(StatusError) {}
}
