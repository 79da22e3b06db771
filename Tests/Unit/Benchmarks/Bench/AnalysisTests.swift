// The identity of results, the summary, the gate and their statistics.
import Foundation
import Testing

@testable import BenchDrivers
@testable import BenchReports

/// A run with five repetitions of each variant. A variant is JSON members, which override the defaults. A null removes
/// a default.
private func run(_ variants: String..., header: String = "", finished: Bool = true) throws -> String {
  try run(variants: variants, header: header, finished: finished)
}

private func run(variants: [String], header: String = "", finished: Bool = true) throws -> String {
  let id = UUID().uuidString
  func line(_ members: String...) throws -> String {
    let objects = try members.map {
      try #require(JSONSerialization.jsonObject(with: Data("{\($0)}".utf8)) as? [String: Any])
    }
    let merged = objects.reduce(["suite": "server", "run": id] as [String: Any]) { $0.merging($1) { $1 } }
      .filter { !($0.value is NSNull) }
    return String(decoding: try JSONSerialization.data(withJSONObject: merged), as: UTF8.self) + "\n"
  }
  let usual = #""server": "needletail", "label": "a", "test": "get", "requests": 2000, "p50_ns": 2900000"#
  return try line(header)
    + (1...5).flatMap { rep in
      try variants.map {
        try line(usual, #""rep": \#(rep), "ops_per_s": \#(300 + rep), "finished": \#(finished && rep == 5)"#, $0)
      }
    }.joined()
}

private func analysis(_ runs: String...) throws -> Analysis { Analysis(try Results(text: runs.joined())) }

extension Analysis {
  fileprivate var repetitions: [Int] { resultsByLoad.flatMap(\.participants).map(\.lines.count) }
}

struct ResultIdentityTests {
  private static let differences = [
    (#""filesystem": "ext4""#, #""filesystem": "tmpfs""#), (#""target": "a:1""#, #""target": "b:1""#),
    (#""data_hash": "1""#, #""data_hash": "2""#), (#""mix": "100 % read""#, #""mix": "100 % update""#),
    (#""conditions": {"seconds": "1"}"#, #""conditions": {"seconds": "60"}"#),
    (#""conditions": {"under": "nice"}"#, #""conditions": {}"#),
  ]

  @Test(arguments: differences) func benchmarkRunsArePooledAsRepetitionsOnlyIfTheirSettingsAreEqual(
    one: String, other: String
  ) throws {
    #expect(try analysis(run(one), run(one)).repetitions == [10])
    #expect(try analysis(run(one), run(other)).repetitions == [5, 5])
  }

  @Test(arguments: differences) func aSettingMissingFromOneBenchmarkRunDoesNotPreventPoolingItWithAnother(
    one: String, _: String
  )
    throws
  {
    #expect(try analysis(run(""), run(one)).repetitions == [10])
  }

  @Test func aBenchmarkResultWithoutAFileSystemFieldInheritsItFromTheHeaderOfItsRun() throws {
    let found = try analysis(run("", header: #""filesystem": "ext4""#), run(#""filesystem": "tmpfs""#))
    #expect(found.configurations == ["a (ext4)", "a (tmpfs)"])
  }

  @Test func resultAnalysisIgnoresTheInflatedRocksDBFileSizeThatOlderReleasesRecorded() {
    func size(_ fields: [String: Any]) -> Double? {
      Metric.size.value(upgraded(fields.merging(["test": "load", "file_bytes": 9.0]) { $1 }))
    }
    #expect(size(["engine": "rocksdb"]) == nil)
    #expect(size(["engine": "rocksdb", "conditions": ["thin": "1"]]) == 9)
    #expect(size(["engine": "lmdb"]) == 9)
  }

  @Test(arguments: ["requests_per_s", "events_per_s"]) func aFigureIsFoundUnderItsFormerName(rate: String) {
    let line = upgraded(["test": "get", rate: 5.0, "p50_ns": 1_234.0, "p50_us": 1.2, "p99_us": 7.0])
    #expect([Metric.rate, .p50, .p99].map { $0.value(line) } == [5, 1_234, 7_000])
  }

  @Test func aHeaderWithoutLabelsOrdersTheConfigurationsLikeItsPrograms() throws {
    let header = #"{"suite": "engine", "programs": {"z": {}, "b": {}}}"#
    let lines = ["b", "own", "z"].map { #"{"suite": "engine", "engine": "\#($0)", "test": "get", "ops_per_s": 1}"# }
    #expect(try analysis(([header] + lines).joined(separator: "\n")).configurations == ["own", "z", "b"])
  }

  @Test func aBenchmarkedServerIsListedOnceEvenIfItsWorkloadsRanForDifferentDurations() throws {
    let found = try analysis(run(#""conditions": {"seconds": "1"}"#, #""test": "put", "conditions": {"seconds": "2"}"#))
    #expect(found.configurations == ["a"])
  }
}

struct SummaryTests {
  @Test func fixedRateResultsAreRankedByMedianLatency() throws {
    let open = #""loop": "open", "target_per_s": 300"#
    let text = try analysis(run(open, open + #", "label": "b", "p50_ns": 113000000"#)).summary(withRankings: false)
    #expect(text.contains("median latency relative to a") && text.contains("39×  slower, sure"))
  }

  @Test func theBenchmarkSummaryShowsThroughputRelativeToTheFirstServerListedInTheRunHeader() throws {
    let found = try analysis(run("", #""label": "b", "ops_per_s": 101"#, header: #""labels": ["b", "a"]"#))
    let text = found.summary(withRankings: false)
    #expect(text.contains("throughput relative to b") && text.contains("3×  faster, sure"))
  }

  @Test func aServerWhoseReadsAllMissCannotWinTheRanking() throws {
    let found = try analysis(run("", #""label": "empty", "ops_per_s": 900, "misses": 2000"#))
    #expect(found.first?.places.map(\.label) == ["a"] && found.summary(withRankings: false).contains("100 % misses"))
  }

  @Test(arguments: [(#""test": "get""#, false), (#""test": "put""#, true), (#""cache": "cold""#, true)])
  func theSummaryWarnsOfTmpfsOnlyForWritesOrColdCacheReads(load: String, warns: Bool) throws {
    #expect(
      try analysis(run(load + #", "filesystem": "tmpfs""#)).summary(withRankings: false).contains("tmpfs") == warns)
  }
}

struct GateTests {
  private func compare(_ old: String, _ new: String) throws -> BenchReports.Comparison {
    let sides = try [old, new].map { try withFile($0) { try ResultFile(path: $0, filters: [], operation: nil) } }
    return try .init(old: sides[0], new: sides[1], rules: .init(figures: [.rate], threshold: 0.05, alpha: 0.05))
  }

  @Test(arguments: [(true, true, 0), (true, false, 2), (false, false, 0)])
  func theRegressionCheckFailsOnMissingResultsOnlyIfTheBenchmarkRunDidNotFinish(
    marksEnd: Bool, finished: Bool, code: Int
  ) throws {
    let (whole, part) = (
      try run("", #""test": "count""#), try run("", header: #""marks_end": \#(marksEnd)"#, finished: finished)
    )
    for found in [try compare(whole, part), try compare(part, whole)] {
      #expect(Int(found.code) == code && found.notes.contains { $0.contains("not compared") && $0.contains("count") })
    }
  }

  @Test(arguments: [#""errors": 1"#, #""misses": 1"#, #""saturated": true"#, #""requests": 0"#])
  func aFailedWorkloadIsARegressionOnlyIfItPassedInTheBaseline(failure: String) throws {
    #expect(try compare(run(""), run(failure)).code == 1)
    #expect(try compare(run(failure), run(failure)).code == 0)
    #expect(try compare(run(""), run("", failure)).code == 0)
  }

  @Test func theAbsentKeysOfAFileAreNoRegression() throws {
    #expect(try compare(run(OwnWorkTests.replay + #", "misses": 0"#), run(OwnWorkTests.replay)).code == 0)
  }

  @Test func aDropFromAClientBoundRateIsARegressionButADropToOneHasNoVerdict() throws {
    let (bound, slow) = (#""client_bound": true"#, #""ops_per_s": 100"#)
    #expect(try compare(run(bound), run(slow)).code == 1)
    #expect(throws: BenchError.self) { try compare(run(""), run(slow + ", " + bound)) }
  }

  @Test(arguments: [("backend", 1), ("c", 1), ("compressed", 1), ("lmdb", 2)])
  func onlyNeedletailsEnginesCanRegress(engine: String, code: Int) throws {
    let own = #""suite": "engine", "server": null, "engine": "\#(engine)", "label": "\#(engine)""#
    #expect(try Int(compare(run(own), run(own + #", "ops_per_s": 100"#)).code) == code)
  }
}

struct ClientBoundTests {
  private static let cheap = #""client_bound": true, "server_cpu_us_per_request": 1"#
  private static let costly = #""label": "b", "ops_per_s": 900, "server_cpu_us_per_request": 2"#

  @Test func aClientBoundRateIsShownWithoutARankAndTheCPUTimeDecides() throws {
    let found = try analysis(run(Self.cheap, Self.costly))
    let rate = try #require(found.rankings.first { $0.figure == .rate })
    #expect(rate.places.map(\.label) == ["b"] && rate.shownSeries("a")?.value == 303 && rate.winner == nil)
    #expect(found.first?.figure == .cpu && found.first?.winner?.label == "a")
    #expect(found.summary(withRankings: false).contains("CPU time relative to a, because the client limited the rate"))
  }

  @Test func noServerWinsByRateWhileAClientBoundOneMayBeFaster() throws {
    let found = try analysis(
      run(#""client_bound": true"#, #""label": "b", "ops_per_s": 900"#, #""label": "c", "ops_per_s": 100"#))
    #expect(found.first?.places.map(\.label) == ["b", "c"] && found.first?.winner == nil)
    #expect(found.answer.hasPrefix("The client limited a, so there is no verdict on the throughput"))
  }

  @Test func theFloorStandsInItsPlaceAndWinsNothing() throws {
    let floor = #""server": "floor", "label": "floor", "ops_per_s": 5000, "client_bound": true"#
    let rate = try #require(try analysis(run("", Self.costly, floor)).first)
    #expect(rate.entries.map(\.label) == ["floor", "b", "a"] && rate.winner?.label == "b")
  }
}

struct AnswerTests {
  private static let goal = #""loop": "open", "target_per_s": 300, "goal": "p50=1ms""#
  private static let search = #""loop": "open", "within": "p99=1ms""#

  private static func limited(_ mebibytes: Int, p50_ms: Double) -> String {
    goal + #", "label": "a \#(mebibytes) MiB", "memory": \#(mebibytes << 20), "p50_ns": \#(p50_ms * 1e6)"#
  }

  private static func share(_ engine: String, _ share: Double, rate: Int) -> String {
    #""suite": "engine", "server": null, "engine": "\#(engine)", "label": "\#(engine)", "memory_share": \#(share), "#
      + #""memory": \#(share * 1e9), "config": "cache of \#(share)", "ops_per_s": \#(rate)"#
  }

  private static let answers: [([String], String)] = [
    ([""], "a has a throughput of 303/s and a median latency of 2.9 ms for reads."),
    (
      ["", #""label": "b", "ops_per_s": 909"#],
      "b wins with the highest throughput for reads: 909/s against 303/s for a, a factor of 3."
    ),
    (
      ["", #""label": "b", "ops_per_s": 304"#],
      "No configuration has a significant lead in throughput for reads: b has 304/s, and a has 303/s."
    ),
    ([search + #", "capacity_per_s": 0"#], "No rate meets the limit for reads, p99 within 1 ms."),
    (
      [goal, goal + #", "label": "b", "p50_ns": 500000"#],
      "b (500 µs) meets the goal of p50 within 1 ms at 300 reads/s; a (2.9 ms) does not meet it."
    ),
    (
      [limited(64, p50_ms: 9), limited(128, p50_ms: 0.8), limited(256, p50_ms: 0.1)],
      "128 MiB is the least memory with which a meets the goal of p50 within 1 ms at 300 reads/s (800 µs)."
    ),
    (
      [limited(64, p50_ms: 0.8), limited(128, p50_ms: 2)],
      "64 MiB is the least measured memory with which a meets the goal of p50 within 1 ms at 300 reads/s (800 µs), "
        + "but 128 MiB does not meet it."
    ),
    (
      [limited(64, p50_ms: 9), limited(128, p50_ms: 2)],
      "a does not meet the goal of p50 within 1 ms at 300 reads/s with any memory limit up to 128 MiB (2 ms)."
    ),
    (
      ["", #""label": "a before", "ops_per_s": 606"#],
      "The new version is significantly slower: the throughput of a for reads went from 606/s to 303/s (0.5×)."
    ),
    (
      [
        share("backend", 1, rate: 900), share("backend", 0.5, rate: 100), share("rocksdb", 1, rate: 300),
        share("rocksdb", 0.5, rate: 200),
      ],
      "The fastest for get is Needletail with memory for all of the data (900/s) and rocksdb with 1/2 (200/s)."
    ),
  ]

  @Test(arguments: answers) func theAnswerFitsTheQuestion(variants: [String], answer: String) throws {
    let found = try analysis(run(variants: variants))
    #expect(found.answer == answer)
    #expect(found.terminal.components(separatedBy: "\n")[2] == answer)
  }

  @Test func theSummaryLeadsWithTheLeastMemory() throws {
    let found = try analysis(run(Self.limited(64, p50_ms: 9), Self.limited(128, p50_ms: 0.8)))
    #expect(found.summary(withRankings: true).components(separatedBy: "\n")[2] == found.answer)
  }

  @Test func configurationsThatDifferInMoreThanMemoryAreNotOneLine() throws {
    let other = Self.limited(128, p50_ms: 1) + #", "flags": "--reactors 2""#
    #expect(try analysis(run(Self.limited(64, p50_ms: 9), other)).memorySweeps.isEmpty)
  }
}

struct OwnWorkTests {
  private static let engine = #""suite": "engine", "server": null, "engine": "backend", "label": "backend""#
  fileprivate static let replay = #""requests_file": "log", "request_keys": 100, "requests_hash": "1", "misses": 1000"#

  @Test(arguments: [
    (#""label": "backend""#, "Needletail"), (#""label": "backend 1 GiB", "memory": 1073741824"#, "Needletail 1 GiB"),
    (#""label": "backend large""#, "backend large"),
  ])
  func reportsCallTheEngineNeedletailUnlessTheUserNamedIt(label: String, name: String) throws {
    var results = try Results(text: run(#""suite": "engine", "engine": "backend", "server": null, "# + label))
    #expect(Analysis(results).configurations == [name])
    results.keepLabels()
    #expect(Analysis(results).configurations == [results.lines[0].label])
  }

  @Test(arguments: [
    (#""data": "file", "n": 2000, "source_records": 9000"#, "a sample of 2,000 records from the file's 9,000 records"),
    (#""data": "file", "n": 9000, "source_records": 2000"#, "the 9,000 records repeat the file's 2,000 records"),
    (replay, "gets of the 100 keys in the file log, 50 % absent"),
    (engine, "values of random bytes that do not compress"),
  ])
  func theHeadingSaysWhereRecordsAndRequestsComeFrom(fields: String, phrase: String) throws {
    #expect(try analysis(run(fields)).heading.contains(phrase))
  }

  @Test(arguments: [(9000, true), (1000, false)]) func sizesOfRepeatedRecordsAreMarked(n: Int, isMarked: Bool) throws {
    let found = try analysis(run(Self.engine + #", "file_bytes": 4096, "source_records": 2000, "n": \#(n)"#))
    #expect(found.summary(withRankings: false).contains("size too small if compressed") == isMarked)
  }

  @Test func theAbsentKeysOfAFileAreNoFailure() throws {
    let found = try analysis(run(Self.replay, Self.replay + #", "label": "b", "misses": 0"#))
    #expect(found.first?.places.count == 2 && !found.terminal.contains("misses"))
  }

  @Test func otherRequestsAreAnotherLoad() throws {
    #expect(try analysis(run(Self.replay), run(Self.replay + #", "requests_hash": "2""#)).resultsByLoad.count == 2)
  }
}

struct SignificanceTests {
  @Test(arguments: [(2.0, 4.303), (9, 2.262), (30, 2.042)])
  func studentsTQuantilesMatchThePublishedTable(freedom: Double, quantile: Double) {
    #expect(abs(StudentT(freedom: freedom).quantile(0.05) - quantile) < 0.001)
  }

  @Test func holmsCorrectionKeepsTheOrderOfThePValues() {
    #expect(holm([0.25, 0.0625, 0.1875]) == [0.375, 0.1875, 0.375])
  }

  @Test func aPairedTTestDetectsADifferenceDespiteNoiseCommonToBothRuns() throws {
    let old = [100.0, 50, 200, 70, 140]
    let chances = try [true, false].map {
      try #require(Difference(old: old, new: old.map { $0 * 1.1 }, isPaired: $0, ratio: 1.1, interval: { 1...2 })).p
    }
    #expect(chances[0] < 0.01 && chances[1] > 0.5)
  }
}
