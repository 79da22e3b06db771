// The state after `close`, and the errors of calls at the wrong time. These tests use only the public API.

import Glibc
import NeedletailBackend
import Synchronization
import Testing

struct ClosingTests {
  private static func bytes(_ text: String) -> [UInt8] { Array(text.utf8) }

  private func put(_ database: Database, _ key: String, _ value: String = "v") throws {
    try database.update(.published) {
      try $0.put(Self.bytes(key).span.bytes, Self.bytes(value).span.bytes, in: $0.tree("t"))
    }
  }

  private func count(_ database: Database) throws -> UInt64 {
    var reader = try database.reader()
    return try Self.count(&reader)
  }

  private static func count(_ reader: inout Reader, _ tree: String = "t") throws -> UInt64 {
    let snapshot = reader.begin()
    return try snapshot.tree(tree).count
  }

  // MARK: Durability

  @Test func closingADatabaseMakesUnsyncedUpdatesDurable() throws {
    let directory = try TemporaryDirectory()
    let path = directory.file("db")
    let database = try Database.open(path)
    try put(database, "a")
    database.close()
    database.close()
    try loseUnsyncedCommits(of: path)
    #expect(try count(Database.open(path)) == 1)
  }

  @Test func deinitializingADatabaseWithoutCloseSavesItsUnsyncedCommits() throws {
    let directory = try TemporaryDirectory()
    let path = directory.file("db")
    for i in 1...3 {
      try put(Database.open(path), "\(i)")
      try loseUnsyncedCommits(of: path)
      #expect(try count(Database.open(path)) == UInt64(i))
    }
  }

  // MARK: Readers concurrent with a writer

  /// An update blocks no reader. On the update's own thread, a wait would be a deadlock.
  @Test func aReadInsideAnUpdateSeesTheLastCommitButNotTheUpdatesOwnChanges() throws {
    let directory = try TemporaryDirectory()
    let database = try Database.open(directory.file("db"))
    try put(database, "a")
    var reader = try database.reader()
    try database.update(.published) { update in
      _ = try update.tree("new")
      #expect(try Self.count(&reader) == 1)
      #expect(throws: DatabaseError.noSuchTree("new")) { _ = try Self.count(&reader, "new") }
      #expect(database.statistics.batches == 1)
      #expect(database.readersHoldingBack.isEmpty)
      #expect(try database.treeStatistics().map(\.name) == ["t"])
    }
    #expect(try Self.count(&reader, "new") == 0)
  }

  @Test func nestedUpdatesAreRejected() throws {
    let directory = try TemporaryDirectory()
    let path = directory.file("db")
    let database = try Database.open(path)
    try database.update(.published) { update in
      #expect(throws: DatabaseError.insideUpdate) { try database.update(.published) { _ in } }
      #expect(throws: DatabaseError.insideUpdate) { try database.shrink() }
      #expect(throws: DatabaseError.insideUpdate) { _ = try database.check() }
      try update.put(Self.bytes("k").span.bytes, Self.bytes("v").span.bytes, in: update.tree("t"))
    }
    #expect(try count(database) == 1)
  }

  // MARK: After closing

  @Test func callsOnAClosedDatabaseThrowClosed() throws {
    let directory = try TemporaryDirectory()
    let database = try Database.open(directory.file("db"))
    try put(database, "a")
    var reader = try database.reader()
    database.close()
    #expect(throws: DatabaseError.closed) { _ = try Self.count(&reader) }
    #expect(throws: DatabaseError.closed) { _ = try database.reader() }
    #expect(throws: DatabaseError.closed) { try database.sync() }
    #expect(throws: DatabaseError.closed) { _ = try database.treeStatistics() }
    #expect(throws: DatabaseError.closed) { try put(database, "b") }
    #expect(database.statistics.readers == 0)
  }

  /// A snapshot that is open when the database closes stays intact, and keeps the file open until it ends.
  @Test func aSnapshotStaysReadableAndKeepsTheFileLockedAfterItsDatabaseIsClosed() throws {
    let directory = try TemporaryDirectory()
    let path = directory.file("db")
    let database = try Database.open(path)
    try put(database, "a", "red")
    var reader = try database.reader()
    do {
      let snapshot = reader.begin()
      let tree = try snapshot.tree("t")
      database.close()
      let length = try tree.get(Self.bytes("a").span.bytes)?.byteCount
      #expect(length == 3)
      let again = try snapshot.tree("t").count
      #expect(again == 1)
      #expect(throws: DatabaseError.inUse(path: path)) { try Database.open(path) }
    }
    #expect(try count(Database.open(path)) == 1)
  }

  /// Readers on other threads pin and unpin while the database closes. Each read sees its tree or throws `closed`.
  @Test func readsThatRaceWithCloseEitherFailOrSeeTheCommittedKeyCount() throws {
    let directory = try TemporaryDirectory()
    for round in 0..<20 {
      let path = directory.file("db\(round)")
      let database = try Database.open(path)
      try put(database, "a")
      let reads = Atomic(0)
      let threads = try (0..<3).map { _ in
        let reader = try database.reader()
        return Worker(reader) { reader in
          while let count = try? Self.count(&reader) {
            guard count == 1 else { return false }
            reads.add(1, ordering: .relaxed)
          }
          return true
        }
      }
      while reads.load(ordering: .relaxed) < 100 { sched_yield() }
      database.close()
      for thread in threads { #expect(thread.join()) }
      #expect(try count(Database.open(path)) == 1)
    }
  }

  @Test func aCloseDuringTreeStatisticsUnlocksTheFileWhenTheyEnd() throws {
    let directory = try TemporaryDirectory()
    let path = directory.file("db")
    try Database.open(path).update(.published) { update in
      let tree = try update.tree("t")
      for i in 0..<2000 { try update.put("\(i)", String(repeating: "v", count: 1000), in: tree) }
    }
    for _ in 0..<20 {
      let database = try Database.open(path)
      let calls = Atomic(0)
      let thread = Worker(try database.reader()) { _ in
        while (try? database.treeStatistics()) != nil { calls.add(1, ordering: .relaxed) }
        return true
      }
      while calls.load(ordering: .relaxed) == 0 { sched_yield() }
      database.close()
      #expect(thread.join())
      // Releasing the database would unlock the file too.
      try withExtendedLifetime(database) { try Database.open(path).close() }
    }
  }

  @Test func aReadOnlyDatabaseRejectsWrites() throws {
    let directory = try TemporaryDirectory()
    let path = directory.file("db")
    try put(Database.open(path), "a")
    var options = DatabaseOptions()
    options.readOnly = true
    let database = try Database.open(path, options)
    #expect { try put(database, "b") } throws: { "\($0)".contains("was opened read-only") }
  }

  /// A forked child has the parent's file and a copy of its state. It must not write, and must not read, because the
  /// parent's writer does not know its pins. The child's exit leaves the file unchanged.
  @Test func aDatabaseHandleInheritedThroughForkRejectsReadsWritesAndSyncs() throws {
    let directory = try TemporaryDirectory()
    let path = directory.file("db")
    let database = try Database.open(path)
    try put(database, "a")
    var reader = try database.reader()
    let child = forkProcess()
    if child == 0 {
      var rejections: Int32 = 0
      do { try put(database, "b") } catch DatabaseError.forked { rejections += 1 } catch {}
      do { _ = try Self.count(&reader) } catch DatabaseError.forked { rejections += 1 } catch {}
      do { try database.sync() } catch DatabaseError.forked { rejections += 1 } catch {}
      database.close()
      _exit(rejections)
    }
    var status: Int32 = 0
    waitpid(child, &status, 0)
    #expect(status >> 8 == 3)
    try put(database, "c")
    #expect(try count(database) == 2)
  }

  /// An update whose closure forks returns twice. The child's edits have no effect.
  @Test func aChildForkedInsideAnUpdateCommitsNothing() throws {
    let directory = try TemporaryDirectory()
    let database = try Database.open(directory.file("db"))
    try put(database, "a")
    var child: pid_t = -1
    do {
      try database.update(.durable) { update in
        child = forkProcess()
        // The child's value exceeds the file's free space.
        let value = [UInt8](repeating: 1, count: child == 0 ? 4 << 20 : 1)
        let key = Array((child == 0 ? "child" : "parent").utf8)
        try update.put(key.span.bytes, value.span.bytes, in: update.tree("t"))
      }
    } catch DatabaseError.forked where child == 0 {
      _ = database.readersHoldingBack
      database.close()
      _exit(7)
    }
    if child == 0 { _exit(1) }
    var status: Int32 = 0
    waitpid(child, &status, 0)
    #expect(status >> 8 == 7)
    #expect(try count(database) == 2)
    let entries = try database.update(.published) { update in
      try ["a", "parent", "child"].map { try update.get(Array($0.utf8).span.bytes, in: update.tree("t")) != nil }
    }
    #expect(entries == [true, true, false])
    #expect(try database.check().isClean)
  }
}

/// Swift hides fork, which is unsafe for most programs; the child here only calls what needs no other thread.
private func forkProcess() -> pid_t {
  typealias Fork = @convention(c) () -> pid_t
  return unsafeBitCast(dlsym(nil, "fork"), to: Fork.self)()
}

/// A thread that owns a reader.
private final class Worker: @unchecked Sendable {
  private var reader: Reader
  private let body: @Sendable (inout Reader) -> Bool
  private var result = false
  private var thread = pthread_t()

  init(_ reader: consuming sending Reader, _ body: @escaping @Sendable (inout Reader) -> Bool) {
    self.reader = reader
    self.body = body
    pthread_create(
      &thread, nil,
      { context in
        let worker = Unmanaged<Worker>.fromOpaque(context.unsafelyUnwrapped).takeUnretainedValue()
        worker.result = worker.body(&worker.reader)
        return nil
      }, Unmanaged.passUnretained(self).toOpaque())
  }

  func join() -> Bool {
    pthread_join(thread, nil)
    return result
  }
}
