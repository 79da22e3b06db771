// The identity of results, the summary, the gate and their statistics.
import Foundation
import Testing

@testable import BenchDrivers
@testable import BenchReports

/// A run with five repetitions of each variant. A variant is JSON members, which override the defaults.
private func run(_ variants: String..., header: String = "", finished: Bool = true) throws -> String {
  let id = UUID().uuidString
  func line(_ members: String...) throws -> String {
    let objects = try members.map {
      try #require(JSONSerialization.jsonObject(with: Data("{\($0)}".utf8)) as? [String: Any])
    }
    let merged = objects.reduce(["suite": "server", "run": id] as [String: Any]) { $0.merging($1) { $1 } }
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
