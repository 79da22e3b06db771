// Plans and runs a matrix of the watch and mvcc tests, which have their own clients.
import Foundation

struct ScenarioMatrix {
  static let testNames = ["watch"] + MVCCTest.allCases.map(\.rawValue)

  private enum Scenario {
    case mvcc(MVCCTest)
    case watch(Fanout)

    var name: String {
      switch self {
      case .mvcc(let test): test.rawValue
      case .watch(let fanout): "watch, \(fanout.name)"
      }
    }

    func place(_ label: String, _ repetition: Int) -> MeasurementID {
      let (test, shape): (String, [Int]) =
        switch self {
        case .mvcc(let test): (test.rawValue, [])
        case .watch(let fanout): (fanout.layout.rawValue, [fanout.connections, fanout.window, fanout.watchers])
        }
      return MeasurementID(label: label, test: test, shape: shape, rate: 0, variant: "", repetition: repetition)
    }
  }

  let matrix: Matrix
  let serversUnderTest: [ServerUnderTest]

  private var dataset: Dataset { matrix.datasets[0] }
  private var needsRecords: Bool { matrix.tests.contains { $0 != "watch" } }

  private var scenarios: [Scenario] {
    matrix.tests.flatMap { test in
      MVCCTest(rawValue: test).map { [.mvcc($0)] } ?? matrix.loads.flatMap(\.fanouts).map { .watch($0) }
    }
  }

  /// The duration of one measurement, including its warm-up.
  private var secondsPerMeasurement: Double { matrix.seconds * 1.1 }

  var plan: MatrixPlan {
    let count = matrix.repetitions * serversUnderTest.count
    let loading = needsRecords ? ServerSuite.seconds([], serversUnderTest.map(\.setup), records: dataset.count) : 0
    var plan = MatrixPlan(
      seconds: loading + Double(count * scenarios.count) * secondsPerMeasurement,
      configurations: serversUnderTest.map { "\($0.setup.label): \($0.setup.summary)" }, datasets: [dataset])
    for scenario in scenarios { plan.add(scenario.name, measurements: count) }
    return plan
  }

  func run(_ run: MatrixRun) throws {
    let former = try run.former()
    let folder = try TemporaryDirectory(in: run.options.dir)
    defer { folder.remove() }
    let output = try run.output(after: former)
    if former == nil {
      let suite = needsRecords ? "mvcc" : "watch"
      try output.result(run.head(matrix, suite: suite, directory: folder.path, programs: serversUnderTest.programs))
    }
    Record.use(dataset)
    let pinning = run.options.noPin ? nil : Pinning()
    try pinning?.pinClient()
    let pace = RunEstimate(expected: plan.seconds, budget: matrix.budget)
    let suites = serversUnderTest.enumerated().map {
      MVCCSuite(
        $1, seconds: matrix.seconds, folder: "\(folder.path)/\($0)", processors: pinning?.servers, output: output)
    }
    defer { for suite in suites { suite.stop() } }
    for suite in suites where needsRecords { try suite.load() }
    let watch = WatchSuite(seconds: matrix.seconds, pinned: pinning?.description ?? "not pinned", output: output)
    for repetition in 1...matrix.repetitions {
      guard repetition == 1 || pace.fitsBudget(for: Double(suites.count * scenarios.count) * secondsPerMeasurement)
      else {
        output.progress("time budget exhausted after \(repetition - 1) of \(matrix.repetitions) repetitions")
        break
      }
      var rng = Rng(seed: UInt64(repetition))
      for scenario in scenarios {
        for suite in suites.shuffled(using: &rng) {
          if former?.done.contains(scenario.place(suite.setup.label, repetition)) == true { continue }
          switch scenario {
          case .mvcc(let test): try suite.run(test, repetition)
          case .watch(let fanout): try watch.measure(suite.running(), suite.setup, fanout, repetition)
          }
        }
      }
    }
    try output.finish(table: run.options.csv)
    try run.printResults(output, folder: folder.path)
  }
}

extension Matrix {
  /// Whether its tests are those of `ScenarioMatrix`.
  var hasScenarios: Bool { !servers.isEmpty && tests.contains(where: ScenarioMatrix.testNames.contains) }

  /// Runs the matrix that `mvcc` or `watch` has constructed.
  func runScenarios(_ options: RunOptions) throws {
    try ScenarioMatrix(matrix: self, serversUnderTest: options.programs.serversUnderTest(servers)).run(
      MatrixRun(options: options))
  }
}
