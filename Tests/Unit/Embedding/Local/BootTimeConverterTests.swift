// A suspension of the machine never makes a probe look more recent than it is.

import Testing

@testable import NeedletailMember

struct BootTimeConverterTests {
  @Test func aMonotonicTimestampFromBeforeASuspendConvertsToBootTimeWithoutTheSuspendedTime() {
    var clock = BootTimeConverter(.init(boot_ns: 100, monotonic_ns: 0))
    #expect(clock.convert(10, now: .init(boot_ns: 111, monotonic_ns: 11)) == 110)
    // The machine is suspended for 5,000 ns while two probes are in flight.
    #expect(clock.convert(20, now: .init(boot_ns: 5125, monotonic_ns: 25)) == 120)
    #expect(clock.convert(21, now: .init(boot_ns: 5126, monotonic_ns: 26)) == 121)
    #expect(clock.convert(30, now: .init(boot_ns: 5131, monotonic_ns: 31)) == 5130)
  }
}
