// Decides whether a client has stopped reading a large response.

struct ReadProgress {
  /// The state of the response and its connection at one check.
  struct Sample {
    /// The server buffers bytes for the client. Otherwise the client waits for the server.
    var isOffering: Bool
    /// See `ReactorConnection.delivery`.
    var written: Int
    var acknowledged: Int
    /// If the response waits for its HTTP/2 stream's window: when the stream last sent.
    var blockedSince_ms: UInt64?
  }

  private var last = Sample(isOffering: false, written: 0, acknowledged: 0)
  /// Checks are counted instead of time, so that a pause of the server is not blamed on its clients.
  private(set) var idleChecks: UInt64 = 0

  func hasStopped(_ timeouts: RangeTimeouts) -> Bool { idleChecks * timeouts.check_ms >= timeouts.unread_ms }

  /// True at one check of each pause that lasts for 10 s.
  func mustBeReported(_ timeouts: RangeTimeouts) -> Bool {
    idleChecks == max(1, 5 * timeouts.unread_ms / timeouts.check_ms)
  }

  mutating func record(_ sample: Sample) {
    var sample = sample
    let hasStreamMoved = sample.blockedSince_ms != last.blockedSince_ms
    if sample.blockedSince_ms != nil, !hasStreamMoved {
      // What was written after the stream blocked belongs to other streams.
      sample.written = last.written
      sample.acknowledged = min(sample.acknowledged, last.written)
    }
    let isIdle = sample.isOffering && last.isOffering && !hasStreamMoved && sample.acknowledged == last.acknowledged
    idleChecks = isIdle ? idleChecks + 1 : 0
    last = sample
  }
}
