// The reader of JSON lines and dumps that `db import`, `needletailctl load` and the benchmark share.
import Testing

@testable import NeedletailDumps

private func records(_ text: String, chunk: Int = 4096, lineMax: Int = 64) throws(DumpError) -> [String] {
  var rest = Array(text.utf8)[...]
  let reader = RecordReader(lineMax: lineMax) {
    defer { rest = rest.dropFirst(chunk) }
    return Array(rest.prefix(chunk))
  }
  var found: [String] = []
  while try reader.nextRecord() {
    found.append(reader.withEntry { String(decoding: $0, as: UTF8.self) + "=" + String(decoding: $1, as: UTF8.self) })
  }
  return found
}

private let json = [#"{"key": "a", "value": ""}"#, #"{"key64": "Yg==", "value64": "Mg=="}"#]
private let dump = ["VERSION=3", "type=btree", "HEADER=END", " 61", " ", " 62", " 32", "DATA=END"]

@Suite struct RecordReaderTests {
  @Test(arguments: [json, dump], ["\n", "\r\n", "\n\n", "\r\n\r\n\r\n"])
  func lineEndingsEmptyLinesAndAByteOrderMarkChangeNoRecord(lines: [String], newline: String) throws {
    for (start, end) in [("", ""), ("\u{FEFF}", newline), ("\u{FEFF}" + newline + " " + newline, newline + newline)] {
      for chunk in [1, 5, 4096] {
        #expect(try records(start + lines.joined(separator: newline) + end, chunk: chunk) == ["a=", "b=2"])
      }
    }
  }

  @Test(arguments: [1, 2, 3, 5, 7]) func aDumpMayHaveAnEmptyLineAnywhereButAfterAKey(at: Int) throws {
    #expect(try records((dump[..<at] + [""] + dump[at...]).joined(separator: "\n")) == ["a=", "b=2"])
  }

  @Test(arguments: ["", "\u{FEFF}", "\n \r\n"]) func blankInputHasNoRecords(text: String) throws {
    #expect(try records(text).isEmpty)
  }

  @Test func aJSONLineThatIsCutAtAnyByteIsRejected() {
    for count in 1..<json[1].count {
      let error = #expect(throws: DumpError.self) { try records(json[0] + "\n\n" + json[1].prefix(count)) }
      #expect(error?.description.hasPrefix("line 3: ") == true)
    }
  }

  @Test func endlessInputWithoutALineBreakIsRejectedByItsStart() {
    let reader = RecordReader { [UInt8](repeating: 0, count: 4096) }
    let error = #expect(throws: DumpError.self) { try reader.nextRecord() }
    #expect(error?.description.hasPrefix("line 1: expected") == true)
  }

  @Test func linesAfterAVeryLongOneAreIntact() throws {
    let value = String(repeating: "v", count: 5 << 20)
    let text = #"{"key": "k", "value": "\#(value)"}\#n"# + json.joined(separator: "\n")
    #expect(try records(text, chunk: (5 << 20) + 40, lineMax: .max).dropFirst() == ["a=", "b=2"])
  }

  private static let invalid: [(String, String)] = [
    ("key,value\n", #"line 1: expected {"key": "…", "value": "…"} or the VERSION=3"#),
    (json[0] + "\n" + #"{"key": "", "value": ""}"#, "line 2: the key is empty"),
    (json[0] + "\n" + String(repeating: "{", count: 65) + "\n", "line 2: the line is longer than 64 bytes"),
    (" [" + String(repeating: json[0], count: 2), "line 1: expected {"),
    (json[0] + "\n\0\0\0", "line 2: expected {"),
    ("{\0\"\0k\0", "line 1: expected {"),
    ((dump + dump).joined(separator: "\n"), "line 13: the dump has several databases"),
    ("VERSION=3\nformat=print\nHEADER=END\n k\n \\41\nDATA=END", "line 5: backslashes"),
  ]

  @Test(arguments: invalid) func anErrorNamesTheLineAndTheCause(text: String, start: String) {
    let error = #expect(throws: DumpError.self) { try records(text) }
    #expect(error?.description.hasPrefix(start) == true)
  }
}
