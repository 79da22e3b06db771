// Reads a stream of records that is either JSON lines or a dump. Its first bytes decide.
//
// JSON lines read like a dump with one section, the unnamed database. Every error in the input names its line.

import NeedletailMessages

package final class RecordReader {
  /// How much blank input may precede a dump.
  private static let startMax = 1 << 20

  /// Reads the input unless it is JSON lines. Set its options before the first section.
  package var dump: DumpReader
  /// Known from the first section on.
  package private(set) var isJSON = false

  /// Counts JSON lines as records without parsing them, so that a caller can skip a bad one.
  package var isSkipping = false

  private let input: Input
  private var lines: LineReader
  private var pair: PairLineReader
  private var sections = 0
  private var hasEntry = false
  /// The section of `nextRecord`, and whether an earlier one had records.
  private var section: DumpReader.Section?
  private var isAfterRecords = false

  /// `isLenient` is that of `PairLineReader`, and `lineMax` limits a JSON line.
  package init(isLenient: Bool = false, lineMax: Int = 1 << 30, read: @escaping ChunkSource) {
    input = Input(read)
    dump = DumpReader(read: input.next)
    lines = LineReader(lineMax: lineMax, read: input.next)
    pair = PairLineReader(isLenient: isLenient)
  }

  /// The number of the line that was read last.
  package var line: Int { isJSON ? lines.line : dump.line }

  /// The line of the current key.
  package var keyLine: Int { isJSON ? lines.line : dump.keyLine }

  /// The first bytes, for a caller that also knows other formats. Call it before the first section.
  package func start() throws(DumpError) -> [UInt8] {
    while !input.isAtEnd, input.ahead.count < Self.startMax {
      let text = Self.text(of: input.ahead)
      // A pipe may stay open after a short line.
      if text.count >= ForeignFormat.signatureBytes || text.first.map("{[".utf8.contains) == true { break }
      try input.readAhead()
    }
    return input.ahead
  }

  /// Returns nil at the end of the input. Blank input has no section.
  package func nextSection() throws(DumpError) -> DumpReader.Section? {
    defer { sections += 1 }
    guard sections == 0 else { return isJSON ? nil : try dump.nextSection() }
    let start = try start()
    if let explanation = ForeignFormat.explanation(start: start) { throw DumpError(explanation) }
    let text = Self.text(of: start)
    if text.starts(with: "VERSION=".utf8) { return try dump.nextSection() }
    guard !text.prefix(ForeignFormat.signatureBytes).prefix(while: { $0 != UInt8(ascii: "\n") }).contains(0) else {
      throw DumpError("unknown format: expected JSON lines in UTF-8, or the output of mdb_dump or needletail db export")
    }
    isJSON = true
    return text.isEmpty && input.isAtEnd ? nil : DumpReader.Section()
  }

  /// Reads the section's next entry. Returns false at the end of the section.
  package func nextEntry() throws(DumpError) -> Bool {
    let isFound = isJSON ? try nextPair() : try dump.nextEntry()
    if isFound { hasEntry = true }
    return isFound
  }

  /// In place of `nextSection` and `nextEntry`, for a store with one key space. Returns false at the end of the input.
  ///
  /// It rejects a dump in which several databases have records, and one that may have lost data.
  package func nextRecord() throws(DumpError) -> Bool {
    while true {
      if section == nil { (section, isAfterRecords) = (try nextSection(), hasEntry) }
      guard let current = section else { return false }
      guard try nextEntry() else {
        section = nil
        continue
      }
      if isJSON { return true }
      guard !isAfterRecords, current.name != nil || !DumpFormat.isDatabaseRecord(dump.value) else {
        throw DumpError(line: line, "the dump has several databases: select one with db export --tree or mdb_dump -s")
      }
      guard let doubtful = dump.ambiguousLine ?? dump.trimmedLine else { return true }
      throw DumpError(line: doubtful, "backslashes or trailing spaces may be lost: dump without -p")
    }
  }

  /// Passes the current entry, whose bytes are valid during the call.
  package func withEntry<Result, Failure>(
    _ body: (_ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) throws(Failure) -> Result
  ) throws(Failure) -> Result {
    if isJSON { return try body(pair.key, pair.value) }
    let (key, value) = (dump.key, dump.value)
    return try key.span.bytes.withUnsafeBytes { (key) throws(Failure) in
      try value.span.bytes.withUnsafeBytes { (value) throws(Failure) in try body(key, value) }
    }
  }

  private func nextPair() throws(DumpError) -> Bool {
    while true {
      let number = lines.line + 1
      // An array is often a single line with the whole file, so it is rejected before that is read.
      func rejectArray(_ text: UnsafeRawBufferPointer) throws(DumpError) {
        guard Self.text(of: text.prefix(4096)).first == UInt8(ascii: "[") else { return }
        throw DumpError(line: number, "expected one object per line, not an array: convert it with `jq -c '.[]'`")
      }
      guard let text = try lines.next(checkStart: rejectArray) else { return false }
      if text.allSatisfy(Self.isBlank) { continue }
      if isSkipping { return true }
      do { try pair.read(text) } catch {
        try rejectArray(text)
        let forms = #"{"key": "…", "value": "…"}"# + (hasEntry ? "" : ", or the VERSION=3 of a dump")
        throw DumpError(line: number, "\(error); expected \(forms)")
      }
      guard !pair.key.isEmpty else { throw DumpError(line: number, "the key is empty") }
      return true
    }
  }

  private static func isBlank(_ byte: UInt8) -> Bool { 1...32 ~= byte }

  /// Without leading white space and byte order marks.
  private static func text<Bytes: Collection<UInt8>>(of bytes: Bytes) -> Bytes.SubSequence {
    bytes.drop { isBlank($0) || LineReader.byteOrderMark.contains($0) }
  }
}

/// A source whose first chunks can be inspected before a parser gets them.
private final class Input {
  private(set) var ahead: [UInt8] = []
  private(set) var isAtEnd = false
  private let read: ChunkSource

  init(_ read: @escaping ChunkSource) { self.read = read }

  func readAhead() throws(DumpError) {
    let chunk = try read()
    if ahead.isEmpty { ahead = chunk } else { ahead += chunk }
    isAtEnd = chunk.isEmpty
  }

  func next() throws(DumpError) -> [UInt8] {
    if ahead.isEmpty, !isAtEnd { try readAhead() }
    return exchange(&ahead, with: [])
  }
}
