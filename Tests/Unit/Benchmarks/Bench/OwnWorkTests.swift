// Resized data files, requests files, and the operations of a client.
import Foundation
import Testing

@testable import BenchDrivers

private func text(_ bytes: Bytes) -> String { String(decoding: bytes, as: UTF8.self) }

struct ResizeTests {
  /// Each key's value is the key in upper case.
  private func resized(_ keys: [String], to count: Int, keyLengthMax: Int = .max) throws -> [String] {
    let table = RecordTable()
    defer { withExtendedLifetime(table) {} }
    for key in keys { try table.add(Array(key.utf8), Array(key.uppercased().utf8)) }
    try table.finish()
    try table.resize(to: count, keyLengthMax: keyLengthMax)
    #expect(table.originalCount == (count == keys.count ? nil : keys.count))
    return table.entries.map { text($0.key) + "=" + text($0.value) }
  }

  @Test func aSampleIsSortedRepeatableAndSpreadOverAllKeys() throws {
    let keys = (1_000..<2_000).map { "k\($0)" }
    let sample = try resized(keys, to: 100)
    #expect(try sample == resized(keys, to: 100) && sample == sample.sorted() && Set(sample).count == 100)
    #expect((30...70).contains(sample.count { $0 < "k1500" }))
  }

  @Test func copiesHaveASuffixAndTheOriginalValue() throws {
    #expect(try resized(["a", "b"], to: 2) == ["a=A", "b=B"])
    #expect(try resized(["a", "b"], to: 6) == ["a=A", "a#1=A", "a#2=A", "b=B", "b#1=B", "b#2=B"])
  }

  @Test func aCopyNeverReplacesARecordOrExceedsTheKeyLimit() throws {
    let records = try resized(["a", "a#1"], to: 3, keyLengthMax: 3)
    #expect(records.dropLast() == ["a=A", "a#1=A#1"] && records[2].wholeMatch(of: /a#[2-9]=A/) != nil)
    #expect(throws: BenchError.self) { try resized(["abc"], to: 2, keyLengthMax: 4) }
  }

  @Test(arguments: [101, 199, 1_234]) func theNumberOfRecordsIsExact(count: Int) throws {
    #expect(try Set(resized((0..<100).map { "\($0)" }, to: count)).count == count)
  }
}

extension ColdReadTests {
  private func requests(_ text: String, keyLengthMax: Int = .max) throws -> Requests {
    try withFile(text) { try Requests(path: $0, prefix: "/registry/pods/", keyLengthMax: keyLengthMax) }
  }

  private func ids(_ requests: Requests, _ count: Int, reader: Int = 0, of readers: Int = 1, skipped: Int = 0)
    -> [UInt64]
  {
    var cursor = requests.cursor(reader: reader, of: readers, skipped: skipped)
    return withExtendedLifetime(requests) { (0..<count).map { _ in cursor.next() } }
  }

  @Test(arguments: ["000000006\n000000003\n000000002\n", "\u{FEFF}000000006\r\n\r\n000000003\r\n000000002"])
  func requestsAreReplayedInOrderAndRepeatedly(text: String) throws {
    let read = try requests(text)
    #expect(ids(read, 5) == [3, ~1, 1, 3, ~1] && read.absent == 1)
    #expect(ids(read, 3, reader: 1, of: 2) == [~1, 3, 1])
    #expect(ids(read, 2, skipped: -1) == [1, 3])
  }

  @Test func requestsSurviveChunkBoundariesAndSkipLongLines() throws {
    let lines = (0..<20_000).map { String(format: "%09d\n", 2 * $0) }.joined()
    let read = try requests(String(repeating: "x", count: 100_000) + "\n" + lines, keyLengthMax: 511)
    #expect(ids(read, 20_000) == Array(0..<20_000) && read.skipped == 1)
    #expect(throws: BenchError.self) { try requests("\n\r\n") }
  }

  @Test func aRequestsFileThatIsNotTextIsRejected() {
    let error = #expect(throws: BenchError.self) { try requests("0\u{0}1\u{0}\n\u{0}") }
    #expect(error?.description.contains("line 1: expected the key of a record") == true)
  }
}

extension ColdReadTests {
  /// With a lease after the value, the check has to parse the whole response.
  @Test(arguments: [[], protobuf(6, number: 7)]) func aGetWithAWrongValueFails(lease: [UInt8]) throws {
    func check(_ value: [UInt8]) throws {
      let response = protobuf(2, protobuf(1, "key") + protobuf(5, value) + lease) + protobuf(4, number: 1)
      try response.withUnsafeBytes { try ServerOperation(test: .get, id: 3).check(message: $0) }
    }
    let value = [UInt8](unsafeUninitializedCapacity: 256) { buffer, count in
      if let start = buffer.baseAddress { count = Record.writeValue(id: 3, to: start) }
    }
    try check(value)
    for wrong in [
      [~value[0]] + value.dropFirst(), value.dropLast() + [~value[255]], Array(value.dropLast()), [0] + value, [],
    ] {
      #expect(throws: BenchError.self) { try check(wrong) }
    }
  }
}

struct OperationSourceTests {
  @Test func drawingAheadKeepsTheSequenceOfUniformKeys() {
    var (source, rng) = (OperationSource(.get, records: 1_000, seed: 7), Rng(seed: 7))
    for _ in 0..<200 { #expect(source.next().id == rng.below(1_000)) }
  }

  @Test(arguments: ["a", "d", "e", "f"]) func drawingAheadKeepsAWorkloadAndCountsOnlyUsedInserts(name: String) throws {
    let mix = try #require(YCSBWorkload.core.first { $0.name == name })
    let (records, popularity) = (YCSBRecords(count: 1_000, inserted: 5), YCSBPopularity(records: 1_000))
    var source = OperationSource(ServerWorkload(mix), records, popularity, thread: 1, of: 2, seed: 7)
    var direct = YCSBClient(mix, records, popularity, number: 1, of: 2, seed: 7)
    for _ in 0..<500 {
      let (found, expected) = (source.next(), direct.next())
      #expect(found.id == expected.id && found.step == expected.step && found.limit == expected.length)
      #expect(source.inserted == direct.inserted)
    }
  }
}
