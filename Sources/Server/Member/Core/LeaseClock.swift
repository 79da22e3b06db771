// The time in which read leases are measured: CLOCK_MONOTONIC_RAW, plus the time for which the machine was suspended.
//
// None of the kernel's clocks is enough. A time daemon may change the rate of boot time by a tenth in each direction,
// which is twice what the leases tolerate. Raw time stands still during a suspension, and the other members' does not.

package struct LeaseClock {
  /// The most by which a reading may miss a suspension. The error does not add up.
  static var tolerance_ns: Int64 { 100_000 }

  /// Boot time minus monotonic time, which grows only during a suspension: at the first reading, and now. Both are lower
  /// bounds, because a lease time that ran ahead would end a promise early.
  private var firstOffset_ns: Int64?
  private var offset_ns = Int64.min / 2

  package init() {}

  /// Reads the clocks again if the thread was interrupted between them, because that can hide a suspension.
  package mutating func read(monotonic: () -> UInt64, boot: () -> UInt64, raw: () -> UInt64, wall_s: Int) -> Instant {
    while true {
      let (before_ns, boot_ns, after_ns) = (Int64(monotonic()), Int64(boot()), Int64(monotonic()))
      offset_ns = max(offset_ns, boot_ns - after_ns)
      guard boot_ns - before_ns - offset_ns <= Self.tolerance_ns else { continue }
      let first_ns = firstOffset_ns ?? offset_ns
      firstOffset_ns = first_ns
      // Raw time comes last, so that a delay can only shorten a `PublishedEnd`.
      return Instant(
        monotonic_ns: UInt64(after_ns), boot_ns: UInt64(boot_ns), lease_ns: raw() + UInt64(offset_ns - first_ns),
        wall_s: wall_s)
    }
  }
}

extension Instant {
  var leaseTime_ns: UInt64 {
    mutant(.clockStopsInPause) ? monotonic_ns : mutant(.clockIsAdjustable) ? boot_ns : lease_ns
  }
}

/// The end of a lease in boot time, so that a get reads only one clock.
struct PublishedEnd {
  /// The slowest rate of boot time that Linux permits is 89.9% of the raw rate.
  private static var slowestPercent: UInt64 { mutant(.noSlewMargin) ? 100 : 89 }

  private var last = (lease_ns: UInt64(0), boot_ns: UInt64(0))

  /// Converts an end that is still to come, or 0. An end keeps its first conversion, or else every turn would write to
  /// the cache line that the reactors read.
  mutating func bootTime(of end_ns: UInt64, now: Instant) -> UInt64 {
    guard end_ns != 0 else { return 0 }
    if end_ns != last.lease_ns {
      last = (end_ns, now.boot_ns + (end_ns - now.leaseTime_ns) / 100 * Self.slowestPercent)
    }
    return last.boot_ns
  }
}
