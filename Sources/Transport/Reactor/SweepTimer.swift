// Wakes a reactor for its periodic sweep. The timer stays armed, so a wait needs a timeout of its own only when something is due
// sooner. The kernel starts and cancels a timer for each wait with a timeout, which is once per request at a low load.
import CNeedletail
import Glibc

struct SweepTimer {
  static var period_ms: Int32 { 500 }

  let descriptor: Int32

  init() throws(ReactorError) {
    descriptor = nt_periodic_timer(Self.period_ms)
    guard descriptor >= 0 else { throw ReactorError(call: "timerfd_create", code: -descriptor) }
  }

  /// The timeout for a wait that must end within `sleep_ms`; -1 is none.
  static func timeout(_ sleep_ms: Int32) -> Int32 { sleep_ms >= period_ms ? -1 : sleep_ms }

  /// The kernel starts the next period only when the last one has been read.
  func acknowledge() {
    var periods: UInt64 = 0
    _ = read(descriptor, &periods, 8)
  }

  func close() { Glibc.close(descriptor) }
}
