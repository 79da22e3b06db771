// A crash at every operation of small workloads. Recovery opens the last acknowledged checkpoint or the one in flight,
// or a later commit without a sync, intact and with no leaked page. The database then accepts writes, even if the recovery crashes too.

import TestSupport
import Testing

@testable import NeedletailBackend
@testable import NeedletailSimulator

/// Opens crash images and compares. The first failure is kept and ends the exploration.
final class CrashExplorer {
  private(set) var images = 0
  /// The number of images that come from crashes during recovery.
  private(set) var deeper = 0
  private(set) var failure: String?
  private var random: SeededGenerator
  private let pageSize: Int
  /// As in `Workload`.
  var commitsUnsynced = false
  /// Crashes within crashes.
  private static let levelsMax = 3

  init(seed: UInt64, pageSize: Int) {
    random = SeededGenerator(seed ^ 0xC0FFEE)
    self.pageSize = pageSize
  }

  func fail(_ text: String) { failure = failure ?? text }

  /// Explores every operation of `store` from here on.
  func watch(_ store: SimulatedPageStore, level: Int = 1, least: UInt64 = 0, legal: @escaping () -> [ModelState]) {
    store.poisonsReleased = true
    store.observer = { [unowned store] operation in self.explore(store, level: level, operation, legal(), least: least)
    }
  }

  /// `least`: the number of the oldest state that a kill may leave.
  func explore(
    _ store: SimulatedPageStore, level: Int, _ operation: SimulatedPageStore.Operation?, _ legal: [ModelState],
    least: UInt64 = 0
  ) {
    let all = SimulatedPageStore.Survival.allCases
    let survivals = level == 1 ? all : [all[random.below(all.count)]]
    for survival in survivals where failure == nil {
      let image = store.powerCut(survival, using: &random)
      verify(image, level, legal, "level \(level) \(survival) at \(store.operations): \(describe(operation))")
    }
    guard failure == nil, level == 1 || random.below(4) == 0 else { return }
    verify(
      store.processCrash(), level, legal, "level \(level) process crash at \(store.operations): \(describe(operation))",
      least: least)
  }

  private func describe(_ operation: SimulatedPageStore.Operation?) -> String { operation.map { "\($0)" } ?? "end" }

  /// `image` must open as one of the `legal` states.
  func verify(
    _ image: SimulatedPageStore, _ level: Int, _ legal: [ModelState], _ label: String, always: Bool = false,
    least: UInt64 = 0
  ) {
    images += 1
    if level > 1 { deeper += 1 }
    image.poisonsReleased = true
    let goesDeeper = level < Self.levelsMax && (always || random.below(20) == 0)
    if goesDeeper { watch(image, level: level + 1, least: least) { legal } }
    do {
      let database = try Database(store: image, path: "image", options: options(pageSize: pageSize))
      let number = try database.withSnapshot { $0.word(0) }
      guard let state = legal.first(where: { $0.number == number }), number >= least else {
        throw Difference("state \(number), legal are \(legal.map { $0.number }) from \(least) on")
      }
      try database.compare(state)
      try database.expectSound()
      if goesDeeper {
        try live(on: image, database, state, level)
      } else {
        database.close()
      }
      if let violation = image.violations.first { throw Difference(violation) }
    } catch {
      fail("\(label): \(error)")
    }
  }

  /// A few more batches and a checkpoint after a recovery, crashes included.
  private func live(
    on image: SimulatedPageStore, _ database: Database, _ state: ModelState, _ level: Int
  ) throws {
    let workload = Workload(seed: random.next(), store: image, database: database, state: state)
    workload.commitsUnsynced = commitsUnsynced
    image.observer = { [unowned image, unowned workload] operation in
      self.explore(image, level: level + 1, operation, workload.legal, least: workload.unsynced)
    }
    for _ in 0..<3 { try workload.batch() }
    try workload.checkpoint()
    try workload.batch()
    try workload.compareAll()
    try database.expectSound()
    image.observer = nil
    workload.finish()
  }
}

struct CrashTests {
  @Test(arguments: seeds(12)) func afterACrashAtAnyDiskOperationTheDatabaseReopensAtAnIntactCheckpoint(seed: UInt64)
    throws
  {
    try explore(seed: seed, steps: 14, pageSize: seed % 5 == 0 ? 1024 : 512, largeValues: false)
  }

  /// Large values make the file grow.
  @Test(arguments: seeds(3)) func aCrashDuringFileGrowthRecoversACheckpoint(seed: UInt64) throws {
    try explore(seed: seed &+ 1000, steps: 10, pageSize: seed % 2 == 0 ? 4096 : 512, largeValues: true)
  }

  /// Batches spill to the file in parts, and a crash interrupts each write.
  @Test(.tags(.long), arguments: seeds(4)) func aCrashWhileEvictingUncommittedPagesRecoversToAnIntactCheckpoint(
    seed: UInt64
  ) throws {
    try explore(seed: seed &+ 2000, steps: 7, pageSize: 512, largeValues: seed % 4 == 0, spills: true)
  }

  /// Checkpoints that sync in steps, with batches between the steps.
  @Test(.tags(.long), arguments: seeds(4)) func aCrashDuringAnIncrementalCheckpointRecoversToItOrToThePreviousOne(
    seed: UInt64
  ) throws {
    try explore(seed: seed &+ 3000, steps: 14, pageSize: 512, largeValues: false, spills: seed % 4 == 0, isPaced: true)
  }

  @Test(.tags(.long), arguments: seeds(4)) func aCrashDuringACheckpointConcurrentWithWritesRecoversToAnIntactCheckpoint(
    seed: UInt64
  )
    throws
  {
    try explore(
      seed: seed &+ 4000, steps: 6, pageSize: 512, largeValues: false, spills: seed % 4 != 0, isPaced: seed % 2 == 0,
      overlaps: true)
  }

  @Test(arguments: seeds(6)) func everyUnsyncedCommitSurvivesAKillAndAPowerCutLeavesACompleteCommit(seed: UInt64) throws
  {
    try explore(
      seed: seed &+ 5000, steps: 10, pageSize: [512, 1024, 4096][Int(seed % 3)], largeValues: false,
      spills: seed % 4 == 0,
      overlaps: seed % 5 == 0, commitsUnsynced: true)
  }

  /// Large values make the file grow, and add wide groups.
  @Test(.tags(.long), arguments: seeds(3)) func unsyncedCommitsThatGrowTheFileSurviveAKill(seed: UInt64) throws {
    try explore(seed: seed &+ 6000, steps: 8, pageSize: 512, largeValues: true, commitsUnsynced: true)
  }

  /// A copy-on-write disk is full at random times. An operation that finds no free space has no effect.
  @Test(.tags(.long), arguments: seeds(8)) func theDatabaseRecoversFromACrashAtAnyPointWhileTheDiskIsIntermittentlyFull(
    seed: UInt64
  )
    throws
  {
    let explorer = CrashExplorer(seed: seed, pageSize: 512)
    let store = SimulatedPageStore()
    let database = try Database(store: store, path: "full", options: options(pageSize: 512, spills: seed % 2 == 0))
    let workload = Workload(seed: seed, store: store, database: database, state: ModelState())
    store.poisonsReleased = true
    store.observer = { [unowned store, unowned workload] operation in
      explorer.explore(store, level: 1, operation, workload.legal, least: workload.unsynced)
    }
    workload.commitsUnsynced = seed % 3 == 0
    var random = SeededGenerator(seed ^ 0xF011)
    var rejections = 0
    for _ in 0..<24 where explorer.failure == nil {
      store.isFull = random.below(2) == 0
      do { try workload.step() } catch DatabaseError.noSpace { rejections += 1 }
      try workload.compareAll()
      try database.expectSound()
    }
    store.observer = nil
    workload.finish()
    #expect(explorer.failure == nil && store.violations.isEmpty, "seed \(seed)")
    #expect(rejections > 0, "seed \(seed)")
  }

  /// The file of a killed process opens on a full disk. Reads work at once, and writes work when there is free space.
  @Test(arguments: seeds(4)) func aCrashedDatabaseOpensOnAFullDisk(seed: UInt64) throws {
    let store = SimulatedPageStore()
    let first = try Database(store: store, path: "first", options: options(pageSize: 512))
    let workload = Workload(seed: seed, store: store, database: first, state: ModelState())
    for _ in 0..<6 { try workload.batch() }
    try workload.checkpoint()
    let durable = workload.durable
    try workload.batch()
    let last = first.statistics.transaction
    let image = store.processCrash()
    image.poisonsReleased = true
    image.isFull = true
    let explorer = CrashExplorer(seed: seed, pageSize: 512)
    explorer.watch(image) { [durable] }
    let database = try Database(store: image, path: "second", options: options(pageSize: 512))
    let next = Workload(seed: seed + 1, store: image, database: database, state: durable)
    for _ in 0..<3 {
      #expect(throws: DatabaseError.self) { try database.write { try $0.put(try $0.openTree("a"), [1], [2]) } }
      #expect(throws: DatabaseError.self) { try database.checkpoint() }
      try next.compareAll()
    }
    image.isFull = false
    explorer.watch(image) { [unowned next] in next.legal }
    for _ in 0..<3 { try next.batch() }
    #expect(database.statistics.transaction > last)
    try next.checkpoint()
    try next.compareAll()
    try database.expectSound()
    image.observer = nil
    next.finish()
    workload.finish()
    #expect(explorer.failure == nil, "seed \(seed)")
  }

  @Test(arguments: [512, 4096, 8192, 65536]) func aCrashDuringCreationRecoversAnEmptyDatabase(pageSize: Int) throws {
    let explorer = CrashExplorer(seed: 7, pageSize: pageSize)
    for _ in 0..<3 {
      let fresh = SimulatedPageStore()
      explorer.watch(fresh) { [ModelState()] }
      let database = try Database(store: fresh, path: "fresh", options: options(pageSize: pageSize))
      explorer.explore(fresh, level: 1, nil, [ModelState()])
      database.close()
    }
    #expect(explorer.failure == nil)
    #expect(explorer.images > 60)
  }

  /// Checks at least NEEDLETAIL_IMAGES crash images, and prints their number.
  @Test(.enabled(if: setting("NEEDLETAIL_IMAGES") != nil, "NEEDLETAIL_IMAGES is not set"))
  func everyCrashInALongRandomWorkloadRecoversTheLastCompletedOrInProgressCheckpoint() throws {
    let wanted = setting("NEEDLETAIL_IMAGES") ?? 0
    let first = seeds(1)[0] &+ 10_000
    var (images, deeper, violations, seed) = (0, 0, 0, first)
    while images < wanted {
      let grows = seed % 4 == 3
      let explorer = try explore(
        seed: seed, steps: grows ? 10 : 14, pageSize: grows && seed % 8 == 3 ? 4096 : seed % 5 == 0 ? 1024 : 512,
        largeValues: grows, isPaced: seed % 3 == 0 && !grows, overlaps: seed % 7 < 2, commitsUnsynced: seed % 11 < 5)
      if (images + explorer.images) / 5000 > images / 5000 {
        print("crash images: \(images + explorer.images), seed \(seed)")
      }
      images += explorer.images
      deeper += explorer.deeper
      violations += explorer.failure == nil ? 0 : 1
      seed += 1
    }
    print(
      "crash images: \(images) of seeds \(first)...\(seed - 1), \(deeper) of them of crashes during recovery,",
      "\(violations) violations")
  }

  @discardableResult private func explore(
    seed: UInt64, steps: Int, pageSize: Int, largeValues: Bool, spills: Bool = false, isPaced: Bool = false,
    overlaps: Bool = false, commitsUnsynced: Bool = false
  ) throws -> CrashExplorer {
    let explorer = CrashExplorer(seed: seed, pageSize: pageSize)
    let store = SimulatedPageStore()
    explorer.watch(store) { [ModelState()] }
    let database = try Database(
      store: store, path: "simulated", options: options(pageSize: pageSize, spills: spills))
    if isPaced { database.paceCheckpoints { _ in true } }
    let workload = Workload(
      seed: seed, store: store, database: database, state: ModelState(), largeValues: largeValues)
    (workload.overlaps, workload.commitsUnsynced, explorer.commitsUnsynced) = (
      overlaps, commitsUnsynced, commitsUnsynced
    )
    store.observer = { [unowned store, unowned workload] operation in
      explorer.explore(store, level: 1, operation, workload.legal, least: workload.unsynced)
      // The writer does not wait for a checkpoint: let it work in the middle of one.
      if workload.begun != nil, !workload.isWriting, workload.random.below(3) == 0 {
        do { try workload.batch() } catch { explorer.fail("batch during a checkpoint: \(error)") }
      }
    }
    for step in 0..<steps where explorer.failure == nil {
      try workload.step()
      do {
        try workload.compareAll()
        try database.expectSound()
      } catch {
        explorer.fail("after step \(step): \(error)")
      }
    }
    // A checkpoint of few pages is not paced.
    for _ in 0..<20 where isPaced && store.rangeSyncs.isEmpty && explorer.failure == nil {
      for _ in 0..<4 { try workload.batch() }
      try workload.checkpoint()
    }
    #expect(store.rangeSyncs.isEmpty != isPaced, "seed \(seed)")
    // A batch of few pages is not spilled.
    for _ in 0..<200 where spills && workload.spills == 0 && explorer.failure == nil { try workload.batch() }
    if explorer.failure == nil { explorer.explore(store, level: 1, nil, workload.legal, least: workload.unsynced) }
    #expect(workload.spills > 0 || !spills, "seed \(seed)")
    store.observer = nil
    workload.finish()
    #expect(explorer.failure == nil, "seed \(seed)")
    #expect(store.violations.isEmpty, "seed \(seed)")
    #expect(explorer.images > 50)
    if let violation = store.violations.first { explorer.fail(violation) }
    return explorer
  }

  /// Each bitmap area must receive the changes since that area was written, not since the last checkpoint.
  @Test func eachCopyOfTheAllocationBitmapTracksChangesSinceItsOwnLastWrite() throws {
    var pages = PublishedPages(FreeSpace(geometry: try PageGeometry(pageSize: 512), pages: 8192))
    for area in [0, 1] { _ = pages.takeChangedGroups(area: area) }
    pages.set([PageID(100)], isLive: true) { ($0, 1) }
    for area in [0, 1] {
      let taken = pages.takeChangedGroups(area: area).map { $0.group }
      let takenAgain = pages.takeChangedGroups(area: area).map { $0.group }
      #expect(taken == [0])
      #expect(takenAgain == [])
    }
  }

  /// An incarnation that a crash rolled back shares no transaction number with the next, so page headers distinguish
  /// the two.
  @Test func transactionNumbersAreNotReusedAfterACrash() throws {
    let store = SimulatedPageStore()
    var random = SeededGenerator(1)
    var database = try Database(store: store, path: "first", options: options(pageSize: 512))
    let tree = try database.write { try $0.openTree("t") }
    try database.checkpoint()
    for i in 0..<20 { try database.write { try $0.put(tree, [UInt8(i)], [1]) } }
    let last = database.statistics.transaction
    let image = store.powerCut(.all, using: &random)
    database = try Database(store: image, path: "second", options: options(pageSize: 512))
    #expect(database.statistics.transaction > last)
  }
}
