// Commits without a sync. `CrashTests` kills their writer and cuts the power at every operation.

import Foundation
import NeedletailSystem
import Testing

@testable import NeedletailBackend
@testable import NeedletailSimulator

struct UnsyncedCommitTests {
  private let store = SimulatedPageStore()
  private let database: Database
  private let warnings = Guarded<[String]>([])

  /// A checkpoint has generation 1, and an unsynced commit generation 2.
  init() throws {
    database = try Database(store: store, path: "unsynced", options: options(pageSize: 512))
    try database.write(generations: 1...1)
    try database.checkpoint()
    try database.write(generations: 2...2, .published)
  }

  private func open(_ image: SimulatedPageStore, readOnly: Bool = true) throws -> Database {
    var options = options(pageSize: 512)
    options.readOnly = readOnly
    options.warn = { [warnings] text in warnings.withLock { $0.append(text) } }
    let database = try Database(store: image, path: "image", options: options)
    try database.expectSound()
    return database
  }

  @Test func theCommitMakesNoSyncAndAReaderFindsItWithoutWriting() throws {
    var syncs = 0
    store.observer = { if $0 == .sync { syncs += 1 } }
    try database.write(generations: 3...5, .published)
    let image = store.processCrash()
    #expect(try open(image).generation == 5 && image.operations == 0 && syncs == 0)
    #expect(warnings.withLock { $0.isEmpty })
  }

  @Test func aWriteOfTheMetaPageThatIsCutOffLeavesThePreviousCommit() throws {
    let places = (0...1).map { FileLayout.unsyncedMetaOffset(slot: $0, pageSize: 512) }
    let before = store.processCrash()
    try database.write(generations: 3...3, .published)
    let image = store.processCrash()
    for place in places { image.damage(before.bytes(at: place + 128, count: metaSize - 128), at: place + 128) }
    #expect(try open(image).generation == 2)
  }

  /// The later commits free the pages of the unsynced one, and the simulator overwrites those.
  @Test func laterCommitsOfAnotherKindDoNotLoseIt() throws {
    store.poisonsReleased = true
    try database.write(generations: 3...5)
    #expect(try open(store.processCrash()).generation ?? 0 >= 2)
  }

  @Test func aLaterCheckpointTakesPrecedence() throws {
    try database.checkpoint()
    try database.write { _ = try $0.openTree("later") }
    try database.checkpoint()
    #expect(try open(store.processCrash()).tree(named: "later") != nil)
  }

  @Test func aCommitThatLacksAnyOfItsPagesIsIgnored() throws {
    try database.checkpoint()
    try database.write(generations: 3...3)
    try database.checkpoint()
    let before = store.processCrash()
    // The pages that it reuses hold intact ones of generation 2.
    try database.write(generations: 4...4, .published)
    let pages = (0..<Int(store.size) / 512).filter { database.space.isLive(PageID($0)) }
    #expect(pages.count > 50)
    for page in pages {
      let image = store.processCrash()
      image.damage(before.bytes(at: page * 512, count: 512), at: page * 512)
      #expect(try open(image).generation == 3, "page \(page)")
      #expect(warnings.withLock { $0.popLast() }?.contains("unsynced commits are ignored") == true)
    }
  }

  /// The commit has reused the pages of the checkpoint that remains.
  @Test func aCommitSurvivesTheLostMetaPageOfItsCheckpoint() throws {
    let metas = store.bytes(at: 0, count: 2 * metaSize)
    try database.checkpoint()
    try database.write(generations: 3...6, .published)
    let image = store.processCrash()
    image.damage(metas, at: 0)
    #expect(try open(image, readOnly: false).generation == 6)
  }

  /// Its page count would be valid for smaller pages, and lead beyond the end of the file.
  @Test func aMetaPageWithAnotherPageSizeIsIgnored() throws {
    let store = SimulatedPageStore()
    let database = try Database(store: store, path: "larger", options: options(pageSize: 4096))
    try database.write(generations: 1...1, .published)
    let (image, offset) = (store.processCrash(), FileLayout.unsyncedMetaOffset(slot: 0, pageSize: 4096))
    var meta = try Meta(decoding: store.base + offset, fileSize: store.size)
    (meta.pages, meta.trees[0].root.page) = (8 * meta.pages, PageID(meta.pages))
    image.damage(meta.bytes(pageSize: 512), at: offset)
    #expect(try open(image).tree(named: "t") == nil)
  }

  @Test func aFailedSyncGivesUpTheUnsyncedCommits() throws {
    let work = try #require(try database.begin())
    // The bitmap pages are written before the sync.
    store.faults[store.operations + work.groups.count] = .lost
    let error = #expect(throws: DatabaseError.self) { try database.finish(work) }
    #expect(error == .io(operation: "fdatasync", errno: EIO, offset: 0))
    #expect(try open(store.processCrash()).generation == 1)
  }

  @Test func recoveryWritesThePagesAgainThatAnUnreportedErrorKeptFromTheDisk() throws {
    var random = SeededGenerator(1)
    store.faults[store.operations] = .lost
    #expect(throws: DatabaseError.self) { try store.sync() }
    let image = store.processCrash()
    #expect(try open(image, readOnly: false).generation == 2)
    #expect(try open(image.powerCut(.none, using: &random)).generation == 2)
  }

  @Test func everyKindOfOpenFindsTheCommit() throws {
    let fixture = try SharedFixture()
    try Data(bytes: store.base, count: Int(store.size)).write(to: URL(filePath: fixture.path))
    let before = try fixture.bytes
    var generations: Set<UInt8?> = []
    try Salvage(fixture.path).run { generations.insert($2.first) }
    #expect(try generations == [2] && fixture.open { $0.readOnly = true }.generation == 2)
    #expect(try fixture.open { $0.immutable = true }.generation == 2)
    #expect(try fixture.reader().generation == 2 && fixture.turnTaker().generation == 2)
    #expect(try fixture.bytes == before)
    #expect(try fixture.copy().writer().generation == 2 && fixture.open().generation == 2)
  }
}
