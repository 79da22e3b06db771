// When writers take turns, readers see a durable update only after its sync.

import NeedletailThreads
import Testing

@testable import NeedletailBackend

struct DeferredExportTests {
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
    try writer.write(generations: 2...2, syncs: true)
    writer.close()
    #expect(try reader.generation == 1)
    try fixture.turnTaker().write { _ in }
    #expect(try reader.generation == 1)
  }

  @Test func anUpdateSyncedJustBeforeItsWriterDiesBecomesVisibleWhenTheNextWriterBegins() throws {
    try writer.write(generations: 2...2, syncs: true)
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
    try writer.write(generations: 3...8, syncs: true)
    #expect(try reader.generation == 2)
    try writer.sync()
    #expect(try reader.generation == 8)
  }

  @Test func readerProcessesDoNotSeeADurableUpdateWhenACheckpointBegunBeforeItFinishes() throws {
    try writer.write(generations: 2...2, syncs: true)
    let work = try #require(try writer.begin())
    try writer.write(generations: 3...4, syncs: true)
    try writer.write(syncs: true) { try $0.put(try $0.openTree("long"), [1], [UInt8](repeating: 1, count: 2_100_000)) }
    try writer.finish(work)
    let memory = try #require(reader.readers.participant).memory
    #expect(try reader.generation == 2 && reader.tree(named: "long") == nil && memory.exported.firstWide == nil)
    try writer.sync()
    #expect(try reader.generation == 4 && reader.tree(named: "long") != nil && memory.exported.firstWide != nil)
  }

  @Test func aFinishingCheckpointDoesNotHideANewerCommitFromReaders() throws {
    try writer.write(generations: 2...2, syncs: true)
    let work = try #require(try writer.begin())
    try writer.write(generations: 3...3)
    try writer.finish(work)
    #expect(try reader.generation == 3)
  }

  @Test func anUpdateWhoseSyncHitAFullDiskIsVisibleToReadersOnlyAfterASuccessfulRetry() throws {
    try writer.write(generations: 2...2, syncs: true)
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
