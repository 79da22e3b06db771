// The clocks of a member's machine. None runs faster than virtual time, so drift cannot excuse a lease that expires early.

struct SimulatedClock {
  /// A clock that stands still while the machine is suspended.
  private struct Counter {
    var start_ns: UInt64
    var perMille: Int64 = 1000

    func read(after_ns: Int64) -> UInt64 { start_ns + UInt64(max(0, after_ns) * perMille / 1000) }
  }

  /// Linux lets a time daemon change the rate of monotonic and boot time this much.
  static let slewsPerMille: ClosedRange<Int64> = 900...1100

  private var monotonic: Counter
  private var raw = Counter(start_ns: 7_000_000_000)
  private var since_ns: Int64 = 0
  /// A reboot changes it.
  var bootOffset_ns: UInt64 = 5_000_000_000
  /// The time of earlier suspensions, and the virtual times of the last one.
  private var slept: (before_ns: Int64, last: Range<Int64>) = (0, 0..<0)

  init(start_ns: UInt64) { monotonic = Counter(start_ns: start_ns) }

  /// Monotonic time.
  func read(at now_ns: Int64) -> UInt64 { monotonic.read(after_ns: now_ns - since_ns) }

  func readBootTime(at now_ns: Int64) -> UInt64 { read(at: now_ns) + bootOffset_ns + UInt64(slept_ns(at: now_ns)) }

  func readLeaseTime(at now_ns: Int64) -> UInt64 {
    raw.read(after_ns: now_ns - since_ns) + bootOffset_ns + UInt64(slept_ns(at: now_ns))
  }

  private func slept_ns(at now_ns: Int64) -> Int64 {
    slept.before_ns + min(now_ns, slept.last.upperBound) - slept.last.lowerBound
  }

  /// The virtual time until the monotonic clock reads `local_ns`.
  func wait_ns(for local_ns: UInt64, at now_ns: Int64) -> Int64 {
    let left = Int64(clamping: local_ns - min(local_ns, read(at: now_ns)))
    return left == 0 ? 0 : max(0, since_ns - now_ns) + min(left, 3_600_000_000_000) * 1000 / monotonic.perMille + 2
  }

  /// `perMille` is the hardware's rate. A time daemon makes it `slewedPerMille` for monotonic and boot time.
  mutating func setRate(perMille: Int64, slewedPerMille: Int64? = nil, at now_ns: Int64) {
    restart(at: now_ns, resuming_ns: max(since_ns, now_ns))
    (raw.perMille, monotonic.perMille) = (perMille, slewedPerMille ?? perMille)
  }

  /// Ends the last suspension, and begins another. Its length may be 0.
  mutating func suspend(for_ns: Int64, at now_ns: Int64) {
    restart(at: now_ns, resuming_ns: now_ns + for_ns)
    slept = (slept_ns(at: now_ns), now_ns..<now_ns + for_ns)
  }

  private mutating func restart(at now_ns: Int64, resuming_ns: Int64) {
    (monotonic.start_ns, raw.start_ns) = (read(at: now_ns), raw.read(after_ns: now_ns - since_ns))
    since_ns = resuming_ns
  }
}
