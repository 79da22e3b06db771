// When a reader times its reads, asks the kernel, and requests pages.
import Testing

@testable import NeedletailBackend

struct MissPolicyTests {
  private struct Reader {
    var policy = MissPolicy()
    var (timings, questions) = (0, 0)

    mutating func read(_ count: Int = 1, ns: Int = 300, misses: Bool = false) {
      for _ in 0..<count where policy.shouldTime(reads: 1) {
        timings += 1
        guard policy.shouldAsk(reads: 1, took_ns: ns) else { continue }
        questions += 1
        policy.note(misses: misses ? 1 : 0, in: 1)
      }
    }

    mutating func miss(_ count: Int = 1) { read(count, ns: 100_000, misses: true) }
  }

  @Test func aWarmReaderTimesFewReadsAndNeverAsksTheKernel() {
    var reader = Reader()
    reader.read(100 * MissPolicy.interval)
    #expect(reader.timings == 100 && reader.questions == 0 && !reader.policy.isCold)
  }

  @Test(arguments: [0, 300]) func preemptionsAloneCauseNoSystemCall(fast_ns: Int) {
    var reader = Reader()
    for _ in 0..<1_000 {
      reader.read(2, ns: 5_000_000)
      reader.read(1_001, ns: fast_ns)
    }
    #expect(reader.questions == 0)
  }

  @Test func slowReadsThatHaveNotMissedLeaveTheReaderWarmAndRarelyAsk() {
    var reader = Reader()
    reader.read(10_000, ns: 100_000)
    #expect(!reader.policy.isCold && 1...10_000 / MissPolicy.interval ~= reader.questions)
  }

  @Test func aNewReaderIsColdAfterThreeMissesAndAWarmOneWithinAnInterval() {
    var (new, warm) = (Reader(), Reader())
    new.miss(3)
    warm.read(1_000)
    warm.miss(MissPolicy.interval + 2)
    #expect(new.policy.isCold && warm.policy.isCold)
  }

  @Test func anyReaderIsWarmAgainAfterABoundedNumberOfHits() {
    var reader = Reader()
    reader.miss(100_000)
    reader.read(MissPolicy.coldReadsMax - 1)
    #expect(reader.policy.isCold)
    reader.read()
    #expect(!reader.policy.isCold)
    reader.miss(100)
    reader.policy.note(misses: 0, in: MissPolicy.coldReadsMax)
    #expect(!reader.policy.isCold)
  }

  @Test(arguments: [(50, true), (1_000, false)])
  func theShareOfMissesDecidesWhetherRequestsPay(hits: Int, staysCold: Bool) {
    var reader = Reader()
    reader.miss(3)
    for _ in 0..<100 {
      reader.read(hits)
      #expect(reader.policy.isCold == staysCold)
      reader.miss()
      #expect(reader.policy.isCold)
    }
  }

  @Test func theLatencyFollowsRecentMissesAndBoundsOutliers() {
    var policy = MissPolicy()
    policy.noteLatency(80_000)
    #expect(policy.latency_ns == 80_000)
    policy.noteLatency(.max)
    #expect(policy.latency_ns < 400_000)
    for _ in 0..<20 { policy.noteLatency(900_000) }
    #expect(policy.latency_ns > 850_000)
  }

  @Test func aScansWindowGrowsWithItsLengthUpToTheBoundAndShrinksAfterAnEviction() {
    var (window, rounds) = (ScanWindow(), 0)
    for used in 0..<10_000 {
      let wanted = window.wanted(within: 8...1_024)
      (window.ahead, rounds) = (window.ahead + wanted, rounds + min(wanted, 1))
      #expect(1...min(max(8, 2 * used), 1_024) ~= window.ahead)
      window.use(1)
    }
    #expect(rounds < 40)
    window.shrink()
    window.use(1_600)
    #expect(window.wanted(within: 8...1_024) == 612 && !window.allowsRegions)
  }

  @Test(arguments: [1, -1]) func adjacentMissesReadAheadDespiteTheMissesOfBranches(direction: Int) {
    var (adjacent, cached, misses) = (AdjacentMisses(), 0..<0, 0)
    for i in 0..<10_000 {
      let offset = (direction > 0 ? i : 9_999 - i) * 4_096
      if i % 100 == 0 { #expect(adjacent.note((100 + i) << 20..<(100 + i) << 20 + 4_096) == nil) }
      if !cached.contains(offset) { (cached, misses) = (adjacent.note(offset..<offset + 4_096) ?? 0..<0, misses + 1) }
      #expect(cached.lowerBound >= 0 && cached.count <= 512 << 10)
    }
    #expect(misses < 100)
  }

  @Test(arguments: [1, -1]) func requestsInFileOrderReadEachRegionOnce(direction: Int) {
    var (streak, regions) = (Streak(), [Int]())
    for i in 0..<64 {
      let start = (direction > 0 ? i : 63 - i) << 19
      guard let next = streak.extend(by: start..<start + 500_000) else { continue }
      #expect(next.direction == direction)
      regions += next.regions
    }
    #expect(regions == (direction > 0 ? Array(1...15) : (0...14).reversed()))
    for i in 0..<20 { #expect(streak.extend(by: (100 + i) << 22..<(100 + i) << 22 + 4_096) == nil) }
    #expect(!streak.isActive)
  }

  @Test(arguments: [(4_096, 8_192), (100_000, 1_000_000), (1_000_000, 9_000_000)])
  func sparseRequestsAreNoStreak(bytes: Int, stride: Int) {
    var streak = Streak()
    for i in 0..<1_000 { #expect(streak.extend(by: i * stride..<i * stride + bytes) == nil) }
  }
}
