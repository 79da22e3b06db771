// The clock readings that the driver passes to the core.

package struct Instant: Sendable {
  package var monotonic_ns: UInt64
  /// Also advances while the machine is suspended.
  package var boot_ns: UInt64
  /// The same, at a rate that no time daemon adjusts. See `LeaseClock`.
  package var lease_ns: UInt64
  /// Seconds since 1970. Only the IDs of new members depend on it.
  package var wall_s: Int

  package init(monotonic_ns: UInt64, boot_ns: UInt64, lease_ns: UInt64, wall_s: Int) {
    (self.monotonic_ns, self.boot_ns, self.lease_ns, self.wall_s) = (monotonic_ns, boot_ns, lease_ns, wall_s)
  }
}

/// When a queue is next searched for expired requests. It may be early, so that removing a request costs nothing.
struct ExpiryScan {
  /// Without a pause, a long queue would be searched once for each request that expires.
  private static var pause_ns: UInt64 { 10_000_000 }

  private(set) var due_ns: UInt64?

  mutating func include(_ deadline_ns: UInt64) { due_ns = min(due_ns ?? .max, deadline_ns) }

  mutating func cancel() { due_ns = nil }

  /// True if the caller must search now. It then calls `keep` for each request that stays.
  mutating func begin(_ now_ns: UInt64) -> Bool {
    guard let due_ns, due_ns <= now_ns else { return false }
    self.due_ns = nil
    return true
  }

  mutating func keep(_ deadline_ns: UInt64, _ now_ns: UInt64) { include(max(deadline_ns, now_ns + Self.pause_ns)) }
}

/// The earlier of two deadlines, either of which may be absent.
@inline(__always)
func earlier(_ first: UInt64?, _ second: UInt64?) -> UInt64? {
  guard let first, let second else { return first ?? second }
  return min(first, second)
}
