// Parses a dump as a stream. Memory holds one chunk of input and one decoded entry.

package struct DumpReader {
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
  /// The current entry.
  package private(set) var key: [UInt8] = []
  package private(set) var value: [UInt8] = []
  /// The number of the line that was read last.
  package private(set) var line = 0
  /// The line of the current key.
  package private(set) var keyLine = 0
  /// The first line with an escape that mdb_dump 0.9.24 writes for other bytes: it does not escape backslashes.
  package private(set) var ambiguousLine: Int?
  /// The first line that shows an editor to have trimmed a dump in print format, where trailing spaces can be data.
  package private(set) var trimmedLine: Int?

  private let limits: Limits
  private let read: ChunkSource
  private var chunk: [UInt8] = []
  private var position = 0
  private var encoding = DumpEncoding.bytevalue
  private var gaps = Gaps()

  package init(limits: Limits = Limits(), read: @escaping ChunkSource) {
    self.limits = limits
    self.read = read
  }

  /// Reads the next header. Returns nil at the end of the input.
  package mutating func nextSection() throws(DumpError) -> Section? {
    var text: [UInt8]
    repeat {
      guard try peek() != nil else { return nil }
      text = try textLine()
      // Concatenated dumps may each have a byte order mark.
      if text.starts(with: "\u{FEFF}".utf8) { text.removeFirst(3) }
    } while text.allSatisfy(" \t".utf8.contains)
    guard text.starts(with: "VERSION=".utf8) else { throw failure("expected VERSION=3: this is not mdb_dump's format") }
    var (section, usualGap) = (Section(), Int.max)
    while !text.elementsEqual("HEADER=END".utf8) {
      try apply(text, to: &section)
      usualGap = min(usualGap, try skipEmptyLines())
      guard try peek() != nil else { throw failure("the input ends before HEADER=END") }
      text = try textLine()
    }
    encoding = section.encoding
    gaps = Gaps(usual: min(usualGap, try skipEmptyLines()))
    return section
  }

  /// Reads the section's next entry into `key` and `value`. Returns false at the end of the section.
  package mutating func nextEntry() throws(DumpError) -> Bool {
    // Skipping them only now keeps `line` at the last value while the caller stores it.
    if gaps.followsEntry, try skipEmptyLines() != gaps.usual { gaps.isUneven = true }
    if gaps.isUneven, let doubtful = gaps.firstAfterKey { throw ambiguousGap(at: doubtful) }
    gaps.followsEntry = true
    guard let first = try peek() else { throw truncated }
    guard first == UInt8(ascii: " ") else {
      if try textLine().elementsEqual("DATA=END".utf8) { return false }
      throw failure("expected DATA=END, or a key after one space")
    }
    key = try dataLine("key", limit: limits.key)
    keyLine = line
    guard !key.isEmpty else { throw failure("the key is empty") }
    value = try valueLine()
    // DATA=END must follow. Without it the value may be cut off, and a caller without a transaction must not store it.
    guard try peek() != nil else { throw truncated }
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
    case "VERSION": guard setting == "3" else { throw failure("unsupported version: expected VERSION=3") }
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

  private mutating func textLine() throws(DumpError) -> [UInt8] {
    line += 1
    var text: [UInt8] = []
    while let byte = try nextInLine() {
      guard text.count < limits.headerLine else {
        throw failure("the line is longer than \(limits.headerLine) bytes: this is not mdb_dump's format")
      }
      text.append(byte)
    }
    return text
  }

  /// Returns their number.
  private mutating func skipEmptyLines(atMost limit: Int = .max) throws(DumpError) -> Int {
    var count = 0
    while count < limit, let byte = try peek(), byte == UInt8(ascii: "\n") || byte == UInt8(ascii: "\r") {
      (line, count) = (line + 1, count + 1)
      guard try nextInLine() == nil else { throw failure("the line begins with a carriage return") }
    }
    return count
  }

  private mutating func valueLine() throws(DumpError) -> [UInt8] {
    let gap = try skipEmptyLines(atMost: gaps.usual + 1)
    if gap > 0, gaps.firstAfterKey == nil { gaps.firstAfterKey = line }
    if gap < gaps.usual { gaps.isUneven = true }
    guard gap <= gaps.usual else {
      if encoding == .print, trimmedLine == nil { trimmedLine = line }
      return []
    }
    guard let first = try peek() else { throw truncated }
    if first == UInt8(ascii: " ") { return try dataLine("value", limit: limits.value) }
    line += 1
    let cause = gaps.firstAfterKey.map { "; the empty line \($0) follows a key, and may have been read as its value" }
    throw failure("expected a value after one space" + (cause ?? ""))
  }

  private func ambiguousGap(at line: Int) -> DumpError {
    DumpError(line: line, "this empty line may be an empty value: remove it, or put a space on it if it is one")
  }

  /// Decodes a line whose leading space is the next byte.
  private mutating func dataLine(_ what: String, limit: Int) throws(DumpError) -> [UInt8] {
    line += 1
    position += 1
    var bytes: [UInt8] = []
    while let byte = try nextInLine() {
      guard bytes.count < limit else { throw failure("the \(what) is longer than \(limit) bytes") }
      if encoding == .print {
        bytes.append(byte == UInt8(ascii: "\\") ? try escapedByte() : byte)
      } else if let decoded = try hexByte(startingWith: byte) {
        bytes.append(decoded)
      } else {
        throw try peek() == nil ? truncated : failure("expected pairs of hexadecimal digits")
      }
    }
    return bytes
  }

  private mutating func escapedByte() throws(DumpError) -> UInt8 {
    guard let first = try nextInLine(),
      let byte = first == UInt8(ascii: "\\") ? first : try hexByte(startingWith: first)
    else {
      throw failure("invalid escape: some versions of mdb_dump -p do not escape backslashes, so dump without -p")
    }
    // `db export --print` writes a backslash as \5c.
    let isOwnEscape = byte == UInt8(ascii: "\\") && first != byte
    if ambiguousLine == nil, (0x20...0x7E).contains(byte), !isOwnEscape { ambiguousLine = line }
    return byte
  }

  private mutating func hexByte(startingWith first: UInt8) throws(DumpError) -> UInt8? {
    guard let high = Self.digit(first), let second = try nextInLine(), let low = Self.digit(second) else { return nil }
    return high << 4 | low
  }

  private static func digit(_ byte: UInt8) -> UInt8? {
    switch byte {
    case UInt8(ascii: "0")...UInt8(ascii: "9"): byte - UInt8(ascii: "0")
    case UInt8(ascii: "a")...UInt8(ascii: "f"): byte - UInt8(ascii: "a") + 10
    case UInt8(ascii: "A")...UInt8(ascii: "F"): byte - UInt8(ascii: "A") + 10
    default: nil
    }
  }

  /// Returns nil at the end of the input, and after consuming LF or CRLF.
  @inline(__always) private mutating func nextInLine() throws(DumpError) -> UInt8? {
    guard let byte = try peek() else { return nil }
    position += 1
    if byte == UInt8(ascii: "\r"), try peek() == UInt8(ascii: "\n") {
      position += 1
      return nil
    }
    return byte == UInt8(ascii: "\n") ? nil : byte
  }

  @inline(__always) private mutating func peek() throws(DumpError) -> UInt8? {
    if position == chunk.count {
      chunk = try read()
      position = 0
    }
    return position < chunk.count ? chunk[position] : nil
  }

  private var truncated: DumpError { failure("the input ends before DATA=END: the dump is incomplete") }

  private func failure(_ reason: String) -> DumpError { DumpError(line: line, reason) }
}
