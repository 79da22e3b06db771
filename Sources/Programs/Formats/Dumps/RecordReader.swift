// Reads a stream of records that is either JSON lines or a dump. Its first line decides.
//
// JSON lines read like a dump with one section, the unnamed database. Every error in the input names its line.

import NeedletailMessages

package final class RecordReader {
  /// Reads the input unless it is JSON lines. Set its options before the first section.
  @exclusivity(unchecked) package var dump: DumpReader
  /// Known from the first section on.
  @exclusivity(unchecked) package private(set) var isJSON = false

  /// Counts JSON lines as records without parsing them, so that a caller can skip a bad one.
  package var isSkipping = false

  private let lines: LineReader
  private let lineMax: Int
  @exclusivity(unchecked) private var pair: PairLineReader
  private var sections = 0
  @exclusivity(unchecked) private var hasEntry = false
  /// The section of `nextRecord`, and whether an earlier one had records.
  private var section: DumpReader.Section?
  private var isAfterRecords = false

  /// `ignoresUnknown` applies to the members of a JSON line, and `lineMax` to its length.
  package init(ignoresUnknown: Bool = false, lineMax: Int = 1 << 30, read: @escaping ChunkSource) {
    (lines, self.lineMax) = (LineReader(read: read), lineMax)
    dump = DumpReader(lines)
    pair = PairLineReader(ignoresUnknown: ignoresUnknown)
  }

  /// The number of the line that was read last.
  package var line: Int { lines.line }

  /// The line of the current key.
  package var keyLine: Int { isJSON ? lines.line : dump.keyLine }

  /// Skips blank lines, and returns the start of the next one. A caller that knows other formats can look at it first.
  package func start() throws(DumpError) -> UnsafeRawBufferPointer? {
    while let start = try lines.peek() {
      guard start.count < 1024, start.allSatisfy(Self.isBlank) else { return start }
      _ = try lines.next(max: .max)
    }
    return nil
  }

  /// Returns nil at the end of the input. Blank input has no section.
  package func nextSection() throws(DumpError) -> DumpReader.Section? {
    defer { sections += 1 }
    guard !isJSON, let start = try start() else { return nil }
    isJSON = sections == 0 && !start.hasPrefix("VERSION=")
    return isJSON ? DumpReader.Section() : try dump.nextSection()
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
    isJSON ? try body(pair.key, pair.value) : try body(dump.key, dump.value)
  }

  private func nextPair() throws(DumpError) -> Bool {
    guard let start = try start() else { return false }
    // Other input, such as an array or a binary file, is often one long line.
    if !isSkipping, let first = start.first(where: { !Self.isBlank($0) }), first != UInt8(ascii: "{") {
      let advice = first == UInt8(ascii: "[") ? ": convert an array with `jq -c '.[]'`" : ""
      let others = hasEntry ? "" : " or the VERSION=3 of mdb_dump, as uncompressed UTF-8 text"
      throw DumpError(line: line + 1, Self.expected + others + advice)
    }
    guard let text = try lines.next(max: lineMax), !isSkipping else { return true }
    do { try pair.read(UnsafeRawBufferPointer(text)) } catch {
      throw DumpError(line: line, "\(Self.expected): \(error)")
    }
    guard !pair.key.isEmpty else { throw DumpError(line: line, "the key is empty") }
    return true
  }

  private static let expected = #"expected {"key": "…", "value": "…"}"#

  private static func isBlank(_ byte: UInt8) -> Bool { 1...32 ~= byte }
}
