// Imports and exports of databases with integerkey and integerdup: docs/internals/format-keys.md.
import NeedletailBackend
import NeedletailDumps
import TestSupport
import Testing

@testable import NeedletailSubcommands

/// The first key is on line 4, plus one for each flag. `items` has keys and values in hexadecimal.
private func section(_ flags: String, _ items: String = "", name: String = "database=a") -> String {
  let header = flags.split(separator: " ").map { "\($0)=1\n" }.joined()
  let data = items.split(separator: " ").map { " \($0)\n" }.joined()
  return "VERSION=3\n\(name)\n\(header)HEADER=END\n\(data)DATA=END\n"
}

private func hex(_ bytes: [UInt8]) -> String { bytes.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined() }

final class IntegerDumpTests {
  private let directory: TemporaryDirectory
  private let database: Database

  init() throws {
    directory = try TemporaryDirectory()
    database = try Database.open(directory.file("db"))
  }

  deinit { database.close() }

  private func load(_ dump: String) throws {
    var rest = Array(dump.utf8)
    let reader = RecordReader {
      defer { rest = [] }
      return rest
    }
    var job = DumpImport(reader) { _ in }
    try job.run(into: database)
  }

  private func export(only: String? = nil) throws -> String {
    var text: [UInt8] = []
    var reader = try database.reader()
    let snapshot = reader.begin()
    var writer = DumpWriter(encoding: .bytevalue, mapSize: 1) { text += $0 }
    try DumpExport(snapshot, only: only) { _ in }.write(snapshot, to: &writer) { _ in }
    return String(decoding: text, as: UTF8.self)
  }

  private func keys(of tree: String) throws -> [String] {
    var reader = try database.reader()
    let snapshot = reader.begin()
    var entries = try snapshot.tree(tree).entries()
    var keys: [String] = []
    while let entry = try entries.next() { keys.append(hex(entry.key.withUnsafeBytes { Array($0) })) }
    return keys
  }

  private func failure(_ body: () throws -> Void) -> String {
    do { try body() } catch { return "\(error)" }
    return "no error"
  }

  // A zero byte in an argument would cut a line of the test runner's output.
  private static let stored: [(flags: String, suffix: String, items: String, keys: [String])] = [
    ("integerkey", "k", "02000000 61 01010000 62", ["00000002", "00000101"]),
    ("integerkey", "k", "0200000000000000 61 0100000000000080 62", ["0000000000000002", "8000000000000001"]),
    ("integerkey dupsort", "kd", "02010000 6162", ["00ff00ff010200006162"]),
    // Each key has its own size of values.
    (
      "dupsort integerdup dupfixed", "i", "61 02000000 61 01010000 62 0700000000000000",
      ["61000000000002", "61000000000101", "6200000000000000000007"]
    ),
    ("integerkey dupsort integerdup dupfixed", "ki", "02010000 07000000", ["00ff00ff0102000000000007"]),
  ]

  @Test(arguments: stored)
  func integersAreStoredBigEndianAndExportedUnchanged(flags: String, suffix: String, items: String, keys: [String])
    throws
  {
    try load(section(flags, items))
    #expect(try self.keys(of: "a\0" + suffix) == keys)
    let expected = section(flags, items, name: "format=bytevalue\ndatabase=a\ntype=btree\nmapsize=1")
    #expect(try export() == expected)
    #expect(try export(only: "a") == expected)
  }

  @Test func integerdupHasNoEffectWithoutDuplicates() throws {
    try load(section("integerdup", "61 0102"))
    #expect(try keys(of: "a") == ["61"])
  }

  private static let missized: [(flags: String, items: String, message: String)] = [
    ("integerkey", "0100 61", "line 5: database 'a' has an integer key of 2 bytes, but integers have 4 or 8"),
    ("integerkey", "01000000 61 0200000000000000 61", "line 7: database 'a' has an integer key of 8 bytes, but its"),
    ("dupsort integerdup", "61 010000", "line 7: database 'a' has an integer value of 3 bytes"),
    ("dupsort integerdup", "61 01000000 61 0100000000000000", "line 9: database 'a' has an integer value of 8 bytes"),
    ("dupsort integerdup", "61 01000000 62 01000000 61 0100000000000000", "line 11: database 'a' has an integer value"),
    ("integerkey dupsort integerdup", "01000000 01000000 ffffffffffffffff 01000000", "line 9: database 'a' has an"),
  ]

  @Test(arguments: missized) func anIntegerOfAWrongSizeFailsTheImport(flags: String, items: String, message: String) {
    #expect(failure { try load(section(flags, items)) }.hasPrefix(message))
  }

  @Test(arguments: ["0000000000000000", "ffffffffffffffff"])
  func integersMustHaveTheSizeOfThoseInTheTree(wide: String) throws {
    let (keys, values) = ("integerkey", "dupsort integerdup")
    try load(section(keys, "05050505 61") + section(values, "61 05050505", name: "database=b"))
    #expect(failure { try load(section(keys, "\(wide) 61")) }.contains("its other keys have 4"))
    #expect(failure { try load(section(values, "61 \(wide)", name: "database=b")) }.contains("that key have 4"))
    try load(section(values, "60 \(wide) 6100 \(wide)", name: "database=b"))
  }

  @Test(arguments: DatabaseKind.allCases) func aNameHasOnlyOneTree(kind: DatabaseKind) throws {
    let dump = section(kind.flags.joined(separator: " "))
    try load(dump + dump)
    for other in DatabaseKind.allCases where other != kind {
      #expect(failure { try load(section(other.flags.joined(separator: " "))) }.contains("the tree 'a' exists with"))
      try database.update(.published) { _ = try $0.tree(other.tree(for: "a")) }
      #expect(failure { _ = try export() }.hasPrefix("'a' is both"))
      #expect(failure { _ = try export(only: "a") }.hasPrefix("'a' is both"))
      try database.update(.published) { _ = try $0.dropTree(other.tree(for: "a")) }
    }
  }

  @Test(arguments: ["type=btree", "database=default"], ["integerkey", "dupsort integerdup"])
  func theMainTreeHasNoIntegers(name: String, flags: String) {
    #expect(failure { try load(section(flags, name: name)) }.contains("the tree 'default' cannot have"))
  }

  @Test(arguments: ["k", "i"], ["12345", "12345678"])
  func anIntegerOfAWrongSizeFailsTheExport(suffix: String, integer: String) throws {
    try database.update(.published) { update in
      let name = try update.tree("a\0" + suffix)
      for integer in ["1234", integer] { try update.put((suffix == "i" ? "k\0\0" : "") + integer, "", in: name) }
    }
    #expect(failure { _ = try export() }.hasPrefix("tree 'a' has an integer"))
  }

  @Test func aTitleNamesTheFlags() {
    let titles = ["a", "a\0", "a\0k", "a\0ki", "a\0x"].map { DatabaseKind.title(of: $0) }
    #expect(titles == ["a", "a (dupsort)", "a (integerkey)", "a (integerkey, dupsort, integerdup)", #"a\0x"#])
  }
}
