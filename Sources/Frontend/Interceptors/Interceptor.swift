// Hooks that run for every request on every frontend: each `admit` in chain order, then the handler, then each
// `finished` in the same order.
import NeedletailTransport

/// A request in flight. A trivial type.
package struct Call {
  package let rpc: RPC
  /// The size of the request message.
  package let requestBytes: Int
  /// The start of the batch in which the request was decoded.
  package let startedAt_ns: UInt64
  /// The request message. Empty when a deferred response arrives, because the request's bytes are gone by then.
  package var body = UnsafeRawBufferPointer(start: nil, count: 0)

  package init(_ rpc: RPC, requestBytes: Int, startedAt_ns: UInt64) {
    self.rpc = rpc
    self.requestBytes = requestBytes
    self.startedAt_ns = startedAt_ns
  }
}

/// The result of a call.
package struct Outcome {
  package let code: StatusCode
  package let responseBytes: Int
}

package protocol Interceptor {
  /// Throws to reject the request before it reaches its handler.
  mutating func admit(_ call: Call) throws(StatusError)
  /// Called when a request has completed or was rejected. `connection` is nil if it closed before the response.
  mutating func finished(_ call: Call, _ outcome: Outcome, _ connection: ConnectionPointer?)
}
