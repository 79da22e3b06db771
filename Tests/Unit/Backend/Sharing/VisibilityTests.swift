// Readers see a durable update, and those that follow it, only after its sync.

import NeedletailSystem
import Testing

@testable import NeedletailBackend

struct VisibilityTests {
  private let fixture: SharedFixture
  private let writer: Database
  private let reader: Database

  init() throws {
    fixture = try SharedFixture()
    writer = try fixture.turnTaker(crashes: true)
    // The tests run every checkpoint themselves.
    writer.backgroundSync?.stop()
    try writer.write(generations: 1...1)
    try writer.sync()
    reader = try fixture.reader()
  }

  @Test func anUpdateOfAWriterKilledBeforeItsSyncIsNeverVisible() throws {
    try writer.write(generations: 2...2, .durable)
    writer.close()
    #expect(try reader.generation == 1)
    try fixture.turnTaker().write { _ in }
    #expect(try reader.generation == 1)
  }

  @Test func anUpdateSyncedJustBeforeItsWriterDiesBecomesVisibleWhenTheNextWriterBegins() throws {
    try writer.write(generations: 2...2, .durable)
    _ = try writer.checkpointer.write(try #require(try writer.begin())) { false }
    writer.close()
    let (old, next) = (try Pinned(reader), try fixture.turnTaker())
    try next.beginWrite().abort()
    #expect(try reader.generation == 2)
    try next.write(generations: 3...6)
    #expect(try old.generation == 1)
  }

  @Test func aDurableUpdateIsHiddenFromOtherHandlesUntilItHasBeenSynced() throws {
    try writer.write(generations: 2...2)
    try writer.write(generations: 3...8, .durable)
    #expect(try reader.generation == 2)
    try writer.sync()
    #expect(try reader.generation == 8)
  }

  @Test func readerProcessesDoNotSeeADurableUpdateWhenACheckpointBegunBeforeItFinishes() throws {
    try writer.write(generations: 2...2, .durable)
    let work = try #require(try writer.begin())
    try writer.write(generations: 3...4, .durable)
    try writer.write(.durable) { try $0.put(try $0.openTree("long"), [1], [UInt8](repeating: 1, count: 2_100_000)) }
    try writer.finish(work)
    let memory = try #require(reader.readers.participant).memory
    #expect(try reader.generation == 2 && reader.tree(named: "long") == nil && memory.exported.firstWide == nil)
    try writer.sync()
    #expect(try reader.generation == 4 && reader.tree(named: "long") != nil && memory.exported.firstWide != nil)
  }

  @Test func aPublishedUpdateStaysHiddenUntilTheDurableOneBeforeItHasBeenSynced() throws {
    try writer.write(generations: 2...2, .durable)
    let work = try #require(try writer.begin())
    try writer.write(generations: 3...3)
    #expect(try reader.generation == 1)
    try writer.finish(work)
    #expect(try reader.generation == 3 && fixture.generationAfterKill == 2)
  }

  @Test(arguments: [false, true]) func aSoleWriterHidesADurableUpdateFromAllReaders(isShared: Bool) throws {
    let fixture = try SharedFixture()
    let writer = try fixture.open { $0.shared = isShared }
    try writer.write(generations: 1...1)
    let readers = [writer] + (isShared ? [try fixture.reader()] : [])
    // These would reuse the pages of the first generation, which no checkpoint holds.
    try writer.write(generations: 2...9, .durable)
    #expect(try readers.allSatisfy { try $0.generation == 1 } && writer.check().problems.isEmpty)
    try writer.sync()
    #expect(try readers.allSatisfy { try $0.generation == 9 })
  }

  @Test func aPublishedUpdateBetweenTwoDurableOnesIsVisibleWhenItReturns() throws {
    try writer.write(generations: 2...2, .durable)
    let work = try #require(try writer.begin())
    let commit = try writer.write(.published) { _ = try $0.openTree("new") }
    try writer.write(generations: 3...3, .durable)
    try writer.finish(work)
    #expect(reader.tree(named: "new") == nil)
    try writer.complete(commit)
    #expect(reader.tree(named: "new") != nil)
  }

  @Test func aPublishedUpdateWaitsForNoOtherSync() throws {
    let before = writer.statistics.checkpoints
    try writer.update(.published) { _ = try $0.tree("new") }
    #expect(reader.tree(named: "new") != nil && writer.statistics.checkpoints == before)
  }

  @Test func anUpdateWhoseSyncHitAFullDiskIsVisibleToReadersOnlyAfterASuccessfulRetry() throws {
    try writer.write(generations: 2...2, .durable)
    let work = try #require(try writer.begin())
    writer.withWriter { writer.abandon(work, after: .noSpace(bytes: 512), &$0) }
    #expect(try reader.generation == 1)
    try writer.sync()
    #expect(try reader.generation == 2)
  }

  @Test func aDurableAsyncUpdateIsVisibleToReadersOnlyAfterItsSync() async throws {
    let seen = Guarded<[Bool]>([])
    writer.observeSyncs { [reader] _, _ in seen.withLock { $0.append(reader.tree(named: "new") != nil) } }
    try await writer.updateAsync(.durable) { _ = try $0.tree("new") }
    #expect(seen.withLock { $0 } == [false] && reader.tree(named: "new") != nil)
  }

  @Test func concurrentDurableUpdatesAreVisibleToASharedReaderAsSoonAsTheyReturn() {
    let threads = (0..<4).map { thread in
      TestThread { [writer, reader] in
        for name in (0..<10).map({ "\(thread).\($0)" }) {
          #expect(throws: Never.self) { try writer.update(.durable) { _ = try $0.tree(name) } }
          #expect(reader.tree(named: name) != nil)
        }
      }
    }
    for thread in threads { thread.join() }
  }
}
