// `Database.read`, which lends readers to any thread.

import NeedletailBackend
import NeedletailSystem
import Testing

struct PooledReadTests {
  private struct Failed: Error {}

  private let directory: TemporaryDirectory

  init() throws { directory = try TemporaryDirectory() }

  private func open(readersMax: Int = 1_000) throws -> Database {
    var options = DatabaseOptions()
    options.readersMax = readersMax
    let database = try Database.open(directory.path + "/db", options)
    try add("first", to: database)
    return database
  }

  private func add(_ key: String, to database: Database) throws {
    try database.update(.published) { update in
      for name in ["a", "b"] { try update.put(key, "", in: update.tree(name)) }
    }
  }

  @Test func tasksReadConsistentSnapshotsDuringWrites() async throws {
    let database = try open()
    try await withThrowingTaskGroup(of: Void.self) { group in
      for _ in 0..<32 {
        group.addTask {
          for _ in 0..<200 {
            let (a, b) = try database.read { (try $0.tree("a").count, try $0.tree("b").count) }
            #expect(a == b)
            await Task.yield()
          }
        }
      }
      for i in 0..<200 { try add("\(i)", to: database) }
      try await group.waitForAll()
    }
    #expect(database.statistics.readers == 0)
  }

  @Test func aNestedReadLeavesTheOuterSnapshotPinned() throws {
    let database = try open()
    try database.read { outer in
      try add("second", to: database)
      let counts = [try database.read { try $0.tree("a").count }, try outer.tree("a").count]
      #expect(counts == [2, 1] && database.statistics.readers == 1)
    }
  }

  /// Only the first reader of a thread is unavailable to others.
  @Test func aThreadBorrowsTheSpareReadersOfAnotherWhenTheTableIsFull() throws {
    let database = try open(readersMax: 12)
    @Sendable func nestedReads() -> Int { (try? database.read { _ in nestedReads() + 1 }) ?? 0 }
    #expect(nestedReads() == 12)
    let count = Guarded(0)
    try Thread("reader") { count.withLock { $0 = nestedReads() } }.join()
    #expect(count.withLock { $0 } == 11)
    #expect(nestedReads() == 11 && database.statistics.readers == 0)
  }

  @Test func treesWithLongNamesStayApartWhileTheyAlternate() throws {
    let database = try open()
    let names = (0..<2).map { "more than 15 bytes: \($0)" }
    try database.update(.published) { update in for name in names { try update.put(name, "", in: update.tree(name)) } }
    #expect(try (0..<5000).allSatisfy { i in try database.read { try $0.tree(names[i % 2]).contains(names[i % 2]) } })
  }

  @Test func aReadThatThrowsReturnsItsReaderToThePool() throws {
    let database = try open(readersMax: 1)
    #expect(throws: Failed.self) { try database.read { _ in throw Failed() } }
    let count = Guarded<UInt64?>(nil)
    try Thread("reader") { count.withLock { $0 = try? database.read { try $0.tree("a").count } } }.join()
    #expect(count.withLock { $0 } == 1)
  }

  @Test func theReaderPoolDoesNotKeepTheFileOpenAfterTheDatabaseIsClosedOrReleased() throws {
    try open().read { _ in }
    let database = try open()
    let count = try database.read { transaction in
      database.close()
      return try transaction.tree("a").count
    }
    #expect(count == 1)
    #expect(throws: DatabaseError.closed) { try database.read { try $0.tree("a").count } }
    try open().close()
  }
}
