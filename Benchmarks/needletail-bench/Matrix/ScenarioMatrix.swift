// Plans and runs a matrix of the watch and mvcc tests, which have their own clients.
import BenchDrivers
import Foundation

struct ScenarioMatrix: Suite {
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
  }

  var name: String { needsRecords ? "mvcc" : "watch" }
  var matrix: Matrix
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

  func prepare(_ session: Session) throws {
    try session.writeHeader()
    try session.prepareClient(threads: 1)
  }

  func measure(_ dataset: Dataset, _ session: Session) throws {
    try session.use(dataset)
    let suites = try serversUnderTest.enumerated().map {
      let folder = try session.directory(in: $1.setup.directory) + "/\($0)"
      return MVCCSuite($1, seconds: matrix.seconds, folder: folder, processors: session.pinning?.servers)
    }
    defer { for suite in suites { suite.stop() } }
    for suite in suites { try suite.running().rejectForeignKeys(suite.setup) }
    for suite in suites where needsRecords { try suite.load() }
    try session.run(
      scenarios.map { scenario in
        Step(
          title: scenario.name, repetitions: matrix.repetitions,
          trials: try suites.map { try trial(scenario, $0, session) })
      })
  }

  private func trial(_ scenario: Scenario, _ suite: MVCCSuite, _ session: Session) throws -> Trial {
    let (setup, conditions) = (suite.setup, ["seconds": JSONLine.figure(matrix.seconds)])
    switch scenario {
    case .mvcc(let test):
      var fields = try session.fields(suite: "mvcc", setup, conditions: conditions)
      fields.add("test", test.rawValue)
      fields.addRecords()
      fields.add("config", setup.base.configuration)
      return Trial(label: setup.label, fields: fields, seconds: secondsPerMeasurement, isRepeatable: test.isRepeatable)
      {
        repetition in try suite.observe(scenario.name) { try suite.run(test, repetition) }
      }
    case .watch(let fanout):
      var fields = try session.fields(suite: "watch", setup, conditions: conditions)
      fanout.describe(&fields)
      fields.add("config", setup.base.configuration + "; " + session.pinned)
      return Trial(label: setup.label, fields: fields, seconds: secondsPerMeasurement) { _ in
        try suite.observe(scenario.name) { try fanout.measure(suite.running(), seconds: matrix.seconds) }
      }
    }
  }
}

extension Matrix {
  /// Whether its tests are those of `ScenarioMatrix`.
  var hasScenarios: Bool { !servers.isEmpty && tests.contains(where: ScenarioMatrix.testNames.contains) }

  /// Runs the matrix that `mvcc` or `watch` has constructed.
  func runScenarios(_ options: RunOptions) throws {
    try MatrixRun(options: options).run(
      ScenarioMatrix(matrix: self, serversUnderTest: options.programs.serversUnderTest(servers)))
  }
}

extension Matrix.Load {
  var fanouts: [Fanout] {
    let shapes = connections.flatMap { connections in (depth ?? [4]).map { (connections, $0) } }
    return layouts.flatMap { layout in
      watchers.flatMap { count in
        shapes.map { Fanout(layout: layout, watchers: count, connections: min($0, count), window: $1) }
      }
    }
  }
}
