// Migrations in one process. Tests/Embedding kills them, and starts them in several processes.

import Foundation
import NeedletailTables
import Testing

private let log = Table<Int, String>("log", values: .utf8)

/// Each appends its name to the log.
private func migrations(_ names: String...) -> [Migration] {
  names.map { name in Migration(name) { try $0.put($0.count(in: log), name, in: log) } }
}

struct MigrationTests {
  private let fixture: Fixture
  private var database: Database { fixture.database }
  private var logged: [String] { get throws { try database.read { try $0.rows(in: log).map(\.value) } } }

  init() throws { fixture = try Fixture() }

  @Test func eachRunsOnceInTheOrderOfTheList() throws {
    #expect(try database.migrate([]) == [] && database.read { try $0.treeNames() } == [])
    #expect(try database.migrate(migrations("z", "a")) == ["z", "a"])
    #expect(try database.migrate(migrations("z", "merged later", "a", "b")) == ["merged later", "b"])
    #expect(try logged == ["z", "a", "merged later", "b"])
    #expect(try database.read { try $0.keys(in: Migration.applied) } == ["a", "b", "merged later", "z"])
  }

  @Test func aProgramThatHasNotMigratedReadsAMigratedFileButCannotEditItsTables() throws {
    let path = fixture.directory.file("migrated")
    try Database.open(path).migrate(migrations("a"))
    let database = try Database.open(path)
    try database.update { update in
      let other = Table<Int, String>("other", values: .utf8)
      let undecoded = try #require(throws: TableError.self) {
        try update.get(0, in: Table<Int, Void>(log.name, values: .empty))
      }
      let errors = [
        #expect(throws: MigrationError.self) { try update.put(0, "b", in: log) },
        #expect(throws: MigrationError.self) { try update.put(0, "b", in: other) },
        #expect(throws: MigrationError.self) { try update.delete(0, in: log) },
        #expect(throws: MigrationError.self) { try update.deleteRow(of: undecoded) },
        #expect(throws: MigrationError.self) { try update.delete(in: log, from: nil, to: nil) },
      ]
      #expect(errors.allSatisfy { $0?.kind == .unknown && $0?.names == ["a"] })
      let row = try update.get(0, in: log)
      #expect(row == "a")
    }
    #expect(try !database.read { try $0.treeNames() }.contains("other"))
    #expect(throws: MigrationError.self) { try database.migrate([]) }
    #expect(throws: MigrationError.self) { try database.update { try $0.put(0, "b", in: log) } }
    try database.migrate(migrations("a"))
    try database.update { try $0.put(0, "b", in: log) }
  }

  @Test func aFailedOneLeavesNothingAndRunsAgainWhileTheEarlierOnesRemain() throws {
    struct Stop: Error {}
    let failing = Migration("b") { update in
      try update.renameTree(log.name, to: "old")
      throw Stop()
    }
    #expect(throws: Stop.self) { try database.migrate(migrations("a") + [failing] + migrations("c")) }
    #expect(try logged == ["a"])
    #expect(try database.migrate(migrations("a", "b", "c")) == ["b", "c"])
  }

  @Test func anUnknownOneIsNamedAndNoneRuns() throws {
    try database.migrate(migrations("a", "wide \"IDs\"", "\u{E9}"))
    let error = #expect(throws: MigrationError.self) { try database.migrate(migrations("new", "a", "e\u{301}")) }
    #expect(error?.kind == .unknown && error?.names == ["wide \"IDs\"", "\u{E9}"])
    #expect(error?.localizedDescription.contains(#""wide \"IDs\"""#) == true)
    #expect(try logged.count == 3)
  }

  @Test(arguments: ["", "a"]) func anEmptyOrRepeatedNameIsRejectedBeforeAnyRuns(name: String) throws {
    let error = #expect(throws: MigrationError.self) { try database.migrate(migrations("a", "b", name)) }
    #expect(error?.kind == .invalidName && error?.names == [name])
    #expect(try logged == [])
  }

  @Test func aReadOnlyDatabaseCanCheckThatNoneIsDue() throws {
    try database.migrate(migrations("a"))
    database.close()
    var options = DatabaseOptions()
    options.readOnly = true
    let reader = try Database.open(fixture.directory.file("db"), options)
    #expect(try reader.migrate(migrations("a")) == [])
    #expect(throws: DatabaseError.self) { try reader.migrate(migrations("a", "b")) }
  }

  /// The first migration plays another writer, which is done with the second before this call reaches it.
  @Test(arguments: ["b", "newer"]) func eachUpdateLooksAtTheNamesAgain(other: String) throws {
    let first = Migration("a") { try $0.put(other, in: Migration.applied) }
    let result = Result { try database.migrate([first] + migrations("b")) }
    #expect((try? result.get()) == (other == "b" ? ["a"] : nil))
    #expect(try logged == [])
  }
}
