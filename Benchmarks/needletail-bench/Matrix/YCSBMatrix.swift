// A matrix of YCSB workloads that run for a fixed number of operations, so that all systems read the same records.
import BenchDrivers
import Foundation

struct YCSBMatrix: Suite {
  static let testNames = YCSBWorkload.core.map { "ycsb-" + $0.name }
  /// The valid numbers of records and of operations.
  static let counts = 1_000...100_000_000

  let name = "ycsb"
  /// Later measurements read records that earlier ones inserted.
  let canResume = false
  var matrix: Matrix
  let engines: [Setup<EngineName>]
  var serversUnderTest: [ServerUnderTest] = []
  /// An engine syncs each write.
  var isDurable = false

  private var workloads: [YCSBWorkload] {
    matrix.tests.compactMap { test in YCSBWorkload.core.first { "ycsb-" + $0.name == test } }
      + (matrix.workloadFile.map { [$0.workload] } ?? [])
  }

  private var dataset: Dataset { matrix.datasets[0] }
  private var operations: Int {
    matrix.operations ?? matrix.workloadFile?.operations.map { Int(clamping: $0) } ?? 100_000
  }
  private var clients: Int { matrix.loads[0].threads[0] }

  /// An upper bound on the number of records after all inserts.
  private var most: UInt64 { dataset.count + UInt64(matrix.repetitions * 2 * (operations + clients)) }

  func check() throws {
    guard Self.counts.contains(Int(clamping: dataset.count)) else {
      throw BenchError("--n or recordcount must be from 1000 to 100000000")
    }
    guard Self.counts.contains(operations) else {
      throw BenchError("--operations or operationcount must be from 1000 to 100000000")
    }
    guard most < 1 << 30 else { throw BenchError("too many inserts: lower --operations or --reps") }
  }

  private var secondsPerMeasurement: Double { 0.3 + Double(operations) * 15e-6 }
  private var loadingSeconds: Double { Double(engines.count) * Double(dataset.count) * 20e-6 }

  var plan: MatrixPlan {
    let count = matrix.repetitions * (engines.count + serversUnderTest.count)
    let seconds = Double(count * workloads.count) * secondsPerMeasurement + loadingSeconds
    var plan = MatrixPlan(seconds: seconds, configurations: engines.map(\.engineSummary), datasets: [dataset])
    for workload in workloads { plan.add("\(workload.summary); \(operations) operations", measurements: count) }
    return plan
  }

  func prepare(_ session: Session) throws {
    try check()
    try session.writeHeader()
    // Engines use all CPUs, so the client is pinned only if all systems are servers.
    try session.prepareClient(threads: engines.isEmpty ? 1 : nil)
  }

  func measure(_ dataset: Dataset, _ session: Session) throws {
    // YCSB's record IDs are scattered over the whole range, including future inserts.
    var all = engines.limitingKeys(of: dataset)
    all.count = most
    try session.use(all)
    try engines.checkMemory()
    let conditions = ["operations": "\(operations)"]
    var targets: [YCSBTarget] = []
    defer { for target in targets { target.close() } }
    for setup in engines {
      let folder = try session.directory(in: setup.directory) + "/" + setup.label
      targets.append(try .engine(setup, folder: folder, most: Record.count, durable: isDurable))
      targets[targets.count - 1].fields = try session.fields(suite: name, setup, conditions: conditions)
    }
    for (number, one) in serversUnderTest.enumerated() {
      targets.append(.server(try ServerCluster(one, number, session), pinned: session.pinned, monitor: session.monitor))
      targets[targets.count - 1].fields = try session.fields(suite: name, one.setup, conditions: conditions)
    }
    let records = YCSBRecords(count: dataset.source == .generated ? dataset.count : Record.count, most: Record.count)
    let suite = YCSBSuite(targets, records: records, operations: operations, clients: clients)
    try suite.load(for: workloads)
    session.pace.expect(-loadingSeconds)
    try session.run(workloads.map { suite.step($0, repetitions: matrix.repetitions, seconds: secondsPerMeasurement) })
  }
}
