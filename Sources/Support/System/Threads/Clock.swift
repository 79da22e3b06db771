// The clocks of every timer. Tests can move them forwards: see `ClockOffset`.
import CNeedletail
import Glibc

/// Monotonic time from an arbitrary origin.
@inlinable @inline(__always)
package func monotonicNanoseconds() -> UInt64 { nt_nanoseconds() &+ ClockOffset.ns }

/// The same time at the resolution of the kernel's tick, so up to a few milliseconds behind. It is cheaper to read.
@inlinable @inline(__always)
package func coarseMilliseconds() -> UInt64 { nt_coarse_milliseconds() &+ ClockOffset.ns / 1_000_000 }

/// Monotonic time that also advances while the machine is suspended. For deadlines that other machines rely on.
package func bootNanoseconds() -> UInt64 { nanoseconds(of: CLOCK_BOOTTIME) }

/// Monotonic time at the hardware's rate, which no time daemon adjusts.
package func rawNanoseconds() -> UInt64 { nanoseconds(of: CLOCK_MONOTONIC_RAW) }

@inline(__always)
private func nanoseconds(of clock: clockid_t) -> UInt64 {
  var time = timespec()
  clock_gettime(clock, &time)
  return UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec) + ClockOffset.ns
}

/// Seconds since 1970, for expiry dates.
package func wallSeconds() -> Int { time(nil) + Int(ClockOffset.ns / 1_000_000_000) }

/// Sleeps for as long as a step of background work took, up to 100 ms. Others then have the disk or the CPU half of the time.
package func pauseThread(after_ns step_ns: UInt64) { usleep(UInt32(min(step_ns / 1_000, 100_000))) }
