// Time on the monotonic clock. It is cheaper than `ContinuousClock` and needs no generics.

import NeedletailSystem

/// A point in time, in `monotonicNanoseconds`. `never` is later than any other.
package struct Instant: Comparable, Sendable {
  package let nanoseconds: Int64

  package init(nanoseconds: Int64) { self.nanoseconds = nanoseconds }

  package static var now: Instant {
    Instant(nanoseconds: Int64(monotonicNanoseconds()))
  }

  package static var never: Instant { Instant(nanoseconds: .max) }

  package static func < (left: Instant, right: Instant) -> Bool { left.nanoseconds < right.nanoseconds }

  /// Saturates at `never`.
  package static func + (instant: Instant, duration: Duration) -> Instant {
    let (sum, overflow) = instant.nanoseconds.addingReportingOverflow(duration.wholeNanoseconds)
    return overflow ? .never : Instant(nanoseconds: sum)
  }

  /// Saturates at `Int64.max` nanoseconds.
  package static func - (later: Instant, earlier: Instant) -> Duration {
    let (difference, overflow) = later.nanoseconds.subtractingReportingOverflow(earlier.nanoseconds)
    return .nanoseconds(overflow ? .max : difference)
  }

  /// The timeout for poll(2) in milliseconds, rounded up so that the wait does not end early. It is -1 for `never`.
  package func pollTimeout(from now: Instant) -> Int32 {
    if self == .never { return -1 }
    if self <= now { return 0 }
    let milliseconds = (nanoseconds - now.nanoseconds - 1) / 1_000_000 + 1
    return ClockOffset.timeout(ms: Int32(clamping: milliseconds))
  }
}

extension Duration {
  /// The duration in nanoseconds, clamped to 64 bits.
  package var wholeNanoseconds: Int64 {
    let (seconds, attoseconds) = components
    let (whole, overflow) = seconds.multipliedReportingOverflow(by: 1_000_000_000)
    if overflow { return seconds < 0 ? .min : .max }
    let (sum, beyond) = whole.addingReportingOverflow(attoseconds / 1_000_000_000)
    return beyond ? (seconds < 0 ? .min : .max) : sum
  }

  /// The duration as a deadline in a frame's header: whole milliseconds, at least 1.
  package var frameDeadline: UInt32 {
    UInt32(clamping: max(1, wholeNanoseconds / 1_000_000))
  }
}
