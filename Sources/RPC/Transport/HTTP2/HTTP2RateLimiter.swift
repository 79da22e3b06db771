// Rate limits for a client's PING, SETTINGS and RST_STREAM frames. The ping policy is that of grpc-go.
package struct HTTP2RateLimiter {
  /// When bytes were last received.
  var lastReceived_ms: UInt64 = 0
  private var ping_ms: UInt64 = 0
  private var strikes = 0
  /// Response frames were sent since the last ping, so the next ping may be a bandwidth probe.
  var hasSent = true
  private var settings = 0
  private var settingsSince_ms: UInt64 = 0
  /// A leaky bucket of the resets that wasted work.
  private var resets: UInt64 = 0
  private var resetsSince_ms: UInt64 = 0
  /// When our unacknowledged ping was sent; 0 if there is none.
  var pinged_ms: UInt64 = 0
  var isExhausted = false
  private(set) var why: StaticString = ""

  mutating func ping(_ now_ms: UInt64, hasStreams: Bool, _ limits: HTTP2Limits) {
    defer { ping_ms = now_ms }
    if hasSent {
      hasSent = false
      strikes = 0
      return
    }
    let interval = hasStreams ? limits.pingInterval_ms : limits.idlePingInterval_ms
    guard ping_ms + interval > now_ms else { return }
    strikes += 1
    if strikes > limits.pingStrikes { spend("too_many_pings") }
  }

  mutating func settings(_ now_ms: UInt64, _ limits: HTTP2Limits) {
    if now_ms - settingsSince_ms > 10_000 {
      settingsSince_ms = now_ms
      settings = 0
    }
    settings += 1
    if settings > limits.settings { spend("too_many_settings") }
  }

  /// Counts a stream that was reset before its response. Each wastes a request's work, so their sustained rate is
  /// limited.
  mutating func reset(_ now_ms: UInt64, _ limits: HTTP2Limits) {
    let paid = (now_ms &- resetsSince_ms) &* limits.resetsPerSecond / 1_000
    if paid > 0 {
      resets -= min(resets, paid)
      resetsSince_ms = now_ms
    }
    resets += 1
    if resets > limits.resetBurst { spend("too_many_resets") }
  }

  private mutating func spend(_ why: StaticString) {
    isExhausted = true
    self.why = why
  }
}
