// Single rows, codecs and errors.

import Foundation
import NeedletailBackend
import NeedletailTables
import Testing

private struct Order: Codable, Equatable {
  var item: String
  var price = 1.5
  var notes: [String: [Int]] = [:]
}

private let orders = Table<Pair<String, Int64>, Order>("orders", values: .json)

struct TableTests {
  private let fixture: Fixture
  private var database: Database { fixture.database }

  init() throws { fixture = try Fixture() }

  @Test func oneUsersListOmitsTheRowsOfASimilarName() async throws {
    try await database.updateAsync(.durable) { update in
      for user in ["ann", "anna", "anna\0x", "anna\0", "annabel"] {
        try update.put(Pair(user, 7), Order(item: user), in: orders)
      }
    }
    let rows = try database.read { try $0.rows(in: orders, prefix: "anna") }
    #expect(rows.map(\.key) == [Pair("anna", 7)] && rows.map(\.value) == [Order(item: "anna")])
  }

  @Test func keysAndCountsDecodeNoValueAndTheEmptyCodecRejectsOne() throws {
    let (blobs, set) = (Table<Int, Data>("t", values: .data), Table<Int, Void>("t", values: .empty))
    let values = [Data(), Data([0, 255]), Data(repeating: 7, count: 100_000)]
    try database.update(.published) { for (key, value) in values.enumerated() { try $0.put(key, value, in: blobs) } }
    try database.read { (snapshot) throws in
      #expect(try snapshot.rows(in: blobs).map(\.value) == values)
      #expect(try snapshot.keys(in: set, from: 1, limit: 100) == [1, 2] && snapshot.count(in: set, from: 1) == 2)
      #expect(try snapshot.get(0, in: set) != nil)
    }
    let error = #expect(throws: TableError.self) { try database.read { try $0.get(1, in: set) } }
    #expect(error?.kind == .valueDecoding)
  }

  @Test func anUpdateSeesItsOwnChanges() throws {
    try database.update(.published) { update in
      try update.put(Pair("anna", 7), Order(item: "tea"), in: orders)
      try update.put(Pair("anna", 7), Order(item: "coffee"), in: orders)
      #expect(try update.get(Pair("anna", 7), in: orders)?.item == "coffee")
      #expect(try [7, 8].map { try update.contains(Pair("anna", $0), in: orders) } == [true, false])
      #expect(try [7, 7].map { try update.delete(Pair("anna", $0), in: orders) } == [true, false])
      #expect(try update.get(Pair("anna", 7), in: orders) == nil)
    }
  }

  @Test func aMissingTableReadsAsEmptyAndOnlyAPutCreatesIt() throws {
    func isEmpty(_ transaction: borrowing some TableReader & ~Copyable & ~Escapable) throws -> Bool {
      let (key, rows) = (Pair("anna", Int64(7)), try transaction.rows(in: orders, prefix: "anna"))
      let (value, isThere) = (try transaction.get(key, in: orders), try transaction.contains(key, in: orders))
      return try transaction.count(in: orders) == 0 && value == nil && !isThere && rows.isEmpty
    }
    #expect(try database.read { try isEmpty($0) })
    #expect(try database.update(.published) { try isEmpty($0) })
    #expect(try !database.update(.published) { try $0.delete(Pair("anna", 7), in: orders) })
    let error = try database.update(.published) { update in
      #expect(throws: TableError.self) { try update.put(Pair("anna", 7), Order(item: "", price: .nan), in: orders) }
    }
    #expect(error?.kind == .valueEncoding && error?.underlying is EncodingError)
    #expect(try database.read { try $0.treeNames() }.isEmpty)
  }

  @Test func theErrorOfAFailedPutDoesNotDeleteTheRowThatItWouldHaveReplaced() throws {
    try database.update(.published) { update in
      try update.put(Pair("anna", 7), Order(item: "tea", price: 1), in: orders)
      let error = try #require(throws: TableError.self) {
        try update.put(Pair("anna", 7), Order(item: "", price: .nan), in: orders)
      }
      let isDeleted = try update.deleteRow(of: error)
      #expect(!isDeleted)
    }
    #expect(try database.read { try $0.get(Pair("anna", 7), in: orders) }?.item == "tea")
  }

  @Test func aClosedDatabaseDoesNotReadAsEmpty() throws {
    var reader = try database.reader()
    database.close()
    let error = #expect(throws: DatabaseError.closed) { try reader.read { try $0.rows(in: orders) } }
    #expect(error?.localizedDescription == "the database is closed")
  }

  @Test func otherLanguagesSeePlainKeysAndValues() throws {
    try database.update(.published) { update in
      try update.put("a\0b", "é", in: Table<String, String>("text", values: .utf8))
      try update.put([0, 0xFF], [], in: Table<[UInt8], [UInt8]>("bytes", values: .bytes))
      try update.put("key", Order(item: "a/b"), in: Table<String, Order>("json", values: .json))
      #expect(try update.get("a\0b", in: update.tree("text")) == [0xC3, 0xA9])
      #expect(try update.get([0, 0xFF], in: update.tree("bytes")) == [])
      #expect(try update.get([0, 0xFF], in: Table<[UInt8], [UInt8]>("bytes", values: .bytes)) == [])
      #expect(try update.get("key", in: update.tree("json")) == Array(#"{"item":"a/b","notes":{},"price":1.5}"#.utf8))
    }
  }

  @Test(arguments: [0, Database.keyLengthMax + 1]) func anEmptyOrOverlongKeyIsRejectedByEveryCall(length: Int) throws {
    let (key, table) = ([UInt8](repeating: 1, count: length), Table<[UInt8], String>("names", values: .utf8))
    let errors = try database.update(.published) { update in
      [
        #expect(throws: TableError.self) { try update.put(key, "value", in: table) },
        #expect(throws: TableError.self) { try update.get(key, in: table) },
        #expect(throws: TableError.self) { try update.contains(key, in: table) },
        #expect(throws: TableError.self) { try update.delete(key, in: table) },
      ]
    }
    let message =
      "table \"names\": the key is empty or too long (invalid key length \(length): expected 1 to 16777216 bytes)"
    #expect(errors.allSatisfy { $0?.kind == .keyLength && $0?.localizedDescription == message })
    #expect(try database.read { try $0.treeNames() }.isEmpty)

    // As a bound, any key is valid.
    try database.update(.published) { try $0.put([2], "value", in: table) }
    #expect(try database.read { try $0.rows(in: table, from: key).count + $0.rows(in: table, to: key).count } == 1)
  }

  @Test func anUndecodableRowNamesItsTableAndKey() throws {
    let key = KeyEncoder.encode(Pair("anna", Int64(7)))
    try database.update(.published) { update in
      try update.put(key, "{", in: update.tree("orders"))
      try update.put("bo\"b\n", "{}", in: update.tree("orders"))
    }
    for read in [{ _ = try $0.get(Pair("anna", 7), in: orders) }, { _ = try $0.rows(in: orders) }]
      as [(borrowing ReadTransaction) throws -> Void]
    {
      let error = try #require(throws: TableError.self) { try database.read(read) }
      #expect(error.kind == .valueDecoding && error.table == "orders" && error.key == key)
      #expect(error.underlying is DecodingError)
      #expect("\(error)".hasPrefix(#"table "orders": cannot decode the value of the key "anna\x00\x00\x80\x00"#))
    }
    let error = try #require(throws: TableError.self) { try database.read { try $0.rows(in: orders, reversed: true) } }
    #expect(error.kind == .keyDecoding)
    #expect("\(error)".hasPrefix(#"table "orders": cannot decode the stored key "bo\x22b\x0a"; check"#))
    #expect(try database.update(.published) { try $0.delete(error.key, in: $0.tree(error.table)) })
  }

  @Test(arguments: seeds(1)) func damagedValuesGiveAnErrorOrAValue(seed: UInt64) throws {
    var random = SeededGenerator(seed)
    let intact = Array(#"{"item":"é\ud83d\udc26\n","price":-1.5e3,"notes":{"a":[1,-20],"b":[]}}"#.utf8)
    let pieces: [[UInt8]] =
      [[0], [0xFF], [0xFE, 0xFF], [0xC3]] + ["\\", "\"", "e999", "\\u", "[", "-"].map { Array($0.utf8) }
    let values =
      [[], Array(repeating: UInt8(ascii: "["), count: 100_000)]
      + (0..<500).map { _ in
        let start = random.below(intact.count)
        return Array(intact[..<start] + random.pick(pieces) + intact[start...].dropFirst(random.pick([0, 1, 100])))
      }
    let (json, text) = (Table<Int, Order>("t", values: .json), Table<Int, String>("t", values: .utf8))
    try database.update(.published) { update in
      for value in values {
        try update.put(KeyEncoder.encode(1), value, in: update.tree("t"))
        do { _ = try update.get(1, in: json) } catch { #expect((error as? TableError)?.kind == .valueDecoding) }
        #expect((try? update.get(1, in: text)) == String(validating: value, as: UTF8.self), "seed \(seed)")
      }
    }
  }
}
