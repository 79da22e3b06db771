// Many databases in one process share the address space: later ones reserve little, and move when they outgrow it.

import Glibc
import NeedletailSystem
import Synchronization
import Testing

@testable import NeedletailBackend

@Suite(.serialized) struct ManyDatabasesTests {
  /// Runs `body` where a new database reserves 4 MiB, or more only while less than `plenty` bytes are reserved.
  private func withLittle(plenty: UInt64, _ body: () throws -> Void) rethrows {
    let before = FileMapping.plenty.exchange(plenty, ordering: .relaxed)
    let little = FileMapping.little.exchange(4 << 20, ordering: .relaxed)
    defer {
      FileMapping.plenty.store(before, ordering: .relaxed)
      FileMapping.little.store(little, ordering: .relaxed)
    }
    try body()
  }

  private func value(_ i: Int, bytes: Int = 1 << 20) -> [UInt8] { [UInt8](repeating: UInt8(i % 251), count: bytes) }

  @Test func aThousandDatabasesCanBeOpenAtOnce() throws {
    var files = rlimit()
    #expect(getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &files) == 0)
    files.rlim_cur = min(files.rlim_max, max(files.rlim_cur, 4000))
    #expect(setrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &files) == 0)
    let directory = try TemporaryDirectory()
    let paths = (0..<1000).map { directory.file("db\($0)") }
    let databases = Guarded<[Int: Database]>([:])
    try withLittle(plenty: 32 << 40) {
      // Opening waits for the disk, so several threads open at once.
      inThreads(16, 1000) { i in
        var options = DatabaseOptions()
        options.hugePages = false
        let database = try Database.open(paths[i], options)
        databases.withLock { $0[i] = database }
        try database.write { try $0.put(try $0.openTree("t"), [1], Array("\(i)".utf8)) }
      }
      let databases = databases.withLock { $0 }
      #expect(databases.count == 1000)
      for (i, database) in databases {
        let tree = try #require(database.tree(named: "t"))
        #expect(try database.withSnapshot { try $0.tree(tree).value([1]) } == Array("\(i)".utf8))
        #expect(database.store.capacity >= 1 << 40)
      }
      // The first databases reserved their maximum size, and the last one did not.
      let last = try #require(databases[999])
      let base = last.store.base
      try fill(last)
      #expect(last.store.base != base)
      #expect(try last.check().isClean)
    }
    let all = databases.withLock { all in
      defer { all = [:] }
      return all
    }
    inThreads(16, 1000) { i in all[i]?.close() }
  }

  private func fill(_ database: Database) throws {
    for i in 0..<20 { try database.write { try $0.put(try $0.openTree("t"), [UInt8(i)], value(i)) } }
    let tree = try #require(database.tree(named: "t"))
    for i in 0..<20 { #expect(try database.withSnapshot { try $0.tree(tree).value([UInt8(i)]) } == value(i)) }
  }

  private func inThreads(_ count: Int, _ items: Int, _ body: @escaping @Sendable (Int) throws -> Void) {
    let next = Shared()
    let threads = (0..<count).map { _ in
      TestThread {
        while true {
          let i = next.count.add(1, ordering: .relaxed).oldValue
          guard i < items else { return }
          do { try body(i) } catch { Issue.record("item \(i): \(error)") }
        }
      }
    }
    for thread in threads { thread.join() }
  }
  private final class Shared: Sendable { let count = Atomic(0) }

  /// Snapshots stay intact at their old address, and the update that grows the file keeps reading. An old mapping is
  /// removed with its last snapshot.
  @Test(arguments: [true, false]) func readSnapshotsStayValidWhenTheGrowingFileIsRemappedAtANewAddress(hugePages: Bool)
    throws
  {
    let directory = try TemporaryDirectory()
    var options = DatabaseOptions()
    options.hugePages = hugePages
    try withLittle(plenty: 0) {
      let database = try Database.open(directory.file("db"), options)
      defer { database.close() }
      let tree = try database.write { try $0.openTree("t") }
      var held: [(reader: ReaderHandle, view: SnapshotView, count: Int)] = []
      var bases = Set([database.store.base])
      for i in 0..<60 {
        if i % 5 == 0 {
          let reader = try database.makeReader()
          held.append((reader, reader.pin(), i))
        }
        try database.write { batch in
          try batch.put(tree, [1, UInt8(i)], value(i))
          let before = try batch.value(tree, [1, UInt8(i / 2)])
          #expect(before == value(i / 2))
          try batch.put(tree, [0, UInt8(i)], [UInt8(i)])
        }
        bases.insert(database.store.base)
      }
      #expect(bases.count == 3)
      for snapshot in held {
        let view = snapshot.view.tree(tree)
        #expect(view.count == UInt64(2 * snapshot.count))
        for i in 0..<snapshot.count { #expect(try view.value([1, UInt8(i)]) == value(i)) }
        #expect(database.store.hasOldMappings == (snapshot.view.base != database.store.base))
        snapshot.reader.unpin()
        snapshot.reader.free()
        try database.write { try $0.put(tree, [2], [UInt8(snapshot.count)]) }
      }
      #expect(!database.store.hasOldMappings)
      #expect(try database.check().isClean)
    }
  }

  /// An abandoned update may have moved the store: the published snapshot still names the old place.
  @Test func readsStayValidAfterARolledBackUpdateRemapsTheFileAtANewAddress() throws {
    struct Abandoned: Error {}
    let directory = try TemporaryDirectory()
    try withLittle(plenty: 0) {
      let database = try Database.open(directory.file("db"))
      defer { database.close() }
      let tree = try database.write { try $0.openTree("t") }
      try database.write { try $0.put(tree, [1], value(1)) }
      for _ in 0..<2 {
        #expect(throws: Abandoned.self) {
          try database.write { batch in
            for i in 2..<10 { try batch.put(tree, [UInt8(i)], value(i)) }
            throw Abandoned()
          }
        }
        #expect(database.store.hasOldMappings)
        #expect(try database.withSnapshot { try $0.tree(tree).value([1]) } == value(1))
      }
      for i in 2..<4 { try database.write { try $0.put(tree, [UInt8(i)], value(i)) } }
      #expect(!database.store.hasOldMappings)
      #expect(try database.check().isClean)
    }
  }

  /// The file grows to the reservation in the options, and no further.
  @Test func aWriteFailsRatherThanGrowTheFileBeyondTheConfiguredMapSize() throws {
    let directory = try TemporaryDirectory()
    var options = DatabaseOptions()
    options.reservation = 16 << 20
    try withLittle(plenty: 0) {
      let database = try Database.open(directory.file("db"), options)
      defer { database.close() }
      let tree = try database.write { try $0.openTree("t") }
      var stored = 0
      #expect(throws: DatabaseError.self) {
        for i in 0..<20 {
          try database.write { try $0.put(tree, [UInt8(i)], value(i)) }
          stored += 1
        }
      }
      #expect(stored > 8 && stored < 16)
      #expect(database.statistics.fileBytes <= 16 << 20)
      #expect(try database.withSnapshot { try $0.tree(tree).value([0]) } == value(0))
    }
  }
}
