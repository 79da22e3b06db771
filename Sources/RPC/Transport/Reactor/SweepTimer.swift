// Wakes a reactor for its periodic sweep. The timer stays armed, so a wait needs a timeout only if something is due
// before the next sweep. Timeouts are costly: the kernel starts and cancels a timer for each one, which at a low load
// means for each request.
import CNeedletail
import Glibc

struct SweepTimer {
  let descriptor: Int32
  private let period_ms: Int32

  init(period_ms: Int32) throws(ReactorError) {
    self.period_ms = period_ms
    descriptor = nt_periodic_timer(period_ms)
    guard descriptor >= 0 else { throw ReactorError(call: "timerfd_create", code: -descriptor) }
  }

  /// The timeout for a wait that must end within `sleep_ms`; -1 for no timeout.
  func timeout(_ sleep_ms: Int32) -> Int32 { sleep_ms >= period_ms ? -1 : sleep_ms }

  /// Reads the timer. The kernel does not start the next period until then.
  func acknowledge() {
    var periods: UInt64 = 0
    _ = read(descriptor, &periods, 8)
  }

  func close() { Glibc.close(descriptor) }
}
