// The resource limits of one HTTP/2 connection. A client that exceeds one waits or gets an error, so memory stays
// bounded.
package struct HTTP2Limits: Sendable {
  /// Open streams of a connection. By default only the memory budget limits them, as `HTTP2Session+Admission` describes.
  package var streams = UInt32.max
  /// Concurrent requests of a connection that are not gRPC. The number is that of Go's HTTP server.
  package var httpStreams = 250
  /// The size of a request's header list. As HTTP/2 defines it, each field has 32 bytes of overhead.
  package var headerListBytes = 64 << 10
  /// Bytes of a request message.
  package var messageBytes = FrameLimits.requestBodyBytes
  /// The total size of the large messages that a client may be sending at once. Further ones wait for a window.
  package var largeMessageBytes = 16 << 20
  /// The response bytes blocked by flow control at which the connection's further requests wait too.
  package var heldBytes = 1 << 20
  /// The initial receive windows of a stream and of the connection. See `HTTP2Windows`.
  package var streamWindow: Int32 = 64 << 10
  package var connectionWindow: Int32 = 1 << 20
  /// The size to which the windows can grow, if that is at most a 32nd of the memory budget.
  package var connectionWindowMax = 16 << 20
  /// Grown windows shrink when the client has not needed them for this long.
  package var idleWindow_ms: UInt64 = 60_000
  /// A ping that follows the previous one sooner than this, with nothing sent to the client in between, is a strike.
  /// More than `pingStrikes` strikes close the connection. The idle interval applies when no stream is open. These are
  /// grpc-go's rules with etcd's values.
  package var pingInterval_ms: UInt64 = 5_000
  package var idlePingInterval_ms: UInt64 = 2 * 3_600_000
  package var pingStrikes = 2
  /// The most SETTINGS frames in ten seconds.
  package var settings = 100
  /// The burst and the sustained rate of streams that are reset before they are served or before a unary response is
  /// sent. Cancelling a watch or another long-lived stream does not count. Legitimate clients cancel thousands of calls
  /// at once.
  package var resetBurst: UInt64 = 5_000
  package var resetsPerSecond: UInt64 = 500
  /// The most CONTINUATION frames in one header block.
  package var continuations = 8
  /// The timeout for an incomplete request, or a response blocked by flow control, that makes no progress.
  package var stall_ms: UInt64 = 60_000
  /// The idle time before a keepalive ping, and the timeout for its acknowledgement.
  package var keepAlive_ms: UInt64 = 2 * 3_600_000
  package var keepAliveTimeout_ms: UInt64 = 20_000

  package init() {}
}
