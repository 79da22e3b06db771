// Which keys the read loops get, and which operations they time.
import Testing

@testable import BenchDrivers

/// Finds every key, and keeps them in the order of the gets.
private final class RecordingReader: EngineReader, EngineTransaction {
  var keys: [String] = []

  func measure(_ test: ReadTest, _ plan: ReadPlan) throws -> Measurement {
    var reader = self
    return try test.run(&reader, plan)
  }

  func transaction<R>(_ body: (borrowing RecordingReader) throws -> R) throws -> R { try body(self) }

  func get(_ key: Bytes) -> UInt64? {
    keys.append(String(decoding: key, as: UTF8.self))
    return 0
  }

  func multiget(_ wanted: UnsafeBufferPointer<Bytes>) -> (found: Int, sum: UInt64) { (wanted.compactMap(get).count, 0) }
  func scan(from key: Bytes, limit: Int) -> (records: Int, sum: UInt64) { (1, get(key) ?? 0) }
  func count(from: Bytes, to: Bytes) -> UInt64 { 0 }
}

struct ColdReadTests {
  private let reader = RecordingReader()

  init() throws { try Record.use(Dataset()) }

  private func test(_ name: String) throws -> ReadTest { try #require(ReadTest.all.first { $0.name == name }) }

  private func run(_ read: EngineRead, n: UInt64) throws -> [Measurement] {
    try (0..<read.threads).map { try reader.measure(read.test, read.plan(n: n, seed: 1, zipf: nil, thread: $0)) }
  }

  @Test(
    arguments: [("get", 1), ("getfresh", 1), ("seek", 1), ("getseq", 1), ("multiget", 16), ("multiget256", 256)],
    [true, false])
  func withAColdCacheOrAMemoryLimitRateAndLatenciesCoverEveryRead(one: (String, Int), isCold: Bool) throws {
    let read = EngineRead(test: try test(one.0), threads: 1, isCold: isCold, thin: 20, isLimited: !isCold)
    let result = try run(read, n: 5_000)[0]
    #expect(
      Int(result.operations) == reader.keys.count && Int(result.latencies.totalCount) * one.1 == reader.keys.count)
  }

  @Test(arguments: [(true, 10.1), (false, 0.22)])
  func aMemoryLimitNeedsNoLargerBudgetThanInEarlierReleases(isCold: Bool, seconds: Double) {
    #expect(EngineRead(test: .get, threads: 1, isCold: isCold, isLimited: true).seconds(100_000) < seconds + 0.01)
  }

  @Test func warmReadsCountEitherTowardsTheRateOrAsSamples() throws {
    let result = try run(EngineRead(test: .get, threads: 1, thin: 20), n: 5_000)[0]
    #expect((reader.keys.count, result.operations, result.latencies.totalCount) == (3_000, 2_000, 1_000))
  }

  @Test(arguments: ["getfirst", "getseq"], [1, 1_001, 6_007])
  func theThreadsOfAFirstPassGetEachKeyExactlyOnce(name: String, n: Int) throws {
    let results = try run(EngineRead(test: test(name), threads: 3), n: UInt64(n))
    #expect(reader.keys.count == n && Set(reader.keys).count == n)
    #expect((reader.keys == reader.keys.sorted()) == (name == "getseq" || n == 1))
    #expect(results.contains { $0.operations > 0 && $0.latencies.totalCount > 0 })
  }
}
