// The protocol of a connection, and the per-connection state of that protocol's frontend.

/// A trivial type, like the connection record. Each frontend owns its pointer and frees it.
package enum ConnectionPayload {
  /// The protocol has not been detected yet.
  case undecided
  case native(UnsafeMutableRawPointer?)
  case http(UnsafeMutableRawPointer?)
  case grpc(HTTP2Session)

  /// The protocol cannot change once it is set.
  fileprivate func mayBecome(_ next: ConnectionPayload) -> Bool {
    switch (self, next) {
    case (.undecided, .native), (.undecided, .http), (.undecided, .grpc), (.native, .native), (.http, .http): true
    default: false
    }
  }
}

extension ReactorConnection {
  /// Sets the connection's protocol, or replaces its frontend's state.
  package mutating func keep(_ next: ConnectionPayload) {
    guard payload.mayBecome(next) else { return invalidTransition("from \(payload) to \(next)") }
    payload = next
  }
}
