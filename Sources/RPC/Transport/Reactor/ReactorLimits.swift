// The limits of one reactor. At a limit, a connection either waits or gets an error and is closed, so memory stays
// bounded.

@usableFromInline
package struct ReactorLimits: Sendable {
  /// The most connections that this reactor serves.
  package var connections = 16384
  /// Additional connections that are accepted only to report the limit. Any beyond these are closed immediately.
  package var rejections = 64
  /// The most connections from one address across all reactors; 0 for no limit.
  package var connectionsPerAddress = 0
  /// The unsent response bytes at which a connection's further requests wait.
  package var outputBacklog = 1 << 20
  /// The unsent response bytes at or below which a waiting handler is notified that the output has drained.
  package var drainMark = 128 << 10
  /// The number of a connection's requests in flight on other threads at which its further requests wait.
  package var deferredResponses = Int32(FrameLimits.streams)
  /// The timeout from accept to the first bytes of a known protocol.
  package var greeting_ms: UInt64 = 5_000
  /// The timeout for an incomplete request or unread responses that make no progress.
  package var stall_ms: UInt64 = 60_000
  /// How long the pending calls of a half-closed peer continue before the peer is presumed gone.
  package var leave_ms: UInt64 = 5_000
  /// How long to wait for the peer to close after the last response.
  package var linger_ms: UInt64 = 1_000
  /// The period of the sweep, which enforces the timeouts above and frees idle buffers. At least 20 ms.
  package var sweep_ms: Int32 = 500
  /// How long the reactor may poll before it sleeps; 0 disables polling.
  package var busyPoll_ns: UInt64 = 0
  package var balancing = Balancing.load

  package init() {}
}
