// Parses a dump as a stream. Memory holds one chunk of input, a key and a line.

import NeedletailSystem

package struct DumpReader: ~Copyable {
  package struct Section: Equatable {
    /// Nil for the unnamed database.
    package var name: String?
    /// LMDB compares the keys from their last byte. That includes `integerkey`, whose keys are little-endian.
    package var hasReversedKeys = false
    /// A key may have several values, which are sorted.
    package var hasDuplicates = false
    var hasIntegerKeys = false
    var hasIntegerValues = false
    var encoding = DumpEncoding.bytevalue

    package var kind: DatabaseKind {
      DatabaseKind(integerKey: hasIntegerKeys, dupSort: hasDuplicates, integerDup: hasIntegerValues)
    }
  }

  package struct Limits {
    var headerLine = 4096
    /// The engine's limits.
    var key = DumpFormat.keyMax
    var value = Int(Int32.max)
  }

  /// The empty lines of a section. One that follows a key may be an empty value, from which an editor has trimmed the
  /// space. That can be decided only if the same number of empty lines, usually none, follows every other line.
  private struct Gaps {
    /// That number, as the header shows it.
    var usual = 0
    var followsEntry = false
    var isUneven = false
    var firstAfterKey: Int?
  }

  /// Whether a section that `hasReversedKeys` is read. If not, it is rejected.
  package var acceptsReversedKeys = false
  /// The same for a section whose `kind` is not plain.
  package var acceptsAllKinds = false
  /// The current entry, valid until the next one is read.
  package var key: UnsafeRawBufferPointer { keyBytes.bytes }
  package private(set) var value = UnsafeRawBufferPointer(start: nil, count: 0)
  /// The line of the current key.
  package private(set) var keyLine = 0
  /// The first line with an escape that mdb_dump 0.9.24 writes for other bytes: it does not escape backslashes.
  package private(set) var ambiguousLine: Int?
  /// The first line that shows an editor to have trimmed a dump in print format, where trailing spaces can be data.
  package private(set) var trimmedLine: Int?

  private let limits: Limits
  private let lines: LineReader
  private var keyBytes = OutBuffer()
  private var encoding = DumpEncoding.bytevalue
  private var gaps = Gaps()

  package init(_ lines: LineReader, limits: Limits = Limits()) { (self.lines, self.limits) = (lines, limits) }

  deinit {
    var key = keyBytes
    key.free()
  }

  /// Reads the next header. Returns nil at the end of the input.
  package mutating func nextSection() throws(DumpError) -> Section? {
    var text: [UInt8]
    repeat {
      guard let line = try lines.next(max: limits.headerLine) else { return nil }
      text = Array(line)
    } while text.allSatisfy(" \t".utf8.contains)
    guard text.starts(with: "VERSION=".utf8) else { throw failure("expected VERSION=3: this is not mdb_dump's format") }
    var (section, usualGap) = (Section(), Int.max)
    while !text.elementsEqual("HEADER=END".utf8) {
      try apply(text, to: &section)
      let (gap, line) = try nextLine(max: limits.headerLine)
      (usualGap, text) = (min(usualGap, gap), Array(line))
    }
    (encoding, gaps) = (section.encoding, Gaps(usual: usualGap))
    return section
  }

  /// Reads the section's next entry into `key` and `value`. Returns false at the end of the section.
  package mutating func nextEntry() throws(DumpError) -> Bool {
    let (gap, line) = try nextLine(max: max(limits.headerLine, 3 * limits.key + 1))
    if !exchange(&gaps.followsEntry, with: true) {
      gaps.usual = min(gaps.usual, gap)
    } else if gap != gaps.usual {
      gaps.isUneven = true
    }
    if gaps.isUneven, let doubtful = gaps.firstAfterKey {
      throw DumpError(
        line: doubtful, "this empty line may be an empty value: remove it, or put a space on it if it is one")
    }
    guard line[0] == UInt8(ascii: " ") else {
      if UnsafeRawBufferPointer(line).equals("DATA=END") { return false }
      throw failure("expected DATA=END, or a key after one space")
    }
    let key = try decode(line, "key", limit: limits.key)
    guard !key.isEmpty else { throw failure("the key is empty") }
    keyBytes.removeAll()
    keyBytes.append(key)
    keyLine = lines.line
    value = try valueLine()
    return true
  }

  // MARK: Headers

  private func apply(_ text: [UInt8], to section: inout Section) throws(DumpError) {
    guard let equals = text.firstIndex(of: UInt8(ascii: "=")) else {
      throw failure("expected keyword=value or HEADER=END")
    }
    guard let setting = String(validating: text[(equals + 1)...], as: UTF8.self) else {
      throw failure("the header is not valid UTF-8, which the name of a tree must be")
    }
    let keyword = String(decoding: text[..<equals], as: UTF8.self)
    switch keyword {
    case "VERSION":
      guard setting == "3" else {
        throw failure("expected VERSION=3, not \(String(building: { $0.appendQuoted(Array(text.prefix(16))) }))")
      }
    case "type": guard setting == "btree" else { throw failure("unsupported type: expected type=btree") }
    case "format":
      guard let encoding = DumpEncoding(rawValue: setting) else {
        throw failure("unsupported format: expected format=bytevalue or format=print")
      }
      section.encoding = encoding
    case "database":
      guard !setting.isEmpty else { throw failure("the name of the database is empty") }
      guard !setting.utf8.contains(0) else { throw failure("the name of the database contains a zero byte") }
      section.name = setting
    case _ where acceptsReversedKeys && ["integerkey", "reversekey"].contains(keyword):
      if setting != "0" { section.hasReversedKeys = true }
    case _ where acceptsAllKinds && ["duplicates", "dupsort", "dupfixed"].contains(keyword):
      if setting != "0" { section.hasDuplicates = true }
    case "integerkey" where acceptsAllKinds: if setting != "0" { section.hasIntegerKeys = true }
    case "integerdup" where acceptsAllKinds: if setting != "0" { section.hasIntegerValues = true }
    default:
      // Other keywords, such as mapsize, do not affect the data.
      guard setting != "0", let (flag, advice) = Self.unsupportedFlag(keyword) else { return }
      let database = section.name.map { "database '\($0)'" } ?? "the unnamed database"
      throw failure("\(database) uses \(flag), which is not supported: \(advice), or dump the others with mdb_dump -s")
    }
  }

  private static func unsupportedFlag(_ keyword: String) -> (flag: String, advice: String)? {
    switch keyword {
    case "duplicates", "dupsort", "dupfixed":
      ("dupsort", "copy it to a database with unique keys by appending each value to its key")
    case "integerdup": (keyword, "copy it to a database with big-endian values")
    case "reversedup": (keyword, "copy it to a database with the bytes of each value reversed")
    case "integerkey": (keyword, "copy it to a database with big-endian keys")
    case "reversekey": (keyword, "copy it to a database with the bytes of each key reversed")
    default: nil
    }
  }

  // MARK: Lines

  /// The next line that is not empty, and the number of empty ones before it. Stops with the empty line `gapMax`.
  private func nextLine(max: Int, gapMax: Int = .max) throws(DumpError) -> (
    gap: Int, line: UnsafeMutableRawBufferPointer
  ) {
    var gap = 0
    while let line = try lines.next(max: max) {
      if line.isEmpty { gap += 1 }
      if !line.isEmpty || gap == gapMax { return (gap, line) }
    }
    throw truncated
  }

  private mutating func valueLine() throws(DumpError) -> UnsafeRawBufferPointer {
    let (gap, line) = try nextLine(max: 3 * limits.value + 1, gapMax: gaps.usual + 1)
    if gap > 0, gaps.firstAfterKey == nil { gaps.firstAfterKey = keyLine + gap }
    if gap < gaps.usual { gaps.isUneven = true }
    if line.isEmpty {
      if encoding == .print, trimmedLine == nil { trimmedLine = lines.line }
      return UnsafeRawBufferPointer(line)
    }
    if line[0] == UInt8(ascii: " ") { return try decode(line, "value", limit: limits.value) }
    let cause = gaps.firstAfterKey.map { "; the empty line \($0) follows a key, and may have been read as its value" }
    throw failure("expected a value after one space" + (cause ?? ""))
  }

  /// Decodes in place what follows the leading space.
  private mutating func decode(_ line: UnsafeMutableRawBufferPointer, _ what: StaticString, limit: Int)
    throws(DumpError)
    -> UnsafeRawBufferPointer
  {
    // A caller without a transaction must not store a part of a value.
    guard !lines.isCut else { throw truncated }
    let text = UnsafeMutableRawBufferPointer(rebasing: line[1...])
    guard let bytes = encoding == .print ? try unescape(text) : Hex.decode(inPlace: text) else {
      throw failure("expected pairs of hexadecimal digits")
    }
    guard bytes.count <= limit else { throw failure("the \(what) is longer than \(limit) bytes") }
    return bytes
  }

  private mutating func unescape(_ text: UnsafeMutableRawBufferPointer) throws(DumpError) -> UnsafeRawBufferPointer {
    let backslash = UInt8(ascii: "\\")
    var count = UnsafeRawBufferPointer(text).find("\\") ?? text.count
    var rest = text[count...]
    while var byte = rest.popFirst() {
      if byte == backslash {
        let first = rest.popFirst()
        if first != backslash {
          guard let high = first.flatMap(Hex.value), let low = rest.popFirst().flatMap(Hex.value) else {
            throw failure("invalid escape: some versions of mdb_dump -p do not escape backslashes, so dump without -p")
          }
          byte = high << 4 | low
        }
        // `db export --print` writes a backslash as \5c.
        if 0x20...0x7E ~= byte, byte != backslash || first == backslash { ambiguousLine = ambiguousLine ?? lines.line }
      }
      (text[count], count) = (byte, count + 1)
    }
    return UnsafeRawBufferPointer(rebasing: text[..<count])
  }

  private var truncated: DumpError { failure("the input ends before DATA=END: the dump is incomplete") }

  private func failure(_ reason: String) -> DumpError { DumpError(line: lines.line, reason) }
}
