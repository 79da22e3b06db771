// Calls whose key type differs from that of the stored keys.

import NeedletailBackend
import NeedletailTables
import Testing

private enum State: UInt8, TableKey { case open = 1, closed }

private enum Owner: TableKey, Equatable {
  case id(Int64)
  case name(String)

  func encode(to encoder: inout KeyEncoder) {
    switch self {
    case .id(let id): Pair(UInt8(0), id).encode(to: &encoder)
    case .name(let name): Pair(UInt8(1), name).encode(to: &encoder)
    }
  }

  init(from decoder: inout KeyDecoder) throws {
    self = try UInt8(from: &decoder) == 0 ? .id(Int64(from: &decoder)) : .name(String(from: &decoder))
  }
}

private struct Rollback: Error {}

/// The long name is that of a packed tree.
private let names = ["issues", String(repeating: "i", count: 40)]

struct KeyTypeTests {
  private let fixture: Fixture
  private var database: Database { fixture.database }

  init() throws { fixture = try Fixture() }

  private func put<Key: TableKey>(_ keys: Key..., in name: String) throws {
    try database.update(.published) { update in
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
    #expect(error.kind == .keyDecoding && error.table == name && error.key == KeyEncoder.encode(Int32(1)))
    #expect(error.description.contains("Int64") && error.description.contains("rename the table"))
    #expect(try keys(Int32.self, in: name) == [1, 7])
  }

  /// Whether each kind of call accepts the key's type. Nil if they disagree.
  private func accepts<Key: TableKey>(_ key: Key, in name: String) throws -> Bool? {
    let table = Table<Key, String>(name, values: .utf8)
    func attempt(_ body: (borrowing Update) throws -> Void) -> TableError? {
      rejection {
        try database.update(.published) {
          try body($0)
          throw Rollback()
        }
      }
    }
    let errors = [
      rejection { _ = try database.read { try $0.get(key, in: table) } },
      rejection { _ = try database.read { try $0.contains(key, in: table) } },
      rejection { _ = try database.read { try $0.count(in: table, from: key) } },
      rejection { _ = try database.read { try $0.keys(in: table, from: key, to: key) } },
      attempt { _ = try $0.get(key, in: table) }, attempt { _ = try $0.rows(in: table, from: key, to: key) },
      attempt { try $0.put(key, "row", in: table) }, attempt { try $0.delete(key, in: table) },
      attempt { try $0.delete(in: table, from: key, to: nil) },
    ]
    return errors.allSatisfy { $0 == nil } ? true : errors.allSatisfy { $0?.kind == .keyDecoding } ? false : nil
  }

  /// Writes as C, Python and earlier releases do, without a record.
  private func putRaw<Key: TableKey>(_ keys: Key..., in name: String) throws {
    try database.update(.published) { update in
      for key in keys { try update.put(KeyEncoder.encode(key), [1], in: update.tree(name)) }
    }
  }

  @Test(arguments: names) func otherPartsOfTheSameLengthAreRejectedByEveryCall(name: String) throws {
    try put(Int64(1), Int64(7), in: name)
    #expect(try accepts(Int64(1), in: name) == true && accepts(1, in: name) == true)
    let others: [any TableKey] = [UInt64(1), DoubleKey(1), "12345678", [UInt8(1)], Pair(Int32(0), Int32(1)), Int32(1)]
    for key in others { #expect(try accepts(key, in: name) == false, "\(key)") }
    let error = rejection { try put(UInt64(1), in: name) }
    #expect(error?.description.contains("it was written as (Int64)") == true)
  }

  @Test func regroupedPartsAndRawTypesMatch() throws {
    try put(Pair("anna", Pair(State.open, Int16(3))), in: "t")
    #expect(try accepts(Pair(Pair([UInt8(1)], UInt8(1)), Int16(3)), in: "t") == true)
    #expect(try accepts(Pair("anna", Pair(Int8(1), Int16(3))), in: "t") == false && accepts("anna", in: "t") == false)
  }

  @Test func keysWhosePartsVaryAreAcceptedWhicheverComeFirstAndLast() throws {
    let owners = Table<Owner, String>("owners", values: .utf8)
    try put(Owner.name("anna"), in: owners.name)
    try put(Owner.id(1), in: owners.name)
    #expect(try accepts(Owner.id(2), in: owners.name) == true)
    try database.update(.published) { _ = try $0.delete(.name("anna"), in: owners) }
    #expect(try accepts(Owner.name("bo"), in: owners.name) == true)
    try put(OptionalKey<Int32>(nil), OptionalKey<Int32>(1), in: "optional")
    #expect(try accepts(OptionalKey<UInt32>(nil), in: "optional") == false)
  }

  @Test func theEnginesOwnEditsNeverLockOutAKeyTypeWhosePartsVary() throws {
    typealias Key = Pair<OptionalKey<Int64>, String>
    let (short, long) = (Key(OptionalKey(nil), "a name of many bytes"), Key(OptionalKey(5), "y"))
    for (name, typed, raw) in [("a", short, long), ("b", long, short)] {
      try put(typed, in: name)
      try putRaw(raw, in: name)
      #expect(try accepts(typed, in: name) == true && accepts("text", in: name) == false)
      try database.update(.published) { _ = try $0.delete(KeyEncoder.encode(typed), in: $0.tree(name)) }
      #expect(try accepts(typed, in: name) == true)
    }
  }

  @Test func theRecordFollowsAQueue() throws {
    let queue = Table<Int64, String>("queue", values: .utf8)
    try put(Int64(0), Int64(1), in: queue.name)
    for number in Int64(2)...5 {
      try put(number, in: queue.name)
      try database.update(.published) { _ = try $0.delete(number - 2, in: queue) }
      #expect(try accepts(UInt64(1), in: queue.name) == false)
    }
  }

  @Test(arguments: names, names) func aRenameMovesTheRecord(name: String, newName: String) throws {
    let newName = newName + "2"
    try database.update(.published) { update in
      try update.put(Int64(1), "row", in: Table(name, values: .utf8))
      try update.renameTree(name, to: newName)
      try update.put(UInt64(1), "row", in: Table(name, values: .utf8))
    }
    #expect(try accepts(Int64(1), in: newName) == true && accepts(UInt64(1), in: newName) == false)
    #expect(try accepts(Int64(1), in: name) == false && accepts(UInt64(1), in: name) == true)
    #expect(try Set(database.read { try $0.treeNames() }) == [name, newName])
  }

  @Test(arguments: names, ["row", "range", "all", "drop"]) func emptyingClearsTheRecord(name: String, how: String)
    throws
  {
    let table = Table<Int64, String>(name, values: .utf8)
    try put(Int64(1), in: name)
    try database.update(.published) { update in
      switch how {
      case "row": try update.delete(1, in: table)
      case "range": try update.delete(in: table, from: nil, to: nil)
      case "all": try update.deleteAll(in: update.tree(name))
      default: try update.dropTree(name)
      }
    }
    try putRaw(UInt64(1), in: name)
    #expect(try accepts(UInt64(1), in: name) == true)
  }

  @Test(arguments: names) func aTableWithoutARecordIsTestedByItsKeysUntilItsFirstPut(name: String) throws {
    try putRaw(Int32(1), Int32(7), in: name)
    #expect(try accepts(Int32(1), in: name) == true && accepts(Int64(1), in: name) == false)
    #expect(try accepts(UInt32(1), in: name) == true)
    try put(Int32(2), in: name)
    #expect(try accepts(UInt32(1), in: name) == false)
  }

  @Test func aRecordOfKeysThatAreGoneIsIgnored() throws {
    try put(Int32(1), in: "t")
    try database.update(.published) { _ = try $0.delete(KeyEncoder.encode(Int32(1)), in: $0.tree("t")) }
    try putRaw(UInt32(1), in: "t")
    #expect(try accepts(UInt32(1), in: "t") == true && accepts(Int64(1), in: "t") == false)
  }

  @Test(arguments: names) func aReaderNoticesAMigrationInPlace(name: String) throws {
    let (old, new) = (Table<Int64, String>(name, values: .utf8), Table<UInt64, String>(name, values: .utf8))
    var reader = try database.reader()
    try put(Int64(1), in: name)
    #expect(try reader.read { try $0.get(1, in: old) } == "row")
    try database.update(.published) { update in
      try update.delete(1, in: old)
      try update.put(1, "new", in: new)
    }
    #expect(rejection { _ = try reader.read { try $0.get(1, in: old) } }?.kind == .keyDecoding)
    #expect(try reader.read { try $0.get(1, in: new) } == "new")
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
    try database.update(.published) { update in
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
    try database.update(.published) { update in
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
    try database.update(.published) { update in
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

  @Test(arguments: names) func aMigrationInPlaceMayTakeSeveralUpdates(name: String) throws {
    let (old, new) = (Table<Int64, String>(name, values: .utf8), Table<UInt64, String>(name, values: .utf8))
    for key in Int64(1)...6 { try put(key, in: name) }
    for batch in [[Int64(1), 2], [3, 4], [5, 6]] {
      try database.update(.published) { update in
        for key in batch {
          try update.delete(key, in: old)
          try update.put(UInt64(key), "new", in: new)
        }
      }
    }
    #expect(try keys(UInt64.self, in: name) == [1, 2, 3, 4, 5, 6])
    try put(UInt64(7), in: name)
    #expect(try accepts(Int64(1), in: name) == false)
  }

  @Test(arguments: names) func aWrongPutThatTheCheckMissesDoesNotLockOutTheRightType(name: String) throws {
    try putRaw(Int64(1), Int64(2), in: name)
    try put("wrong", in: name)
    #expect(try accepts(Int64(1), in: name) == true)
  }

  @Test(arguments: names) func otherDeletionsExcuseNothing(name: String) throws {
    let wide = Table<Int64, String>(name, values: .utf8)
    try put(Int32(1), in: name)
    try put(1, in: name + "2")
    try database.update(.published) { update in
      try update.delete(1, in: Table<Int, String>(name + "2", values: .utf8))
      // An upsert with the wrong type misses its row.
      #expect(rejection { try update.delete(1, in: wide) }?.kind == .keyDecoding)
      #expect(rejection { try update.put(1, "row", in: wide) }?.kind == .keyDecoding)
    }
  }
}
