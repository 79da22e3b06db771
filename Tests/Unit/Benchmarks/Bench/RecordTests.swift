// Data files, generated shapes and mixes of sizes.
import Foundation
import Testing

@testable import BenchDrivers

func withFile<Outcome>(_ text: String, _ body: (_ path: String) throws -> Outcome) throws -> Outcome {
  let file = FileManager.default.temporaryDirectory.appending(path: UUID().uuidString)
  try Data(text.utf8).write(to: file)
  defer { try? FileManager.default.removeItem(at: file) }
  return try body(file.path)
}

private func records(_ text: String, prefix: String = "", keyLengthMax: Int = .max) throws -> [String] {
  let table = try withFile(text) { try DataFile.read($0, prefix: prefix, keyLengthMax: keyLengthMax) }
  defer { withExtendedLifetime(table) {} }
  return table.entries.map { String(decoding: $0.key, as: UTF8.self) + "=" + String(decoding: $0.value, as: UTF8.self) }
}

private func section(_ header: String, _ lines: String...) -> String {
  "VERSION=3\n\(header)\nHEADER=END\n" + lines.map { " \($0)\n" }.joined() + "DATA=END\n"
}

private let (first, second) = (#"{"key": "a", "value": "1"}"#, #"{"key": "ab", "value": ""}"#)

struct DataFileTests {
  private static let spellings: [String] = [
    "\(first)\n\(second)", "\u{FEFF}\(second)\r\n\r\n\u{FEFF}\(first)\r\n",
    #"{"key": "a", "value": "old"}\#n\#(second)\#n\#(first)"#, #"{"key64": "YQ==", "value": "\u0031"}\#n\#(second)"#,
    #"{"lease": 5, "key": "a", "tags": [{"key": "},"}], "value": "1"}\#n\#(second)"#,
    section("format=bytevalue", "61", "31", "6162", ""), section("format=print\ndatabase=one", "a", "1", "ab", ""),
  ]

  @Test(arguments: spellings) func aDatasetParsesToTheSameRecordsFromJSONLinesAndFromAnLMDBDump(text: String) throws {
    #expect(try records(text, prefix: "/p/") == ["/p/a=1", "/p/ab="])
  }

  @Test(arguments: [
    (#"{"key": "a", "value": 1}"#, "not a string"), (#"{"key": "a"}"#, "line has no value"),
    (#"{"key": "", "value": ""}"#, "the key is empty"), (#"{"key": "a", "value": "cut"#, "ends within the object"),
    (#"{"key64": "?", "value": ""}"#, "not base64"), (#"{"key": "a", "value": "", "x": [1}"#, "after array element"),
  ]) func aDatasetParseErrorNamesTheLineAndTheCause(line: String, cause: String) {
    let error = #expect(throws: BenchError.self) { try records("\(first)\n\n\(line)\n") }
    #expect(error?.description.contains("line 3: ") == true && error?.description.contains(cause) == true)
  }

  @Test(arguments: ["integerkey", "reversekey"]) func aDatasetKeepsTheOrderOfKeysThatLMDBComparesFromTheEnd(
    flag: String
  ) throws {
    let dump =
      section("format=print\ndatabase=x\n\(flag)=1", "9000", "a", "0100", "b")
      + section("format=print\ndatabase=y", "12", "c")
    #expect(try records(dump) == ["x/0009=a", "x/0010=b", "y/12=c"])
  }

  @Test func aDatasetFromAnLMDBDumpOfSeveralDatabasesPrefixesEachKeyWithItsDatabaseName() throws {
    let dump = section("format=print\ndatabase=x", "a", "1") + section("format=print\ndatabase=y", "a", "2")
    #expect(try records(dump) == ["x/a=1", "y/a=2"])
  }

  @Test func datasetRecordsWithKeysOverTheLengthLimitAreSkipped() throws {
    #expect(try records("\(first)\n\(second)", keyLengthMax: 1) == ["a=1"])
    #expect(throws: BenchError.self) { try records(second, keyLengthMax: 1) }
  }
}

struct GeneratedRecordTests {
  @Test(arguments: RecordShape.allCases)
  func benchmarkKeyTablesHaveNoDuplicatesAndGeneratedDatasetsHoldOnlyEvenNumberedKeys(
    shape: RecordShape
  )
    throws
  {
    var dataset = Dataset(shape: shape)
    dataset.count = 20_000
    if let table = try dataset.makeTable() { return #expect(table.entries.count == 20_000) }
    let layout = KeyLayout(dataset)
    let key = UnsafeMutableRawPointer.allocate(byteCount: layout.length, alignment: 8)
    defer { key.deallocate() }
    for number: UInt64 in [0, 1, 2, 77_777, 799_999_998] {
      #expect(layout.generates(Bytes(start: key, count: layout.write(number: number, to: key))) == (number % 2 == 0))
    }
  }

  @Test func evenASmallDatasetHasTheRequestedProportionsOfValueSizes() throws {
    let sizes = try #require(ValueSizes(parsing: "10k:1/100:9"))
    #expect(sizes.name == "100:90/10000:10" && sizes.mean == 1090)
    #expect((19...21).contains((0..<200).count { sizes.size(of: UInt64($0)) == 10_000 }))
  }

  @Test func theBenchmarkWarnsIfItsDatasetIsTooSmallToMatchTheRequestedMixOfValueSizes() throws {
    let sizes = try #require(ValueSizes(parsing: "10:9999/1MiB:1"))
    #expect(sizes.distortion(count: 1000)?.contains("10 bytes instead of 115") == true)
    #expect(sizes.distortion(count: 500_000) == nil)
  }

  @Test(arguments: ["", "100/200", "100:90", "100:0", "100:-1/5:2", "0:1", "2MiB:1", "1:2:3", "100:nan", "100:1/"])
  func aMalformedValueSizeDistributionIsRejected(text: String) { #expect(ValueSizes(parsing: text) == nil) }
}
