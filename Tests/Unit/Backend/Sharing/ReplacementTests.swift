// A job publishes another file at the path of an open database. python/tests does that with real processes.

import Foundation
import NeedletailSystem
import Testing

@testable import NeedletailBackend

struct ReplacementTests {
  private let directory: TemporaryDirectory
  private let warnings = Guarded<[String]>([])
  /// "current" is a link to the directory "live".
  private var path: String { directory.file("current/db") }

  init() throws {
    directory = try TemporaryDirectory()
    for name in ["live", "new"] { try build(name) }
    try #require(symlink("live", directory.file("current")) == 0)
  }

  private func build(_ name: String) throws {
    mkdir(directory.file(name), 0o700)
    var options = DatabaseOptions()
    options.shared = true
    let database = try Database.open(directory.file(name + "/db"), options)
    try database.update { try $0.put("padding", [UInt8](repeating: 1, count: 300_000).span.bytes, in: $0.tree(name)) }
    database.close()
  }

  private func open(_ mode: AccessMode) throws -> Database {
    var options = DatabaseOptions()
    (options.readOnly, options.shared) = (mode.isReadOnly, mode.isShared)
    (options.takesTurns, options.immutable) = (mode == .turnWriter, mode == .immutable)
    options.warn = { [warnings] warning in warnings.withLock { $0.append(warning) } }
    return try Database.open(path, options)
  }

  private func move(_ old: String, _ new: String) throws {
    try #require(Glibc.rename(directory.file(old), directory.file(new)) == 0)
  }

  private func edition(_ database: Database) throws -> String? {
    do { return try database.read { try $0.treeNames() }.first } catch let error as DatabaseError
      where error == .replaced
    { return nil }
  }

  private func wait(until isDone: () throws -> Bool) throws {
    let deadline = Date() + 60
    while try !isDone() {
      try #require(Date() < deadline)
      usleep(10_000)
    }
  }

  private func publish(_ way: String) throws {
    switch way {
    case "rename": try move("new/db", "live/db")
    case "both files": for name in ["db", "db-shm"] { try move("new/" + name, "live/" + name) }
    case "directory":
      try move("live", "old")
      try move("new", "live")
    default:
      try #require(symlink("new", directory.file("next")) == 0)
      try move("next", "current")
    }
  }

  /// The cases share one wait for the clock.
  @Test func everyOpenButAnImmutableOneFollowsItsPath() throws {
    var cases: [(ReplacementTests, AccessMode, Database)] = []
    for way in ["rename", "both files", "directory", "link"] {
      for mode in [AccessMode.reader, .sharedReader, .turnWriter, .sharedWriter, .writer, .immutable] {
        let test = try ReplacementTests()
        cases.append((test, mode, try test.open(mode)))
        try test.publish(way)
      }
    }
    for (_, mode, database) in cases where mode != .immutable { try wait { try edition(database) == nil } }
    for (test, mode, database) in cases {
      #expect(try edition(database) == (mode == .immutable ? "live" : nil))
      #expect(try edition(test.open(mode)) == "new" && test.warnings.withLock { $0.isEmpty })
    }
  }

  @Test func aFileThatDoesNotOpenLeavesTheOldOneInUseWithOneWarning() throws {
    let reader = try open(.sharedReader)
    try #require(
      link(directory.file("live/db"), directory.file("kept")) == 0 && truncate(directory.file("new/db"), 100_000) == 0)
    try publish("rename")
    #expect(throws: DatabaseError.self) { try open(.sharedReader) }
    try wait { try edition(reader) != "live" || warnings.withLock { !$0.isEmpty } }
    let second = time(nil)
    try wait { time(nil) != second }
    #expect(try edition(reader) == "live" && warnings.withLock { $0.count == 1 && $0[0].contains(path) })
    // The failed opens have left the old -shm file alone, so the old file can return.
    try move("kept", "live/db")
    #expect(try edition(open(.sharedReader)) == "live")
    try build("repaired")
    try move("repaired/db", "live/db")
    try wait { try edition(reader) == nil }
  }

  @Test func anOpenOfTheNewFileNotifiesAtOnceAndTheOldOneServesAgainIfThatGoes() throws {
    let reader = try open(.sharedReader)
    try publish("rename")
    try open(.reader).close()
    #expect(try edition(reader) == nil)
    try move("live/db", "gone")
    #expect(try edition(reader) == "live")
  }

  @Test(arguments: [AccessMode.writer, .sharedWriter, .turnWriter], ["rename", "link", "deletion", "move"])
  func noCommitToAFileThatHasLostItsNameIsAcknowledged(mode: AccessMode, way: String) throws {
    let writer = try open(mode)
    try writer.update(.published) { _ = try $0.tree("unsynced") }
    #expect(throws: DatabaseError.replaced) {
      try writer.update { update in
        _ = try update.tree("lost")
        if way == "deletion" {
          unlink(path)
        } else if way == "move" {
          try move("live", "old")
        } else {
          try publish(way)
        }
      }
    }
    // A program that looks for its commit before it repeats it must not find it.
    if access(path, F_OK) == 0 { #expect(try edition(writer) == nil) }
    #expect(throws: DatabaseError.replaced) { try writer.sync() }
    for durability in [Durability.published, .durable] {
      #expect(throws: DatabaseError.replaced) {
        try writer.update(durability) { _ in Issue.record("the update has run") }
      }
    }
  }

  /// A link to itself makes `stat` fail as a lack of permission does, and also for root.
  @Test(arguments: [true, false]) func aWriterThatCannotLookAtItsPathStillNoticesALoss(isDeleted: Bool) throws {
    let writer = try open(.sharedWriter)
    try #require(symlink("current", directory.file("loop")) == 0)
    try move("loop", "current")
    try writer.update { _ = try $0.tree("kept") }
    if !isDeleted { try move("live/db", "old") }
    try publish("rename")
    if !isDeleted { try Database.open(directory.file("live/db")).close() }
    #expect(throws: DatabaseError.replaced) { try writer.update { _ = try $0.tree("lost") } }
    try wait { try edition(writer) == nil || warnings.withLock { !$0.isEmpty } }
    #expect(try edition(writer) == "live")
  }
}
