// A pass of 300 regions, one at a time.
import Testing

@testable import NeedletailBackend

struct WarmingPaceTests {
  /// The gap before each step, in steps.
  private func gaps(step_ns: UInt64 = 8_000_000, misses: Bool = true, slowdown: UInt64 = 1) -> [Double] {
    var (pace, now_ns) = (WarmingPace(), UInt64(0))
    return (0..<300).map { i in
      let (free_ns, took_ns) = (now_ns, i < WarmingPace.measuredSteps ? step_ns : slowdown * step_ns)
      if misses { pace.noteMiss(now_ns: now_ns) }
      while let later_ns = pace.begin(remaining: 1 - Double(i) / 300, now_ns: now_ns) { now_ns = later_ns }
      let gap = Double(now_ns - free_ns) / Double(step_ns)
      now_ns += took_ns
      pace.noteEnd(hasRead: true, took_ns: took_ns, now_ns: now_ns)
      return gap
    }
  }

  @Test func clientsGetHalfOfTheTimeAtFirstAndAThirdOfThePassInAll() {
    let gaps = gaps()
    #expect(gaps[10] > 0.9 && gaps[290] < 0.01 && 90...100 ~= gaps.reduce(0, +))
  }

  @Test func thereAreNoGapsWithoutMissesOrOnAFastOrSaturatedDisk() {
    #expect((gaps(misses: false) + gaps(step_ns: 1_000_000) + gaps(slowdown: 2)[10...]).allSatisfy { $0 == 0 })
  }
}
