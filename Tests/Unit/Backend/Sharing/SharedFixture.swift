// A shared database whose participants all live in the test's process. Each open has its own descriptors and locks, so the
// kernel treats them as it treats processes. Tests/Embedding/C has the tests with real processes.

import Foundation
import Testing

@testable import NeedletailBackend

struct SharedFixture {
  static let keys = 300
  private let directory: TemporaryDirectory
  let path: String

  init() throws {
    directory = try TemporaryDirectory()
    path = directory.file("db")
  }

  func open(_ configure: (inout DatabaseOptions) -> Void = { _ in }) throws(DatabaseError) -> Database {
    var options = DatabaseOptions()
    options.pageSize = 512
    // The tests of growth rely on a file that has capacity for several generations.
    options.reservesAhead = true
    // Tests run their own checkpoints.
    options.syncInterval = nil
    configure(&options)
    return try Database.open(path, options)
  }

  /// With `crashes`, closing loses what no checkpoint has saved.
  func writer(crashes: Bool = false) throws(DatabaseError) -> Database {
    try open { ($0.shared, $0.savesAtClose) = (true, !crashes) }
  }

  func turnTaker(crashes: Bool = false) throws(DatabaseError) -> Database {
    try open { ($0.takesTurns, $0.savesAtClose) = (true, !crashes) }
  }

  func reader() throws(DatabaseError) -> Database { try open { ($0.shared, $0.readOnly) = (true, true) } }

  var bytes: [UInt8] {
    get throws {
      let file = try FileLock.open(path, access: O_RDONLY)
      defer { file.release() }
      return file.read(count: 16 << 20)
    }
  }

  /// The database as it would be found if all its processes were killed now.
  func copy() throws -> SharedFixture {
    let copy = try SharedFixture()
    try Data(bytes).write(to: URL(filePath: copy.path))
    return copy
  }

  var generationAfterKill: UInt8? {
    get throws { try withExtendedLifetime(copy()) { try $0.open { $0.immutable = true }.generation } }
  }
}

extension Database {
  /// Overwrites every value with its generation's number. A durable update ends before its sync.
  func write(generations: ClosedRange<UInt8>, _ durability: Durability? = nil) throws {
    for generation in generations {
      try write(durability) { batch in
        let tree = try batch.openTree("t")
        for i in 0..<SharedFixture.keys {
          try batch.put(tree, Array("key \(i)".utf8), [UInt8](repeating: generation, count: i % 50 == 0 ? 2000 : 60))
        }
      }
    }
  }

  /// Commits without waiting for a sync.
  @discardableResult func write(_ durability: Durability?, _ body: (WriteBatch) throws -> Void) throws -> PendingCommit
  {
    try beginBatch()
    do { try body(batch) } catch {
      abortBatch()
      throw error
    }
    return try commitBatch(durability)
  }

  var generation: UInt8? { get throws { try Pinned(self).generation } }

  /// Releases a reader's locks without clearing its slots, as the kernel does for a killed process.
  func die() {
    readers.participant?.detach()
    readers.participant?.databaseLock.release()
  }
}

/// An open read transaction.
final class Pinned {
  private let database: Database
  private let reader: ReaderHandle
  let view: SnapshotView

  init(_ database: Database) throws {
    self.database = database
    reader = try database.makeReader()
    view = reader.pin()
    try view.checkOpen()
  }

  deinit { reader.free() }

  /// Nil unless all values belong to one generation.
  var generation: UInt8? {
    get throws {
      let tree = view.tree(try #require(view.tree(named: "t")))
      let values = try (0..<SharedFixture.keys).map { try tree.value(Array("key \($0)".utf8)) ?? [] }
      let first = values[0].first
      return values.allSatisfy { !$0.isEmpty && $0.allSatisfy { $0 == first } } ? first : nil
    }
  }
}
