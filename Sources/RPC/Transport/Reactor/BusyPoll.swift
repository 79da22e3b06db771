// Decides whether a reactor polls before it sleeps. Waking a sleeping CPU takes longer than serving a get, but polling pays only if
// the next request arrives in time. So the reactor polls only while its recent idle periods were short.
import NeedletailSystem

struct BusyPoll {
  /// The longest poll; 0 disables polling.
  let limit_ns: UInt64
  /// Moving average of the idle periods.
  private var idle_ns: UInt64

  init(limit_ns: UInt64) { (self.limit_ns, idle_ns) = (limit_ns, 4 * limit_ns) }

  /// Whether polling is likely to find a request. The average may be up to twice the limit, because an idle period that
  /// ended in sleep includes the wake-up time, which polling would have saved.
  var pays: Bool { idle_ns < 2 * limit_ns }

  /// Adds an idle period to the average. The period is clamped, so that one long pause does not disable polling for
  /// many requests.
  mutating func record(idle_ns period: UInt64) { idle_ns = (7 * idle_ns + min(period, 4 * limit_ns)) / 8 }

  /// The `wait` closure blocks for at most the given milliseconds, or indefinitely for -1, and returns whether the
  /// reactor has work. This function returns the time spent polling.
  @inline(__always)
  mutating func wait(sleep_ms: Int32, _ wait: (Int32) -> Bool) -> UInt64 {
    guard _slowPath(limit_ns > 0), sleep_ms != 0 else {
      _ = wait(sleep_ms)
      return 0
    }
    let start = monotonicNanoseconds()
    var (isReady, polled) = (false, UInt64(0))
    while pays, !isReady, polled < limit_ns {
      isReady = wait(0)
      polled = monotonicNanoseconds() - start
    }
    if !isReady { _ = wait(sleep_ms) }
    record(idle_ns: monotonicNanoseconds() - start)
    return polled
  }
}
