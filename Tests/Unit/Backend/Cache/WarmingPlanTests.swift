// When a file is read in large pieces, what that costs its readers, and when it stops.
import Testing

@testable import NeedletailBackend

extension WarmingModel {
  /// Reads random pages until `isDone`, and returns how many.
  @discardableResult fileprivate mutating func readRandom(
    batch: Int = 1, _ random: inout SeededGenerator, until isDone: (WarmingModel) -> Bool
  ) -> Int {
    var count = 0
    while !isDone(self), count < 1_000_000 {
      read(Array(Set((0..<batch).map { _ in random.below(pages) })).sorted())
      count += batch
    }
    return count
  }

  /// The reads that are complete after each tenth of the file's reading time, until the file is warm.
  fileprivate mutating func progress(batch: Int, tenths: Int, seed: UInt64) -> [Int] {
    var (random, counts, start_ns) = (SeededGenerator(seed), [0], now_ns)
    while counts.count <= tenths, !plan.isWarm {
      let end_ns = start_ns + file_ns * UInt64(counts.count) / 10
      counts.append(
        counts[counts.count - 1] + readRandom(batch: batch, &random) { $0.now_ns >= end_ns || $0.plan.isWarm })
    }
    return Array(counts.dropFirst())
  }
}

struct WarmingPlanTests {
  private var random = SeededGenerator(1)

  @Test(arguments: [WarmingModel.Disk.cloud, .local])
  mutating func aPassBeginsBeforeMissesHaveCostAFifthOfIt(disk: WarmingModel.Disk) {
    var model = WarmingModel(disk, regions: 600)
    let start_ns = model.now_ns
    model.readRandom(&random) { $0.plan.isPassing }
    #expect(model.file_ns / 10..<model.file_ns / 5 ~= model.now_ns - start_ns)
  }

  @Test(
    arguments: [
      (WarmingModel.Disk.cloud, true, 1, 15), (.cloud, true, 16, 18), (.cloud, false, 1, 22), (.local, true, 1, 24),
    ], seeds(2))
  func readersNeverFallFarBehindAndEndWithAWarmFile(
    setting: (disk: WarmingModel.Disk, allowsPieces: Bool, batch: Int, tenths: Int), seed: UInt64
  ) {
    var model = WarmingModel(setting.disk, allowsPieces: setting.allowsPieces)
    var unwarmed = model
    unwarmed.warms = false
    let ours = model.progress(batch: setting.batch, tenths: setting.tenths, seed: seed)
    let theirs = unwarmed.progress(batch: setting.batch, tenths: setting.tenths, seed: seed)
    #expect(zip(ours, theirs).dropLast().allSatisfy { 100 * $0 >= 65 * $1 }, "\(ours) and \(theirs)")
    #expect(model.plan.isWarm && Set(model.warmed).count == model.regions, "\(model.warmed.count) regions")
  }

  @Test(arguments: [true, false]) mutating func largeBatchesDoNotLoadTheFileInSmallPages(allowsPieces: Bool) {
    var model = WarmingModel(.cloud, allowsPieces: allowsPieces)
    model.readRandom(batch: 256, &random) { $0.plan.isWarm }
    #expect(model.plan.isWarm && (allowsPieces || model.misses < model.pages / 3))
  }

  @Test mutating func aPassEndsAfterAScanThatHasOutrunIt() {
    var model = WarmingModel(.cloud)
    let pages = (0..<model.pages).shuffled(using: &random)
    for first in stride(from: 0, to: pages.count, by: 1_024) { model.read(Array(pages[first...].prefix(1_024))) }
    #expect(model.warmed.count < model.regions / 2)
    model.idle(WarmingPlan.quiet_ns)
    #expect(model.plan.isWarm)
  }

  @Test(arguments: [true, false]) mutating func aPassStandsStillOnceTheProgramHasItsPages(allowsPieces: Bool) {
    var model = WarmingModel(.cloud, allowsPieces: allowsPieces)
    let hot = (0..<model.pages / 100).map { _ in random.below(model.pages) }
    for _ in 0..<10_000 { model.read([hot[random.below(hot.count)]]) }
    model.idle(10 * model.file_ns)
    #expect(model.plan.isPassing && model.pagesRead < model.pages * 2 / 3)
  }

  @Test func aShortProgramWarmsNothingEvenInASmallFile() {
    var model = WarmingModel(.cloud, regions: 1)
    for page in 1..<WarmingPlan.missesMin { model.read([page]) }
    #expect(model.pagesRead == model.misses)
    model.read([0])
    model.idle(WarmingPlan.quiet_ns)
    #expect(model.warmed == [0] && model.plan.isWarm)
  }

  @Test(arguments: [(1_000_000, 16), (80_000, 2)]) func branchesAreRequestedFromThe32ndMissOn(
    latency_ns: Int, group: Int
  ) {
    var plan = WarmingPlan()
    let miss = WarmingPlan.Miss(latency_ns: latency_ns, reads: .init(waited_ns: latency_ns, missedPages: 1))
    let groups = (0..<WarmingPlan.missesMin).map {
      plan.note(miss, regions: 600, now_ns: UInt64($0 * latency_ns)).branches
    }
    #expect(groups.dropLast().allSatisfy { $0 == 0 } && groups.last == group)
  }

  @Test func tenGetsOfHugeValuesWarmNothing() {
    var plan = WarmingPlan()
    for pages in (0..<20).map({ $0 % 2 == 0 ? 1 : 10_000 }) {
      let miss = WarmingPlan.Miss(latency_ns: 50_000, reads: .init(waited_ns: 50_000 * pages, missedPages: pages))
      #expect(plan.note(miss, regions: 600, now_ns: 0) == .init() && plan.threadsWanted == 0)
    }
  }

  @Test(arguments: [WarmingModel.Disk.cloud, .local])
  mutating func aBusyPartOfALargeFileIsWarmedAlone(disk: WarmingModel.Disk) {
    var model = WarmingModel(disk, regions: 600)
    for _ in 0..<5_000 { model.read([300 * WarmingModel.regionPages + random.below(3 * WarmingModel.regionPages)]) }
    #expect(model.warmed.sorted() == [300, 301, 302] && !model.plan.isPassing)
  }

  @Test func aServersPassNeedsNoMisses() {
    var model = WarmingModel(.cloud)
    model.plan.isEager = true
    model.plan.beginPass(regions: model.regions)
    model.idle(model.file_ns * 11 / 10)
    #expect(model.warmed == Array(0..<model.regions) && model.plan.isWarm)
  }

  @Test(arguments: [true, false]) mutating func aServersPassIsChargedWhileAClientMisses(allowsPieces: Bool) {
    var model = WarmingModel(.cloud, regions: 300, allowsPieces: allowsPieces)
    model.plan.isEager = true
    model.plan.beginPass(regions: model.regions)
    model.idle(model.file_ns / 20)
    let end_ns = model.now_ns + model.file_ns / 2
    let gets = model.readRandom(&random) { $0.now_ns >= end_ns }
    #expect(UInt64(gets) * model.disk.latency_ns > model.file_ns / 2 * 7 / 10 && !model.plan.isWarm)
    model.idle(model.file_ns * 11 / 10)
    #expect(model.plan.isWarm)
  }

  @Test(arguments: [true, false]) mutating func aPassThatEvictsItsOwnRegionsEndsEarlyAndThePausesDouble(isFull: Bool) {
    var model = WarmingModel(.cloud, regions: 200)
    model.memory = (40, isFull)
    for pause_s: UInt64 in [10, 20, 40] {
      let before = model.warmed.count
      model.readRandom(&random) { $0.plan.isPaused(at: $0.now_ns) }
      #expect((isFull ? 40..<55 : 56..<75) ~= model.warmed.count - before)
      model.idle(pause_s * 1_000_000_000 - 100_000_000)
      #expect(model.plan.isPaused(at: model.now_ns) && !model.plan.isPaused(at: model.now_ns + 100_000_000))
      model.idle(100_000_000)
      model.evictAll()
    }
  }

  @Test(arguments: [false, true]) mutating func missesAfterAPassPauseTheWarmingUnlessTheyHadStopped(hadStopped: Bool) {
    var model = WarmingModel(.cloud)
    model.readRandom(&random) { $0.plan.isWarm }
    if hadStopped { model.idle(WarmingPlan.quiet_ns) }
    model.evictAll()
    model.readRandom(&random) { $0.plan.isPassing || $0.plan.isPaused(at: $0.now_ns) }
    #expect(model.plan.isPassing == hadStopped)
  }

  @Test func scansLeaveNoBacklog() {
    var plan = WarmingPlan()
    for region in 0..<100 { plan.readAhead(region) }
    #expect(1...4 ~= (0..<100).count { _ in plan.next(now_ns: 0) != nil })
  }
}
