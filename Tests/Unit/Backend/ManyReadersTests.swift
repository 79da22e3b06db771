// Only memory limits the number of readers. Each has its own snapshot, and the writer tracks all of them.

import Synchronization
import Testing

@testable import NeedletailBackend

struct ManyReadersTests {
  /// Gives all entries of a tree the same value.
  private func write(_ database: Database, _ value: Int) throws {
    try database.write { batch in
      let tree = try batch.openTree("t")
      for i in 0..<100 { try batch.put(tree, [UInt8(i)], Array("value \(value)".utf8)) }
    }
  }

  /// The value that all entries have; nil where they differ.
  private static func value(_ view: SnapshotView) throws -> [UInt8]? {
    let tree = view.tree(TreeID(0))
    let first = try tree.value([0])
    for i in 1..<100 where try tree.value([UInt8(i)]) != first { return nil }
    return first
  }

  @Test func thousandsOfReadersKeepTheirOwnSnapshots() throws {
    let directory = try TemporaryDirectory()
    let database = try Database.open(directory.file("db"))
    defer { database.close() }
    var held: [(reader: ReaderHandle, view: SnapshotView, value: Int)] = []
    for value in 0..<3000 {
      if value % 10 == 0 { try write(database, value) }
      let reader = try database.makeReader()
      held.append((reader, reader.pin(), value / 10 * 10))
    }
    #expect(database.statistics.readers == 3000)
    #expect(database.readersHoldingBack.count == 2990)
    var random = SeededGenerator(1)
    held.shuffle(using: &random)
    while let last = held.popLast() {
      if held.count % 10 == 0 { #expect(try Self.value(last.view) == Array("value \(last.value)".utf8)) }
      last.reader.unpin()
      last.reader.free()
      if held.count % 100 == 0 { try write(database, 5000 + held.count) }
    }
    #expect(database.statistics.readers == 0)
    try write(database, 1)
    #expect(database.readersHoldingBack.isEmpty)
    #expect(database.statistics.pendingBytes < 1 << 20)
  }

  @Test func openingTooManyReadersFailsWithAnErrorThatNamesTheReadersMaxOption() throws {
    let directory = try TemporaryDirectory()
    var options = DatabaseOptions()
    options.readersMax = 40
    let database = try Database.open(directory.file("db"), options)
    defer { database.close() }
    var readers = try (0..<40).map { _ in try database.makeReader() }
    #expect {
      _ = try database.makeReader()
    } throws: {
      $0 as? DatabaseError == .readersFull(maximum: 40) && "\($0)".contains("DatabaseOptions.readersMax")
    }
    readers.remove(at: 7).free()
    readers.append(try database.makeReader())
    #expect(throws: DatabaseError.self) { _ = try database.makeReader() }
    for reader in readers { reader.free() }
  }

  /// Readers open and close on several threads, while a writer reuses pages as early as it may.
  @Test func shortLivedReadersSeeConsistentSnapshotsDuringWrites() throws {
    let directory = try TemporaryDirectory()
    let database = try Database.open(directory.file("db"))
    defer { database.close() }
    try write(database, 0)
    let running = Atomic(3)
    let threads = (1...3).map { seed in
      TestThread {
        defer { running.subtract(1, ordering: .relaxed) }
        var random = SeededGenerator(UInt64(seed))
        var held: [ReaderHandle] = []
        do {
          for _ in 0..<20_000 {
            let reader = try database.makeReader()
            guard try Self.value(reader.pin()) != nil else { throw Difference("a snapshot of two updates") }
            held.append(reader)
            while held.count > random.below(100) {
              let gone = held.remove(at: random.below(held.count))
              gone.unpin()
              gone.free()
            }
          }
        } catch { Issue.record("\(error)") }
        for reader in held { reader.free() }
      }
    }
    var value = 0
    while running.load(ordering: .relaxed) > 0 {
      value += 1
      try write(database, value)
      if value % 64 == 0 { try database.checkpoint() }
    }
    for thread in threads { thread.join() }
    #expect(try database.check().isClean)
  }
}
