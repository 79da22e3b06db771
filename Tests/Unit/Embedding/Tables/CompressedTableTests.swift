// Tables whose trees compress their values.

import NeedletailBackend
import NeedletailTables
import TestSupport
import Testing

/// The long name is that of a packed tree.
private let names = ["notes", String(repeating: "n", count: 40)]

/// Some values are empty, and some begin with the byte that marks a compressed one.
private func note(_ key: Int, length: Int = 300) -> [UInt8] {
  var random = SeededGenerator(UInt64(key))
  return key % 10 == 9 ? [] : (key % 10 == 8 ? [0xC1] : []) + random.text(length)
}

struct CompressedTableTests {
  private let fixture: Fixture
  private var database: Database { fixture.database }

  init() throws { fixture = try Fixture() }

  private func table(_ name: String, compressed: Bool = true) -> Table<Int, [UInt8]> {
    Table(name, values: .bytes, compressed: compressed)
  }

  private func statistics(_ name: String) throws -> TreeStatistics {
    try #require(try database.treeStatistics().first { $0.name == name })
  }

  /// Gives the table a dictionary at once, and the keys 0 to 49.
  private func fill(_ name: String) throws {
    let sample = try note(0, length: 16 << 10).withUnsafeBytes { text in try TrainingSample(count: 1) { _ in text } }
    try database.update(.published) { update in
      _ = try update.anyTree(name, createsCompressed: true)
      try update.train(emptyTree: name, on: sample)
      for key in 0..<50 { try update.put(key, note(key), in: table(name)) }
    }
    let sizes = try statistics(name)
    try #require(sizes.valueBytes < sizes.uncompressedValueBytes / 2)
  }

  private func check(
    _ transaction: borrowing some TableReader & ~Copyable & ~Escapable, has keys: [Int], in table: Table<Int, [UInt8]>
  ) throws {
    let (rows, last) = (try transaction.rows(in: table), try transaction.rows(in: table, reversed: true, limit: 3))
    #expect(rows.map(\.key) == keys && rows.allSatisfy { $0.value.equals(note($0.key)) })
    #expect(last.map(\.value) == keys.reversed().prefix(3).map { note($0) })
    let (listed, count) = (try transaction.keys(in: table), try transaction.count(in: table))
    let later = try transaction.count(in: table, from: 20)
    #expect(listed == keys && count == keys.count && later == keys.count { $0 >= 20 })
    for key in 0...50 {
      let (value, isThere) = (try transaction.get(key, in: table), try transaction.contains(key, in: table))
      #expect(value == (keys.contains(key) ? note(key) : nil) && isThere == keys.contains(key))
    }
  }

  @Test(arguments: names) func aRowThatTheCodecRejectsCanBeDeleted(name: String) throws {
    try fill(name)
    let sets = Table<Int, Void>(name, values: .empty)
    let error = try #require(throws: TableError.self) { try database.read { try $0.get(7, in: sets) } }
    #expect(
      try database.update(.published) { [try $0.deleteRow(of: error), try $0.deleteRow(of: error)] } == [true, false])
    try database.read { try check($0, has: (0..<50).filter { $0 != 7 }, in: table(name)) }
  }

  @Test func aPageThatIsSharedWithThePackedDictionariesIsCounted() throws {
    try database.update(.published) { update in
      for number in 0..<48 { _ = try update.tree("plain \(number)") }
      try update.put(1, note(1), in: table("notes"))
    }
    let counted = try database.treeStatistics().filter { $0.leafPages > 0 }
    #expect(counted.map(\.name) == ["needletail.key-types"] && counted.first?.leafPages == 1)
  }

  @Test(arguments: names) func theValueThatCausesATrainingIsCompressedToo(name: String) throws {
    let value = note(0, length: 1 << 20)
    try database.update(.published) { try $0.put(1, value, in: table(name)) }
    #expect(try statistics(name).valueBytes < value.count / 2)
    #expect(try database.read { try $0.get(1, in: table(name)) }?.equals(value) == true)
  }

  @Test(arguments: names, [true, false])
  func readsAndEditsWorkWhetherOrNotTheTableAsksForCompression(name: String, asks: Bool) throws {
    try fill(name)
    let notes = table(name, compressed: asks)
    try database.read { try check($0, has: Array(0..<50), in: notes) }
    let left = Array(1..<10) + Array(30...50)
    try database.update(.published) { update in
      try update.put(50, note(50), in: notes)
      let (isGone, count) = (try update.delete(0, in: notes), try update.delete(in: notes, from: 10, to: 30))
      #expect(isGone && count == 20)
      try check(update, has: left, in: notes)
    }
    try database.read { try check($0, has: left, in: notes) }
    #expect(try statistics(name).isCompressed && database.read { try $0.treeNames() } == [name])
  }

  @Test(arguments: names) func onlyThePutThatCreatesATableChoosesItsForm(name: String) throws {
    try database.update(.published) { update in
      try check(update, has: [], in: table(name))
      try update.delete(0, in: table(name))
    }
    #expect(try database.treeStatistics().isEmpty)
    for isCompressed in [false, true] {
      try database.update(.published) { update in
        try update.dropTree(name)
        try update.put(7, note(7), in: table(name, compressed: isCompressed))
        try update.put(8, note(8), in: table(name, compressed: !isCompressed))
      }
      #expect(try statistics(name).isCompressed == isCompressed)
      for asks in [false, true] { try database.read { try check($0, has: [7, 8], in: table(name, compressed: asks)) } }
    }
  }

  @Test(arguments: names) func deletingAllRowsFreesTheDictionaryAndKeepsTheForm(name: String) throws {
    try fill(name)
    try database.update(.published) { update in
      try update.delete(in: table(name), from: nil, to: nil)
      try update.put(1, note(1), in: table(name, compressed: false))
    }
    #expect(try statistics(name).isCompressed && statistics(name).dictionaryBytes == 0)
    try database.read { try check($0, has: [1], in: table(name)) }
  }

  @Test(arguments: names, [false, true]) func aScanContinuesAfterItsOwnPutHasTrained(name: String, reversed: Bool)
    throws
  {
    try fill(name)
    let (notes, before) = (table(name), try statistics(name).dictionaryBytes)
    var visited: [Int] = []
    try database.update(.published) { update in
      try update.forEach(in: notes, reversed: reversed) { key, value in
        #expect(value.equals(note(key)))
        visited.append(key)
        try update.put(key, note(key, length: 40_000), in: notes)
      }
    }
    #expect(visited == (reversed ? Array((0..<50).reversed()) : Array(0..<50)))
    #expect(try statistics(name).dictionaryBytes > before)
    let rows = try database.read { try $0.rows(in: notes) }
    #expect(rows.count == 50 && rows.allSatisfy { $0.value.equals(note($0.key, length: 40_000)) })
  }

  /// The trees of a transaction decode into one buffer.
  @Test func aScanMayReadAnotherCompressedTableAndFillAThird() throws {
    for name in names { try fill(name) }
    try database.update(.published) { update in
      try update.forEach(in: table(names[0])) { key, value in
        let other = try update.get(49 - key, in: table(names[1]))
        #expect(other == note(49 - key))
        try update.put(key, value, in: table("copy"))
      }
    }
    try database.read { snapshot in
      try check(snapshot, has: Array(0..<50), in: table("copy"))
      try snapshot.forEach(in: table(names[0])) { key, value in
        let rows = try snapshot.rows(in: table(names[1]), from: 49 - key, limit: 1)
        #expect(value == note(key) && rows.map(\.value) == [note(49 - key)])
      }
    }
  }

  @Test(arguments: names) func anotherKeyTypeIsRejected(name: String) throws {
    try fill(name)
    try database.read { try check($0, has: Array(0..<50), in: table(name)) }
    let wrong = Table<Int32, [UInt8]>(name, values: .bytes, compressed: true)
    let errors = [
      #expect(throws: TableError.self) { try database.read { try $0.get(0, in: wrong) } },
      #expect(throws: TableError.self) { try database.read { try $0.count(in: wrong) } },
      #expect(throws: TableError.self) { try database.update { try $0.get(0, in: wrong) } },
      #expect(throws: TableError.self) { try database.update { try $0.put(0, [], in: wrong) } },
      #expect(throws: TableError.self) { try database.update { try $0.delete(in: wrong, from: 0, to: 1) } },
    ]
    #expect(errors.allSatisfy { $0?.kind == .keyDecoding && $0?.table == name })
  }

  @Test(arguments: names) func migrationsRenameATableAndChangeItsForm(name: String) throws {
    try fill(name)
    let other = names[0] == name ? names[1] : names[0]
    func convert(compressed: Bool) -> Migration {
      let (old, new) = (table("old"), table(other, compressed: compressed))
      return Migration("compressed: \(compressed)") { update in
        try update.renameTree(other, to: old.name)
        try update.forEach(in: old) { try update.put($0, $1, in: new) }
        try update.dropTree(old.name)
      }
    }
    let all = [
      Migration("rename") { try $0.renameTree(name, to: other) }, convert(compressed: false), convert(compressed: true),
    ]
    for count in 1...3 {
      try database.migrate(Array(all[..<count]))
      #expect(try statistics(other).isCompressed == (count != 2))
      try database.read { snapshot in
        try check(snapshot, has: Array(0..<50), in: table(other))
        try check(snapshot, has: [], in: table(name))
      }
      #expect(throws: TableError.self) {
        try database.read { try $0.count(in: Table<Int32, [UInt8]>(other, values: .bytes)) }
      }
    }
  }
}
