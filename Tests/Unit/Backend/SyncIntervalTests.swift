// `DatabaseOptions.syncInterval`: published updates become durable without a call. Tests/Embedding kills a real process.

import Foundation
import NeedletailSystem
import Synchronization
import Testing

@testable import NeedletailBackend
@testable import NeedletailSimulator

struct SyncIntervalTests {
  private func hourly(_ interval: Duration? = .seconds(3_600)) -> DatabaseOptions {
    var options = options(pageSize: 512)
    options.syncInterval = interval
    return options
  }

  private func put(_ key: String, _ database: Database, _ durability: Durability = .published) throws {
    try database.update(durability) { try $0.put(key, "value", in: $0.tree("t")) }
  }

  private func count(_ database: Database) throws -> UInt64 {
    try database.read { try $0.slice(named: "t")?.count() ?? 0 }
  }

  private func survivors(_ store: SharedStore) throws -> UInt64 {
    try count(Database(store: store.afterPowerCut(), path: "image", options: hourly(nil)))
  }

  private func hasThread(_ database: Database) -> Bool { database.withWriter { $0.hasSyncThread } }

  @Test(.testClock) func anUpdateSurvivesAPowerCutOnceTheIntervalHasPassed() throws {
    let store = SharedStore()
    let database = try Database(store: store, path: "interval", options: hourly())
    let before = database.statistics.checkpoints
    // The second round needs a new thread.
    for round in 0..<UInt64(2) {
      try put("\(round) first", database)
      TestClock.advance(ms: hour_ms / 2)
      try put("\(round) second", database)
      #expect(try survivors(store) == 2 * round)
      // The interval counts from the first update, or frequent updates would postpone the sync forever.
      TestClock.advance(ms: hour_ms / 2)
      #expect(eventually { !hasThread(database) })
      #expect(try survivors(store) == 2 * round + 2)
    }
    #expect(database.statistics.checkpoints == before + 2)
  }

  @Test(.testClock) func anUpdateDuringASyncIsSyncedOneIntervalLater() throws {
    let store = SharedStore()
    let database = try Database(store: store, path: "interval", options: hourly())
    let before = database.statistics.checkpoints
    try put("first", database)
    store.afterNextSync { TestThread { #expect(throws: Never.self) { try put("second", database) } }.join() }
    TestClock.advance(ms: hour_ms)
    try #require(eventually { database.statistics.checkpoints > before })
    #expect(try survivors(store) >= 1 && database.withWriter { database.needsSync(&$0) })
    TestClock.advance(ms: hour_ms)
    #expect(eventually { !hasThread(database) })
    // The first checkpoint's last sync may have saved the update by chance.
    #expect(try survivors(store) == 2 && !database.withWriter { database.needsSync(&$0) })
  }

  @Test(.testClock) func anOpenUpdateDelaysNoSync() throws {
    let store = SharedStore()
    let database = try Database(store: store, path: "interval", options: hourly())
    try put("first", database)
    try database.update(.published) { update in
      try update.put("second", "value", in: update.tree("t"))
      TestClock.advance(ms: hour_ms)
      #expect(eventually { !hasThread(database) })
      #expect(try survivors(store) == 1)
    }
    TestClock.advance(ms: hour_ms)
    #expect(eventually { !hasThread(database) })
    #expect(try survivors(store) == 2)
  }

  @Test(.testClock) func theNextUpdateReportsAFailedSync() throws {
    let store = SharedStore()
    let database = try Database(store: store, path: "interval", options: hourly())
    try put("first", database)
    store.syncsLeft.store(0, ordering: .relaxed)
    TestClock.advance(ms: hour_ms)
    #expect(eventually { !hasThread(database) })
    let error = #expect(throws: DatabaseError.self) { try put("second", database) }
    #expect(error?.description.contains("fdatasync failed") == true)
  }

  @Test(.testClock) func aSyncThatMeetsAFullDiskIsRepeated() throws {
    let store = SharedStore()
    let database = try Database(store: store, path: "interval", options: hourly())
    try put("first", database)
    let operations = store.withDisk {
      $0.isFull = true
      return $0.operations
    }
    TestClock.advance(ms: hour_ms)
    try #require(eventually { store.withDisk { $0.operations > operations } })
    store.withDisk { $0.isFull = false }
    #expect(try survivors(store) == 0)
    TestClock.advance(ms: hour_ms)
    #expect(eventually { !hasThread(database) })
    #expect(try survivors(store) == 1)
  }

  @Test func onlyAnUpdateThatIsRolledBackThrowsNoSpace() throws {
    let store = SharedStore()
    let database = try Database(store: store, path: "interval", options: hourly(nil))
    let (_, commit) = try database.publishUpdate(.durable) { try $0.put("first", "value", in: $0.tree("t")) }
    store.withDisk { $0.isFull = true }
    #expect(throws: DatabaseError.noSpaceToSync) { try database.complete(commit) }
    store.withDisk { $0.isFull = false }
    try database.sync()
    #expect(try survivors(store) == 1)
  }

  @Test func onlyUpdatesThatAreNotDurableStartAThread() throws {
    let database = try Database(store: SharedStore(), path: "interval", options: hourly())
    try put("durable", database, .durable)
    try database.update(.published) { _ in }
    #expect(!hasThread(database))
    let plain = try Database(store: SharedStore(), path: "plain", options: hourly(nil))
    try put("published", plain)
    #expect(!hasThread(plain))
  }

  @Test(arguments: [false, true]) func closingEndsTheThreadAndSaves(isShared: Bool) throws {
    let directory = try TemporaryDirectory()
    var options = hourly(.seconds(Int.max))
    options.shared = isShared
    weak var background: BackgroundSync?
    do {
      let database = try Database.open(directory.file("db"), options)
      try put("key", database)
      #expect(hasThread(database))
      background = database.backgroundSync
    }
    // The thread holds the last reference.
    #expect(eventually { background == nil })
    try loseUnsyncedCommits(of: directory.file("db"))
    #expect(try count(Database.open(directory.file("db"))) == 1)
  }

  @Test(arguments: [(nil, 1_000), (Duration.seconds(60), 1_000), (.milliseconds(5), 5)] as [(Duration?, UInt64)])
  func aWriterThatTakesTurnsWaitsASecondAtMost(interval: Duration?, expected_ms: UInt64) throws {
    let directory = try TemporaryDirectory()
    var options = hourly(interval)
    options.takesTurns = true
    let database = try Database.open(directory.file("db"), options)
    #expect(database.backgroundSync?.interval_ns == expected_ms * 1_000_000)
    try put("key", database)
    #expect(eventually { database.withWriter { !database.needsSync(&$0) } })
  }

  @Test(arguments: [Duration.zero, .nanoseconds(-1), .seconds(Int.min)])
  func anIntervalThatIsNotPositiveIsRejected(interval: Duration) throws {
    let directory = try TemporaryDirectory()
    let error = #expect(throws: DatabaseError.self) { try Database.open(directory.file("db"), hourly(interval)) }
    #expect(error?.description.hasPrefix("invalid `syncInterval` of \(interval): expected a positive duration") == true)
    #expect(directory.names.isEmpty)
  }
}
