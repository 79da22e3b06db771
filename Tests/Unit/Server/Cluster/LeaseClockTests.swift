// The time of read leases, from the kernel's clocks.

import Testing

@testable import NeedletailMember

/// Each reading of a clock takes a microsecond.
private final class Machine {
  var clock = LeaseClock()
  private var (raw_ns, monotonic_ns, suspended_ns): (UInt64, UInt64, UInt64) = (5_000, 9_000, 3_000)
  private var readings = 0
  var slewPercent: UInt64 = 100
  /// What happens before the reading with that number.
  var interruptions: [Int: (Machine) -> Void] = [:]

  var true_ns: UInt64 { raw_ns + suspended_ns }

  func run(_ ns: UInt64) { (raw_ns, monotonic_ns) = (raw_ns + ns, monotonic_ns + ns / 100 * slewPercent) }

  func suspend(_ ns: UInt64) { suspended_ns += ns }

  private func reading(_ value: @autoclosure () -> UInt64) -> UInt64 {
    interruptions[readings]?(self)
    readings += 1
    run(1_000)
    return value()
  }

  func read() -> Instant {
    readings = 0
    defer { interruptions = [:] }
    return clock.read(
      monotonic: { reading(monotonic_ns) }, boot: { reading(monotonic_ns + suspended_ns) }, raw: { reading(raw_ns) },
      wall_s: 0)
  }
}

struct LeaseClockTests {
  private let second_ns: UInt64 = 1_000_000_000

  /// The thread loses the CPU for a second before one reading, also of the first time.
  @Test(arguments: [90, 100, 110] as [UInt64], 0..<4)
  func leaseTimeIgnoresSlewAndCountsSuspensions(slewPercent: UInt64, interrupted: Int) {
    let machine = Machine()
    machine.slewPercent = slewPercent
    machine.interruptions[interrupted] = { $0.run(second_ns) }
    let (first, start_ns) = (machine.read(), machine.true_ns)
    for suspended_ns in [0, second_ns / 100, 0, 60 * second_ns] {
      machine.run(second_ns)
      machine.suspend(suspended_ns)
      machine.interruptions[interrupted] = { $0.run(second_ns) }
      let measured_ns = machine.read().leaseTime_ns - first.leaseTime_ns
      #expect(abs(Int64(measured_ns) - Int64(machine.true_ns - start_ns)) <= LeaseClock.tolerance_ns)
    }
  }

  @Test func aPublishedEndPassesBeforeTheLeaseAtTheSlowestSlew() {
    let machine = Machine()
    var published = PublishedEnd()
    let start = machine.read()
    let end_ns = start.leaseTime_ns + second_ns
    let boot_ns = published.bootTime(of: end_ns, now: start)
    machine.slewPercent = 90
    machine.run(second_ns / 10 * 9)
    #expect(machine.read().boot_ns < boot_ns && published.bootTime(of: end_ns, now: machine.read()) == boot_ns)
    machine.run(second_ns / 10)
    #expect(machine.read().boot_ns >= boot_ns)
  }
}
