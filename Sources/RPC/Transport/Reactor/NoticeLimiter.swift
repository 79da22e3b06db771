// Passes at most one notice a second from a reactor to its handler, so that a flood of connections cannot flood the log.

struct NoticeLimiter {
  private var pending: ReactorNotice?
  private var allowedFrom_ms: UInt64 = 0

  mutating func post(_ notice: ReactorNotice, now_ms: UInt64) {
    guard now_ms >= allowedFrom_ms else { return }
    allowedFrom_ms = now_ms + 1_000
    pending = notice
  }

  @inline(__always)
  mutating func take() -> ReactorNotice? {
    guard pending != nil else { return nil }
    defer { pending = nil }
    return pending
  }
}
