// A checkpoint that syncs region by region: it covers all that its meta page relies on, and any failed step fails it.

import Testing

@testable import NeedletailBackend
@testable import NeedletailSimulator

struct PacedCheckpointTests {
  private static let regionBytes = 16 << 10
  private let store = SimulatedPageStore()
  private let database: Database

  init() throws {
    var options = options(pageSize: 512)
    (options.regionBytes, options.batchBytes) = (Self.regionBytes, 1 << 20)
    database = try Database(store: store, path: "paced", options: options)
    database.paceCheckpoints { _ in true }
  }

  /// Writes values of eight pages and sets word 0.
  private func write(_ number: UInt64, keys: Range<Int>) throws {
    try database.write { batch in
      let tree = try batch.openTree("t")
      for key in keys { try batch.put(tree, Array("key\(key)".utf8), [UInt8](repeating: UInt8(number), count: 4000)) }
      batch.setWord(0, number)
    }
  }

  /// Word 0 after a power cut that keeps only what was synced.
  private func survivor() throws -> UInt64 {
    var random = SeededGenerator(1)
    let image = try Database(
      store: store.powerCut(.none, using: &random), path: "image", options: options(pageSize: 512))
    defer { image.close() }
    try image.expectSound()
    return try image.withSnapshot { $0.word(0) }
  }

  /// The file grows by several groups, whose bitmap pages and last bytes no batch writes.
  @Test func anIncrementallySyncedCheckpointOfAGrowingFileSurvivesPowerLoss() throws {
    defer { database.close() }
    for number in 1...4 {
      try write(UInt64(number), keys: 200 * number..<200 * number + 200)
      let before = store.rangeSyncs.count
      try database.checkpoint()
      #expect(store.rangeSyncs.count - before > 40)
      #expect(try survivor() == UInt64(number))
    }
    #expect(store.violations.isEmpty)
  }

  @Test func aCommitMadeWhileACheckpointIsSyncingBecomesDurableOnlyWithTheNextCheckpoint() throws {
    defer { database.close() }
    try write(1, keys: 0..<50)
    let work = try #require(try database.begin())
    try write(2, keys: 50..<250)
    try database.finish(work)
    #expect(store.rangeSyncs.count < 25)
    #expect(try survivor() == 1)
    try database.checkpoint()
    #expect(try survivor() == 2)
  }

  /// The spill reaches beyond the end of the file that the first checkpoint records.
  @Test func aTransactionThatSpansACheckpointBecomesDurableOnlyAtTheNextCheckpoint() throws {
    defer { database.close() }
    try write(1, keys: 0..<50)
    try database.write { batch in
      let tree = try batch.openTree("t")
      for key in 0..<700 {
        try batch.put(tree, Array("key\(key)".utf8), [UInt8](repeating: 2, count: 4000))
        guard key == 650 else { continue }
        #expect(try batch.spillIfNeeded())
        try database.checkpoint()
      }
      batch.setWord(0, 2)
    }
    #expect(try survivor() == 1)
    try database.checkpoint()
    #expect(try survivor() == 2)
  }

  @Test func anIncrementalCheckpointToldToStopPacingSyncsAllRemainingPagesAtOnce() throws {
    defer { database.close() }
    database.paceCheckpoints { _ in false }
    try write(1, keys: 0..<50)
    try database.checkpoint()
    #expect(store.rangeSyncs.count == 1)
    #expect(try survivor() == 1)
  }

  @Test func aCheckpointMergesNearbyFileRangesWithFewDirtyPagesIntoOneSyncCall() {
    var regions = UnsyncedRegions(regionBytes: 1024)
    [UInt8](repeating: 0, count: 2048).withUnsafeBytes { bytes in
      let sparse = [0, 1, 15, 16].map { PageRun(offset: $0 * 1024, bytes: .init(rebasing: bytes[..<64])) }
      regions.note(sparse + [PageRun(offset: 20 * 1024 + 512, bytes: bytes)])
    }
    regions.beginCheckpoint()
    let expected: [Range<UInt64>] = [0..<16_384, 16_384..<21_504, 21_504..<22_528, 22_528..<23_040]
    #expect(regions.checkpointSteps(size: 23_040) == expected)
    regions.endCheckpoint()
    #expect(!regions.contains(offset: 0, count: 1 << 20))
  }

  /// The kernel reports a writeback error once and leaves the pages clean, so only the step that sees it can react.
  @Test func aWritebackErrorInAnIncrementalCheckpointFailsItAndAllLaterWrites() throws {
    defer { database.close() }
    try write(1, keys: 0..<50)
    try database.checkpoint()
    try write(2, keys: 50..<100)
    let before = store.rangeSyncs.count
    // The second step fails.
    store.observer = { [unowned store] operation in
      if operation == .sync, store.rangeSyncs.count == before + 1 { store.faults[store.operations] = .lost }
    }
    #expect(throws: DatabaseError.self) { try database.checkpoint() }
    #expect(store.rangeSyncs.count == before + 2)
    #expect(throws: DatabaseError.self) { try write(3, keys: 0..<1) }
    #expect(try survivor() == 1)
  }

  @Test func pagesOfACheckpointThatHitAFullDiskAreSyncedByTheNextOne() throws {
    defer { database.close() }
    // More regions than one step spans.
    try write(1, keys: 0..<200)
    store.isFull = true
    #expect(throws: DatabaseError.self) { try database.checkpoint() }
    store.isFull = false
    try write(2, keys: 200..<250)
    try database.checkpoint()
    #expect(try survivor() == 2)
  }
}
