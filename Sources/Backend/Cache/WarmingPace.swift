// Leaves gaps between the steps of a warming pass while a server's clients read from the same disk.
//
// A huge page must be read in one piece, and most disks serve their queue in order, whatever the I/O priority. Without
// gaps, every miss would wait behind two regions. The gaps take half of the time at first, when most reads miss, and
// shrink as the cache fills. In all, they make the pass a third longer.

struct WarmingPace {
  /// The pass runs at full speed for so many steps to measure the disk. The first two only fill its queue.
  static var measuredSteps: Int { 6 }
  /// A faster disk delays no read noticeably.
  static var stepMin_ns: UInt64 { 2_000_000 }
  /// The gaps end if no read has missed for this long.
  static var quiet_ns: UInt64 { 100_000_000 }

  /// When the first steps that used the disk have ended.
  private var ends_ns: [UInt64] = []
  /// The disk's time for a region. A quicker step corrects a measurement that a stall has spoiled.
  private var step_ns = UInt64.max
  private var (lastStart_ns, missesUntil_ns): (UInt64?, UInt64) = (nil, 0)

  var isDiskFast: Bool { step_ns < Self.stepMin_ns }

  mutating func noteMiss(now_ns: UInt64) { missesUntil_ns = now_ns + Self.quiet_ns }

  /// `hasRead`: the step has read its whole region from the disk.
  mutating func noteEnd(hasRead: Bool, took_ns: UInt64, now_ns: UInt64) {
    guard hasRead else { return lastStart_ns = nil }
    step_ns = min(step_ns, took_ns)
    guard ends_ns.count < Self.measuredSteps else { return }
    ends_ns.append(now_ns)
    if ends_ns.count == Self.measuredSteps { step_ns = min(step_ns, (now_ns - ends_ns[1]) / UInt64(ends_ns.count - 2)) }
  }

  /// Begins a step, or returns when to try again. `remaining` is the share of the pass that has not begun.
  mutating func begin(remaining: Double, now_ns: UInt64) -> UInt64? {
    let isPaced = ends_ns.count == Self.measuredSteps && !isDiskFast && now_ns < missesUntil_ns
    guard isPaced, let last_ns = lastStart_ns else {
      lastStart_ns = now_ns
      return nil
    }
    let due_ns = last_ns + UInt64(Double(step_ns) * (1 + remaining * remaining))
    guard now_ns >= due_ns else { return min(due_ns, missesUntil_ns) }
    // If the clients' reads have delayed this step, the next gaps are shorter.
    lastStart_ns = max(due_ns, now_ns - min(now_ns, 8 * step_ns))
    return nil
  }
}
