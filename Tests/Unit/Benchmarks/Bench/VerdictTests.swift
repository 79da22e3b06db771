// How often a ranking names a winner, on constructed results whose truth is known.
import Foundation
import TestSupport
import Testing

@testable import BenchDrivers
@testable import BenchReports

/// Ranks configurations by their rates in each repetition. They are labelled from 0, the baseline.
private func ranking(_ rates: [[Double]]) throws -> Ranking {
  let participants = rates.enumerated().map { label, rates in
    let lines = rates.enumerated().map {
      ResultLine(
        run: "", fields: ["rep": NSNumber(value: $0), "ops_per_s": NSNumber(value: $1)], text: "", pauses: nil)
    }
    return ConfigurationResults(label: "\(label)", lines: lines)
  }
  let results = LoadResults(load: Load([:]), participants: participants)
  return try #require(Ranking(results, .rate, SaturationLimits([]), showsSaturation: false))
}

/// The share of the rankings that match, if every rate has 10% of noise.
private func share(of runs: Int, speeds: [Double], repetitions: Int, where matches: (Ranking) -> Bool) throws -> Double
{
  // The seed is fixed: a test at a level of 5% exceeds any close bound for a few seeds.
  var rng = Rng(seed: 1)
  func noise() -> Double { exp(0.1 * sqrt(-2 * log(1 - rng.fraction())) * cos(2 * .pi * rng.fraction())) }
  let count = try (0..<runs).count { _ in
    matches(try ranking(speeds.map { speed in (0..<repetitions).map { _ in speed * noise() } }))
  }
  return Double(count) / Double(runs)
}

extension Ranking {
  fileprivate var rows: [String] { places.map { "\($0.label): \(times($0.ratio)) \(word($0))" } }
}

struct VerdictTests {
  @Test(.tags(.long), arguments: [2, 5], [2, 3, 5, 10])
  func equalConfigurationsRarelyGetAWinner(count: Int, repetitions: Int) throws {
    let neutral = ["baseline", "too close to call", "not significant", "too few repetitions"]
    let wrong = try share(of: 2_000, speeds: Array(repeating: 1, count: count), repetitions: repetitions) {
      $0.winner != nil || !$0.places.map($0.word).allSatisfy(neutral.contains)
    }
    #expect(wrong <= 0.06)
  }

  @Test(.tags(.long)) func fiveRepetitionsDetectAFactorOfOneAndAHalf() throws {
    #expect(try share(of: 500, speeds: [1, 1.5], repetitions: 5) { $0.winner?.label == "1" } >= 0.95)
  }

  @Test func aRowsRatioAndVerdictReferToTheBaseline() throws {
    let found = try ranking([[100, 101, 99], [101, 99, 100], [200, 202, 198], [50, 51, 49]])
    #expect(found.rows == ["2: 2× faster, sure", "0: 1× baseline", "1: 1× too close to call", "3: 0.5× slower, sure"])
    #expect(found.winner?.label == "2")
  }

  @Test func twoEqualConfigurationsThatBeatTheBaselineHaveNoWinner() throws {
    let found = try ranking([[100, 101, 99], [202, 198, 200], [200, 202, 198]])
    #expect(found.rows == ["1: 2× faster, sure", "2: 2× faster, sure", "0: 1× baseline"] && found.winner == nil)
  }

  @Test(arguments: [([200, 200], "1: 2× too few repetitions"), ([101, 110, 150], "1: 1.1× too close to call")])
  func aLeadInEveryRepetitionIsNotEnoughToWin(rates: [Double], row: String) throws {
    let found = try ranking([rates.map { _ in 100 }, rates])
    #expect(found.rows == [row, "0: 1× baseline"] && found.winner == nil)
  }
}
