// The deadlines of a reactor's shutdown: a grace period for pending calls, and then a short time for the final flush.

struct StopDeadline {
  private static var flush_ms: UInt64 { 100 }

  /// The end of the current stage; nil before the shutdown.
  private var deadline_ms: UInt64?
  private var isGracePeriodOver = false

  var isStopping: Bool { deadline_ms != nil }

  mutating func begin(now_ms: UInt64, within_ms: Int32) {
    assert(!isStopping && !isGracePeriodOver)
    deadline_ms = now_ms + UInt64(max(within_ms, 0))
  }

  /// Returns true once, when the grace period expires. The time for the final flush begins then.
  mutating func takeGracePeriodExpired(now_ms: UInt64) -> Bool {
    guard let deadline = deadline_ms, !isGracePeriodOver, now_ms >= deadline else { return false }
    isGracePeriodOver = true
    deadline_ms = now_ms + Self.flush_ms
    return true
  }

  /// Whether the time for the final flush has passed.
  func hasExpired(now_ms: UInt64) -> Bool { isGracePeriodOver && now_ms >= deadline_ms ?? .max }
}
