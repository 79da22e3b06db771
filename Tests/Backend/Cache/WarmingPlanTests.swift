// When a file is read in large pieces, and when that stops.
import Testing

@testable import NeedletailBackend

struct WarmingPlanTests {
  private struct File {
    var regions = 600
    var latency_ns = 1_000_000
    var plan = WarmingPlan()
    var now_ns: UInt64 = 0

    mutating func miss(in region: Int? = nil) {
      now_ns += UInt64(latency_ns)
      plan.note(.init(region: region, latency_ns: latency_ns), regions: regions, now_ns: now_ns)
    }

    mutating func missesUntilPass() -> Int {
      var count = 0
      while !plan.isPassing, count < 1_000_000 { (_, count) = (miss(), count + 1) }
      return count
    }

    /// Takes all steps, with memory for that many regions.
    mutating func warm(memory: Int = .max) -> [Int] {
      var read: [Int] = []
      while let (step, earlier) = plan.next() {
        read.append(step.region)
        let isLost = earlier.map { !read.suffix(memory).contains($0) } == true
        plan.finish(step, isEarlierLost: isLost, isLast: true, now_ns: now_ns)
      }
      return read
    }
  }

  @Test(arguments: [(1_000_000, 8_000_000), (60_000, 1_000_000)])
  func aPassBeginsBeforeMissesHaveCostAFifthOfIt(latency_ns: Int, region_ns: Int) {
    var file = File(latency_ns: latency_ns)
    let spent_ns = file.missesUntilPass() * latency_ns
    #expect(file.regions * region_ns / 10..<file.regions * region_ns / 5 ~= spent_ns)
    #expect((file.plan.delay_ns(after: .init(latency_ns: latency_ns)) > 0) == (latency_ns < 100_000))
    #expect(file.warm() == Array(0..<600))
    #expect(file.plan.isWarm && file.plan.delay_ns(after: .init(latency_ns: latency_ns)) == 0)
  }

  @Test func aShortProgramWarmsNothingEvenInASmallFile() {
    var file = File(regions: 1)
    for _ in 1..<WarmingPlan.missesMin { file.miss(in: 0) }
    #expect(file.warm() == [])
    file.miss(in: 0)
    #expect(file.warm() == [0])
  }

  @Test func tenGetsOfHugeValuesWarmNothing() {
    var file = File()
    for _ in 0..<10 {
      file.miss()
      file.plan.note(.init(pages: 10_000, latency_ns: 50_000), regions: file.regions, now_ns: 0)
    }
    #expect(file.warm() == [])
  }

  @Test func aBusyPartOfALargeFileIsWarmedAloneAndGoesFirstInAPass() {
    var file = File()
    for i in 0..<100 { file.miss(in: 300 + i % 3) }
    #expect(file.warm().sorted() == [300, 301, 302])
    _ = file.missesUntilPass()
    #expect(file.warm().prefix(4) == [300, 301, 302, 0])
  }

  @Test func aPassThatEvictsItsOwnRegionsEndsEarlyAndThePausesDouble() {
    var file = File()
    let first = file.missesUntilPass()
    for pause_ms in [10_000, 20_000, 40_000] {
      #expect(100..<150 ~= file.warm(memory: 100).count)
      #expect(file.missesUntilPass() == pause_ms + first - 1)
    }
  }

  @Test(arguments: [false, true]) func missesAfterAPassPauseTheWarmingUnlessTheyHadStopped(hadStopped: Bool) {
    var file = File()
    let first = file.missesUntilPass()
    _ = file.warm()
    if hadStopped { file.now_ns += WarmingPlan.quiet_ns }
    #expect(file.missesUntilPass() == (hadStopped ? first : 2 * first + 9_999))
  }

  @Test func scansLeaveNoBacklog() {
    var plan = WarmingPlan()
    for region in 0..<100 { plan.readAhead(region) }
    #expect(1...4 ~= plan.stepCount)
  }
}
