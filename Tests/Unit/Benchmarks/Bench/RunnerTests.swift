// The loop over repetitions, with fake measurements and a fake clock.
import Testing

@testable import BenchDrivers
@testable import BenchReports
@testable import needletail_bench

/// Each attempt takes one second, and reports its number as its rate.
private final class Rig {
  private var now: UInt64 = 0
  private(set) var results: [[String: Any]] = []
  private(set) var attempts = 0
  var budget: Double?
  lazy var runner = Runner(
    pace: RunEstimate(expected: 0, budget: budget) { [unowned self] in now }, note: { _ in },
    write: { [unowned self] line, _ in results.append(line.parsed) })

  func trial(_ label: String, test: String = "get", disturbance: @escaping (Int) throws -> Double? = { _ in nil })
    -> Trial
  {
    var fields = JSONLine()
    fields.add("label", label)
    fields.add("test", test)
    return Trial(label: label, fields: fields, seconds: 1) { [self] _ in
      (now, attempts) = (now + 1_000_000_000, attempts + 1)
      var measured = JSONLine()
      measured.add("ops_per_s", attempts)
      return Trial.Attempt(fields: measured, disturbance: try disturbance(attempts))
    }
  }

  func run(_ trials: Trial..., repetitions: Int = 1, endsRun: Bool = true) throws {
    try runner.run([Step(title: "", repetitions: repetitions, trials: trials)], endsRun: endsRun)
  }

  subscript(_ field: String) -> [String] { results.map { $0.text(field) } }
  var marks: [Bool] { results.map { $0.flag("finished") == true } }
}

struct RunnerTests {
  @Test func aBenchmarkRunsEachWorkloadOnAllComparedServersBeforeTheNextWorkload() throws {
    let rig = Rig()
    let steps = [("get", 2), ("put", 1)].map { test, count in
      Step(title: test, repetitions: count, trials: ["a", "b"].map { rig.trial($0, test: test) })
    }
    try rig.runner.run(steps, endsRun: true)
    #expect(zip(rig["test"], rig["rep"]).map(+) == ["get1", "get1", "put1", "put1", "get2", "get2"])
  }

  @Test func eachComparedServerIsBenchmarkedFirstInAtLeastOneRepetition() throws {
    let rig = Rig()
    try rig.run(rig.trial("a"), rig.trial("b"), rig.trial("c"), repetitions: 20)
    #expect(Set((0..<20).map { rig["label"][3 * $0] }).count == 3)
  }

  @Test(arguments: [([0.5, 0.2, 0.3], "2", "3"), ([0.2, 0.5, 0.3], "1", "3"), ([0.5], "2", "2"), ([], "1", "1")])
  func aNoisyMeasurementIsTriedUpToThreeTimesAndTheQuietestIsKept(disturbances: [Double], kept: String, tries: String)
    throws
  {
    let rig = Rig()
    rig.runner.repeatsDisturbed = true
    try rig.run(rig.trial("a") { disturbances.dropFirst($0 - 1).first })
    #expect(rig["ops_per_s"] == [kept] && rig["tries"] == [tries])
  }

  @Test func aNoisyBenchmarkMeasurementIsNotRetriedIfItsTrialIsMarkedUnrepeatable() throws {
    let rig = Rig()
    var trial = rig.trial("a") { _ in 0.5 }
    (rig.runner.repeatsDisturbed, trial.isRepeatable) = (true, false)
    try rig.run(trial)
    #expect(rig.attempts == 1)
  }

  @Test func aBenchmarkOverItsTimeBudgetFinishesTheCurrentRepetitionOfAllTrialsAndStops() throws {
    let rig = Rig()
    rig.budget = 5.5
    try rig.run(rig.trial("a"), rig.trial("b"), repetitions: 10)
    #expect(rig["rep"] == ["1", "1", "2", "2"] && rig.marks == [false, false, false, true])
  }

  @Test func onlyTheLastResultLineOfABenchmarkRunHasTheFinishedFlag() throws {
    let rig = Rig()
    var limited = rig.trial("a")
    limited.isPossible = { rig.attempts < 3 }
    try rig.run(limited, endsRun: false)
    try rig.run(limited, repetitions: 5)
    #expect(rig.marks == [false, false, true])
  }

  @Test func aResumedBenchmarkRunSkipsTheMeasurementsThatAreAlreadyDone() throws {
    let (first, second) = (Rig(), Rig())
    func failsFourth(_ attempt: Int) throws -> Double? { if attempt == 4 { throw BenchError("failed") } else { nil } }
    #expect(throws: BenchError.self) {
      try first.run(
        first.trial("a", disturbance: failsFourth), first.trial("b", disturbance: failsFourth), repetitions: 3)
    }
    #expect(first.marks == [false, false, false])
    for result in first.results {
      second.runner.done[MeasurementID(result, repetition: result["rep"] as? Int ?? 0)] = 1
    }
    try second.run(second.trial("a"), second.trial("b"), repetitions: 3)
    #expect(
      [first, second].flatMap { zip($0["label"], $0["rep"]).map(+) }.sorted() == ["a1", "a2", "a3", "b1", "b2", "b3"])
  }
}
