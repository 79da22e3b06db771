// The parser of mdb_dump's text format.
import Testing

@testable import NeedletailDumps

/// Returns each section's name, keys and values in one list.
private func parse(_ text: String, chunk: Int = 1) throws(DumpError) -> [[UInt8]] {
  var rest = Array(text.utf8)[...]
  let lines = LineReader {
    defer { rest = rest.dropFirst(chunk) }
    return Array(rest.prefix(chunk))
  }
  var reader = DumpReader(lines, limits: DumpReader.Limits(headerLine: 32, key: 4, value: 8))
  var found: [[UInt8]] = []
  while let section = try reader.nextSection() {
    found.append(Array((section.name ?? "").utf8))
    while try reader.nextEntry() { found += [Array(reader.key), Array(reader.value)] }
  }
  return found
}

private let hex = "VERSION=3\nHEADER=END\n"
private let printed = "VERSION=3\nformat=print\nHEADER=END\n"

@Suite struct DumpReaderTests {
  @Test(arguments: [1, 2, 7, 4096], ["\n", "\r\n"])
  func theMdbDumpReaderDecodesPrintAndHexFormatsWithAnyChunkSizeAndLineEnding(chunk: Int, newline: String) throws {
    let lines = [
      "VERSION=3", "format=print", "database=a=b", "dupsort=0", "HEADER=END", #" \\\5c\0a"#, " x ", "DATA=END", "",
      "VERSION=3", "mapsize=1", "HEADER=END", " 00Ff", " ", "DATA=END",
    ]
    let expected: [[UInt8]] = [[97, 61, 98], [92, 92, 10], [120, 32], [], [0, 255], []]
    #expect(try parse(lines.joined(separator: newline), chunk: chunk) == expected)
  }

  private static let invalid: [(String, String)] = [
    ("hello\n", "line 1: expected VERSION=3"),
    ("VERSION=4\n", "line 1: expected VERSION=3, not"),
    ("VERSION=3 \n", #"line 1: expected VERSION=3, not "VERSION=3 ""#),
    ("VERSION=3\nformat=json\n", "line 2: unsupported format"),
    ("VERSION=3\ndatabase=d\nduplicates=1\n", "line 3: database 'd' uses dupsort"),
    ("VERSION=3\n" + String(repeating: "x", count: 33), "line 2: the line is longer"),
    (hex + " 6\n 62\n", "line 3: expected pairs"),
    (hex + " 61\n 6g\nDATA=END\n", "line 4: expected pairs"),
    (hex + " \n 62\n", "line 3: the key is empty"),
    (hex + " 61\nDATA=END\n", "line 4: expected a value"),
    (hex + " 61\n\n 62\nDATA=END\n", "line 6: expected a value after one space; the empty line 4"),
    (hex + " 61\n\n 62\n 63\n\n 64\n 65\nDATA=END\n", "line 4: this empty line may be an empty value"),
    (hex + "61\n", "line 3: expected DATA=END"),
    (printed + " 12345\n", "line 4: the key is longer"),
    (printed + " 1234\n 123456789\n", "line 5: the value is longer"),
    (printed + " a\\\n", "line 4: invalid escape"),
  ]

  @Test(arguments: invalid)
  func aDumpParseErrorNamesTheLine(text: String, start: String) {
    let error = #expect(throws: DumpError.self) { try parse(text) }
    #expect(error?.description.hasPrefix(start) == true)
  }

  @Test func aDumpTruncatedAtAnyByteIsRejected() {
    let text = hex + " 6162\n 63\nDATA=END"
    for count in 1..<text.count {
      #expect(throws: DumpError.self) { try parse(String(text.prefix(count))) }
    }
  }
}
