// Generates the text of mdb_dump, and mutates it.

@testable import NeedletailDumps
@testable import NeedletailSubcommands

/// One database of a dump.
struct DumpSection: Equatable {
  struct Entry: Equatable {
    var key: [UInt8]
    var value: [UInt8]
  }

  /// Nil for the unnamed database.
  var name: [UInt8]?
  var kind = DatabaseKind.plain
  var entries: [Entry] = []
}

enum DumpText {
  /// The last one is too long for a root of its own.
  private static let names = ["a", "b", "a=b", "\u{e9}", "e\u{301}", "default", String(repeating: "n", count: 40)]
    .map { Array($0.utf8) }
  private static let lines = [
    "", " ", "VERSION=3", "VERSION=4", "HEADER=END", "DATA=END", "format=print", "format=bytevalue", "format=",
    "type=hash",
    "database=", "database=a\r", "database=\0", "dupsort=1", "dupsort=0", "integerkey=1", "integerdup=1", "=", " 6",
    " 61", " \\",
    " \\\\",
    " \\5", " \\41", String(repeating: "x", count: 5_000),
  ]
  /// What LMDB stores in its unnamed database for an empty named one.
  private static let databaseRecord = [UInt8](repeating: 0, count: 40) + [UInt8](repeating: 0xFF, count: 8)

  static func sections(_ input: inout Input) -> [DumpSection] {
    (0...input.byte() & 3).map { _ in
      let name = input.byte() & 3 == 0 ? nil : input.pick(names)
      let kind = input.byte() & 3 == 0 ? input.pick(DatabaseKind.allCases) : .plain
      let sizes: [Int] = input.pick([[4], [8], [4, 4, 8], [4, 4, 3]])
      var entries = (0..<input.byte() & 7).map { _ in entry(&input) }
      for i in entries.indices {
        if kind.hasIntegerKeys { entries[i].key = integer(sizes, &input) }
        if kind.hasIntegerValues { entries[i].value = integer(sizes, &input) }
      }
      return DumpSection(name: name, kind: kind, entries: entries)
    }
  }

  /// There are few different integers, so that keys repeat.
  private static func integer(_ sizes: [Int], _ input: inout Input) -> [UInt8] {
    var bytes = [UInt8](repeating: 0, count: input.pick(sizes))
    bytes[Int(input.byte() & 1)] = input.byte() & 3
    return bytes
  }

  private static func entry(_ input: inout Input) -> DumpSection.Entry {
    switch input.byte() & 15 {
    case 0, 1: .init(key: input.pick(names), value: databaseRecord)
    // The key may exceed LMDB's limit, and the value a page.
    case 2: .init(key: Array(repeating: input.byte(), count: 400 + Int(input.byte())), value: [])
    case 3: .init(key: [input.byte()], value: Array(repeating: input.byte(), count: 4 * Int(input.byte())))
    default: .init(key: input.take(1 + Int(input.byte() & 3)), value: input.take(Int(input.byte() & 7)))
    }
  }

  static func encode(_ sections: [DumpSection], _ input: inout Input) throws -> [UInt8] {
    var text: [UInt8] = []
    for section in sections {
      var writer = DumpWriter(encoding: input.bool() ? .print : .bytevalue, mapSize: 1 << 20) { text += $0 }
      writer.beginSection(
        name: section.name.map { String(decoding: $0, as: UTF8.self) }, kind: section.kind)
      for bytes in section.entries.flatMap({ [$0.key, $0.value] }) { try writer.add(bytes.span.bytes) }
      try writer.endSection()
    }
    return input.bool() ? text.flatMap { $0 == UInt8(ascii: "\n") ? Array("\r\n".utf8) : [$0] } : text
  }

  static func mutate(_ text: inout [UInt8], _ input: inout Input) {
    let at = Int(input.number(2)) % (text.count + 1)
    let start = text[..<at].lastIndex(of: UInt8(ascii: "\n")).map { $0 + 1 } ?? 0
    let line = start..<(text[at...].firstIndex(of: UInt8(ascii: "\n")).map { $0 + 1 } ?? text.count)
    switch input.byte() % 6 {
    case 0: text.replaceSubrange(at..<min(at + 1, text.count), with: [input.byte()])
    case 1: text.insert(contentsOf: input.take(Int(input.byte() & 15)), at: at)
    case 2: text.insert(contentsOf: (input.pick(lines) + "\n").utf8, at: start)
    case 3: text.insert(contentsOf: Array(text[line]), at: start)
    case 4: text.removeSubrange(line)
    default: text.removeSubrange(at...)
    }
  }
}
