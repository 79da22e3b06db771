// Gives a replica's state to the processes that read its store locally. `SharedStatus` describes the protocol.
import NeedletailBackend
import NeedletailSystem

/// Create it before the replica's core. One thread uses it at a time.
package final class LocalStatus {
  private let database: Database
  private var clock = BootTimeConverter(.now)
  private let keepsLastStatus: Bool
  /// Nil until a probe is published.
  private var confirmedAt_ns: UInt64?

  /// `keepsLastStatus` is that of the database's options.
  package init(_ database: Database, keepsLastStatus: Bool) {
    (self.database, self.keepsLastStatus) = (database, keepsLastStatus)
  }

  /// The apply thread has exported the revision of the view's probe.
  func publish(_ view: ReplicaView) {
    if keepsLastStatus, view.state == .joining { return }
    if view.isConfirmed { confirmedAt_ns = max(confirmedAt_ns ?? 0, clock.convert(view.confirmed_ns, now: .now)) }
    database.setSharedStatus(isAvailable: view.state == .voter, confirmedAt_ns: confirmedAt_ns)
  }
}

/// Converts past times of the monotonic clock to CLOCK_BOOTTIME, and never gives a later time than the true one.
///
/// The clocks' offset grows while the machine is suspended. So a time is converted with an offset that was measured
/// before it: with the present one, a probe from before a suspension would look recent.
struct BootTimeConverter {
  struct Sample {
    let boot_ns: UInt64
    let monotonic_ns: UInt64

    /// In this order, a delay between the two readings only makes the offset smaller.
    static var now: Sample { Sample(boot_ns: bootNanoseconds(), monotonic_ns: monotonicNanoseconds()) }
  }

  private var used: Sample
  private var next: Sample

  init(_ now: Sample) { (used, next) = (now, now) }

  /// `monotonic_ns` must not decrease from call to call, or precede the first sample.
  mutating func convert(_ monotonic_ns: UInt64, now: Sample) -> UInt64 {
    if monotonic_ns >= next.monotonic_ns { (used, next) = (next, now) }
    return used.boot_ns + (monotonic_ns - used.monotonic_ns)
  }
}
