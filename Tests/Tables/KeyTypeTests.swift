// A put whose key type differs from that of the stored keys.

import NeedletailBackend
import NeedletailTables
import Testing

private enum State: UInt8, TableKey { case open = 1, closed }

/// The long name is that of a packed tree.
private let names = ["issues", String(repeating: "i", count: 40)]

struct KeyTypeTests {
  private let fixture: Fixture
  private var database: Database { fixture.database }

  init() throws { fixture = try Fixture() }

  private func put<Key: TableKey>(_ keys: Key..., in name: String) throws {
    try database.update { update in
      for key in keys { try update.put(key, "row", in: Table(name, values: .utf8)) }
    }
  }

  private func keys<Key: TableKey>(_: Key.Type, in name: String) throws -> [Key] {
    try database.read { try $0.rows(in: Table<Key, String>(name, values: .utf8)).map(\.key) }
  }

  private func rejection(_ body: () throws -> Void) -> TableError? {
    do { try body() } catch { return error as? TableError }
    return nil
  }

  @Test(arguments: names) func aWiderKeyIsRejectedAndTheTableStaysReadable(name: String) throws {
    try put(Int32(1), Int32(7), in: name)
    let error = try #require(rejection { try put(Int64(2), in: name) })
    #expect(error.kind == .keyDecoding && error.table == name && error.key == KeyEncoder.encode(Int32(7)))
    #expect(error.description.contains("Int64") && error.description.contains("rename the table"))
    #expect(try keys(Int32.self, in: name) == [1, 7])
  }

  @Test func keysWithMoreOrFewerPartsAreRejected() throws {
    try put(Int64(1), in: "numbers")
    try put("anna", in: "names")
    try put(Pair("anna", Int32(1)), in: "pairs")
    let errors = [
      rejection { try put(Int32(2), in: "numbers") }, rejection { try put(Pair(Int64(1), Int8(1)), in: "numbers") },
      rejection { try put(Pair("anna", 1), in: "names") }, rejection { try put(Int64(1), in: "names") },
      rejection { try put(Pair("anna", Int64(1)), in: "pairs") },
      rejection { try put(Pair("anna", Int16(1)), in: "pairs") }, rejection { try put(Pair("anna", 1), in: "numbers") },
    ]
    #expect(errors.allSatisfy { $0?.kind == .keyDecoding })
  }

  @Test(arguments: names) func eachTypeOfAnUpdateIsTested(name: String) throws {
    try database.update { update in
      try update.put(Int32(1), "row", in: Table(name, values: .utf8))
      for _ in 0..<2 {
        let error = rejection { try update.put(Int64(2), "row", in: Table(name, values: .utf8)) }
        #expect(error?.kind == .keyDecoding)
      }
      try update.put(Int32(3), "row", in: Table(name, values: .utf8))
    }
    #expect(try keys(Int32.self, in: name) == [1, 3])
  }

  @Test func aRetiredCaseAndOneFittingEndRejectNothing() throws {
    try put(UInt8(0), UInt8(9), in: "retired")
    try put(State.open, in: "retired")
    // Earlier releases could mix the types.
    try database.update { update in
      for key in [KeyEncoder.encode(Int32(1)), KeyEncoder.encode(Int64.max)] {
        try update.put(key, [1], in: update.tree("mixed"))
      }
    }
    try put(Int32(2), in: "mixed")
    try put(Int64(1) << 40, in: "mixed")
  }

  @Test(arguments: names, ["typed", "raw", "range", "cursor", "all", "drop"])
  func aMigrationInPlaceWorks(name: String, deletion: String) throws {
    let (old, new) = (Table<Int32, String>(name, values: .utf8), Table<Int64, String>(name, values: .utf8))
    try put(Int32(1), Int32(2), Int32(3), in: name)
    try database.update { update in
      let (rows, tree) = try (update.rows(in: old), update.tree(name))
      if deletion == "all" { try update.deleteAll(in: tree) }
      if deletion == "drop" { try update.dropTree(name) }
      for row in rows {
        let key = KeyEncoder.encode(row.key)
        switch deletion {
        case "typed": try update.delete(row.key, in: old)
        case "raw": try update.delete(key, in: tree)
        case "range": try update.delete(from: key, to: key + [0], in: tree)
        case "cursor":
          var cursor = try update.cursor(in: tree)
          if try cursor.seek(key) { try cursor.delete() }
        default: break
        }
        try update.put(Int64(row.key), row.value, in: new)
      }
    }
    #expect(try keys(Int64.self, in: name) == [1, 2, 3])
    // The deletions excuse only their own update.
    #expect(rejection { try put(Int32(4), in: name) }?.kind == .keyDecoding)
  }

  @Test(arguments: names) func otherDeletionsExcuseNothing(name: String) throws {
    let wide = Table<Int64, String>(name, values: .utf8)
    try put(Int32(1), in: name)
    try put(1, in: name + "2")
    try database.update { update in
      try update.delete(1, in: Table<Int, String>(name + "2", values: .utf8))
      // An upsert with the wrong type misses its row.
      try update.delete(1, in: wide)
      #expect(rejection { try update.put(1, "row", in: wide) }?.kind == .keyDecoding)
    }
  }
}
