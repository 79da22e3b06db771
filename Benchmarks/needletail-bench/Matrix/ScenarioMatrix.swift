// A matrix of the watch and mvcc tests, which bring their own clients: which measurements it has, and their run.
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

    func place(_ label: String, _ repetition: Int) -> Place {
      let (test, shape): (String, [Int]) =
        switch self {
        case .mvcc(let test): (test.rawValue, [])
        case .watch(let fanout): (fanout.layout.rawValue, [fanout.connections, fanout.window, fanout.watchers])
        }
      return Place(label: label, test: test, shape: shape, rate: 0, variant: "", repetition: repetition)
    }
  }

  let matrix: Matrix
  let contestants: [Contestant]

  private var dataset: Dataset { matrix.datasets[0] }
  private var needsRecords: Bool { matrix.tests.contains { $0 != "watch" } }

  private var scenarios: [Scenario] {
    matrix.tests.flatMap { test in
      MVCCTest(rawValue: test).map { [.mvcc($0)] } ?? matrix.loads.flatMap(\.fanouts).map { .watch($0) }
    }
  }

  /// With the warm-up.
  private var secondsOfEach: Double { matrix.seconds * 1.1 }

  var plan: MatrixPlan {
    let count = matrix.repetitions * contestants.count
    let loading = needsRecords ? ServerSuite.seconds([], contestants.map(\.setup), records: dataset.count) : 0
    var plan = MatrixPlan(
      seconds: loading + Double(count * scenarios.count) * secondsOfEach,
      configurations: contestants.map { "\($0.setup.label): \($0.setup.summary)" }, datasets: [dataset])
    for scenario in scenarios { plan.add(scenario.name, measurements: count) }
    return plan
  }

  func run(_ run: MatrixRun) throws {
    let former = try run.former()
    let folder = try TemporaryFolder(in: run.options.dir)
    defer { folder.remove() }
    let output = try run.output(after: former)
    if former == nil {
      let suite = needsRecords ? "mvcc" : "watch"
      try output.result(run.head(matrix, suite: suite, directory: folder.path, programs: contestants.programs))
    }
    Record.use(dataset)
    let pinning = run.options.noPin ? nil : Pinning()
    try pinning?.pinClient()
    let pace = Pace(expected: plan.seconds, budget: matrix.budget)
    let suites = contestants.enumerated().map {
      MVCCSuite(
        $1, seconds: matrix.seconds, folder: "\(folder.path)/\($0)", processors: pinning?.servers, output: output)
    }
    defer { for suite in suites { suite.stop() } }
    for suite in suites where needsRecords { try suite.load() }
    let watch = WatchSuite(seconds: matrix.seconds, pinned: pinning?.description ?? "not pinned", output: output)
    for repetition in 1...matrix.repetitions {
      guard repetition == 1 || pace.hasRoom(for: Double(suites.count * scenarios.count) * secondsOfEach) else {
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
    try run.answer(output, folder: folder.path)
  }
}

extension Matrix {
  /// Whether its tests are those of `ScenarioMatrix`.
  var hasScenarios: Bool { !servers.isEmpty && tests.contains(where: ScenarioMatrix.testNames.contains) }

  /// Runs the matrix that `mvcc` or `watch` has constructed.
  func runScenarios(_ options: RunOptions) throws {
    try ScenarioMatrix(matrix: self, contestants: options.programs.contestants(servers)).run(
      MatrixRun(options: options))
  }
}
