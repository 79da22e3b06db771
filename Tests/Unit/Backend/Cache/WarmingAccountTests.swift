// What the readers' waits and first uses earn and cost.
import Testing

@testable import NeedletailBackend

struct WarmingAccountTests {
  private struct Readers {
    var account = WarmingAccount()
    var now_ns: UInt64 = 1_000_000_000

    /// Returns the change of the balance in milliseconds.
    @discardableResult mutating func report(wait_ms: Double = 1, missed: Int = 1, used: Int? = nil, branches: Int = 0)
      -> Double
    {
      let before_ns = account.balance_ns
      now_ns += UInt64(wait_ms * 1e6)
      let reads = WarmingAccount.Reads(
        waited_ns: Int(wait_ms * 1e6), missedPages: missed, usedPages: used ?? missed, cachedBranches: branches)
      account.note(reads, now_ns: now_ns)
      return (account.balance_ns - before_ns) / 1e6
    }

    mutating func warm() { account.noteWarming(now_ns: now_ns) }

    var price_ms: Double { (account.price_ns ?? .nan) / 1e6 }

    /// Has seen 100 equal reports.
    static func settled(wait_ms: Double = 1, missed: Int = 1, used: Int? = nil) -> Readers {
      var readers = Readers()
      for _ in 0..<100 { readers.report(wait_ms: wait_ms, missed: missed, used: used) }
      return readers
    }
  }

  private func isNear(_ value: Double, _ expected: Double) -> Bool { abs(value - expected) <= 0.03 * abs(expected) }

  @Test func nothingIsEarnedOrChargedBeforeThePriceIsKnown() {
    var readers = Readers()
    for _ in 1..<WarmingAccount.samplesMin { #expect(readers.report() == 0) }
    #expect(!readers.account.covers(regions: 1) && isNear(readers.report(), 0.25))
  }

  @Test func aMissEarnsAQuarterASavedPageItsPriceAndACachedBranchHalf() {
    var readers = Readers.settled()
    readers.warm()
    #expect(isNear(readers.report(), 0.25))
    #expect(isNear(readers.report(used: 4), 3.25))
    #expect(isNear(readers.report(branches: 4), 2.25))
  }

  @Test func aStallIsChargedAndARegionIsPaidForInAdvance() {
    var readers = Readers.settled()
    #expect(readers.account.covers(regions: 2) && !readers.account.covers(regions: 4))
    readers.warm()
    #expect(isNear(readers.report(wait_ms: 17), -15.75) && !readers.account.covers(regions: 2))
  }

  @Test func aBatchHasThePriceOfItsWaitForEachPage() {
    var readers = Readers.settled(missed: 16)
    readers.warm()
    #expect(isNear(readers.price_ms, 1 / 16) && isNear(readers.report(missed: 8, used: 16), 1.125 - 1))
  }

  @Test func pagesThatWereCachedBeforeTheWarmingEarnNothing() {
    var readers = Readers.settled(used: 5)
    readers.warm()
    #expect(isNear(readers.report(used: 5), 0.25) && isNear(readers.report(used: 10), 1.25))
  }

  @Test func pagesThatAreUsedAfterTheirReportEarnOnce() {
    var readers = Readers.settled(missed: 8)
    readers.warm()
    let earned_ms = (0..<20).reduce(0) { sum, i in sum + readers.report(missed: 8, used: i % 2 * 16) }
    #expect(isNear(earned_ms, 20 * 0.25))
  }

  @Test func aStoppedProcessSpoilsNeitherThePriceNorTheBalance() {
    var readers = Readers.settled()
    #expect(readers.report(wait_ms: 60_000) > -40 && readers.price_ms < 1.3)
  }

  @Test func theWarmingOfOtherProcessesIsChargedAndDoesNotRaiseThePrice() {
    var readers = Readers.settled()
    readers.warm()
    for i in 0..<400 { readers.report(wait_ms: i % 4 == 0 ? 9 : 1) }
    #expect(readers.price_ms < 1.3 && readers.account.balance_ns < 0)
  }

  @Test func thePriceFollowsAChangeOfTheReads() {
    var readers = Readers.settled(missed: 16)
    readers.warm()
    for _ in 0..<300 { readers.report() }
    #expect(readers.price_ms > 0.8 && readers.report() > 0)
    for _ in 0..<300 { readers.report(missed: 16) }
    #expect(isNear(readers.price_ms, 1 / 16))
  }

  @Test func waitsBesideTheWarmingDoNotSetThePrice() {
    var readers = Readers()
    for _ in 0..<20 {
      readers.warm()
      readers.report(wait_ms: 17)
    }
    #expect(readers.account.price_ns == nil)
    for _ in 0..<60 { readers.report() }
    #expect(isNear(readers.price_ms, 1))
  }

  @Test func readersThatWaitTogetherShareThePieces() {
    var readers = Readers.settled()
    let counts = (0..<80).map { readers.account.takePieces(now_ns: readers.now_ns + $0 * 125_000) }
    #expect(counts[0] == 2 && 20...54 ~= counts.reduce(0, +), "for eight readers and ten latencies")
  }

  @Test func piecesGrowUntilTheyDelayTheReaders() {
    var readers = Readers.settled()
    for (wait_ms, count) in [(1.0, WarmingAccount.pieceCounts.upperBound), (2, WarmingAccount.pieceCounts.lowerBound)] {
      for _ in 0..<20 {
        readers.warm()
        readers.report(wait_ms: wait_ms)
      }
      #expect(readers.account.takePieces(now_ns: readers.now_ns) == count)
    }
  }
}
