// The destination of a deferred response: a reactor, one of its connections, and a request on that connection.

/// A trivial struct that travels with a proposal through the consensus and apply threads, and returns in the reactor's
/// mailbox.
@usableFromInline
package struct ReplyAddress: Sendable {
  /// The index of the reactor whose mailbox receives the response.
  package var reactor: UInt16
  /// The request's method, for the response header and the metrics.
  package var method: UInt16
  /// The connection's slot in the reactor's table, and the slot's generation. If the connection has closed, the
  /// generation differs and the response is dropped.
  package var slot: UInt32
  package var generation: UInt32
  /// The request on that connection.
  package var stream: UInt32
  /// The response belongs to a stream, so more may follow.
  package var isStreamed = false
  /// The call waits for another client, for example to release a lock. `beginPatientCall` counts it, and a closing
  /// connection does not wait for its response.
  package var isPatient = false
  /// A renewal's place in its stream, or 0. See `RenewalOrder`.
  package var place: UInt16 = 0
  /// The reactor's handle for the call's deadline, or 0 if there is none.
  package var ticket: UInt32 = 0
  /// The number of the reactor's record of the call, for the log; 0 if it has none.
  package var record: UInt32 = 0
  /// The client's timeout, for the metrics; 0 for none.
  package var timeout_ms: UInt32 = 0
  /// When the request was decoded (monotonic nanoseconds).
  package var startedAt_ns: UInt64

  package init(
    reactor: UInt16, method: UInt16, slot: UInt32, generation: UInt32, stream: UInt32, startedAt_ns: UInt64
  ) {
    self.reactor = reactor
    self.method = method
    self.slot = slot
    self.generation = generation
    self.stream = stream
    self.startedAt_ns = startedAt_ns
  }
}
