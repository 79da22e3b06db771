// A matrix of YCSB workloads that run for a fixed number of operations, so that all systems read the same records.
import Foundation

struct YCSBMatrix {
  static let testNames = YCSBWorkload.core.map { "ycsb-" + $0.name }
  /// The valid numbers of records and of operations.
  static let counts = 1_000...100_000_000

  let matrix: Matrix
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

  var plan: MatrixPlan {
    let count = matrix.repetitions * engines.count
    let seconds =
      Double(count * workloads.count) * (0.3 + Double(operations) * 15e-6) + Double(engines.count)
      * Double(dataset.count) * 20e-6
    var plan = MatrixPlan(seconds: seconds, configurations: engines.map(\.engineSummary), datasets: [dataset])
    for workload in workloads { plan.add("\(workload.summary); \(operations) operations", measurements: count) }
    return plan
  }

  /// An interrupted run restarts from the beginning, because later measurements read records that earlier ones
  /// inserted.
  func run(_ run: MatrixRun) throws {
    try check()
    // YCSB's record IDs are scattered over the whole range, including future inserts.
    var all = dataset
    all.count = most
    Record.use(all)
    let folder = try TemporaryDirectory(in: run.options.dir)
    defer { folder.remove() }
    let output = try run.output(after: nil)
    try output.result(
      run.head(
        matrix, suite: "ycsb", directory: folder.path, programs: serversUnderTest.programs(after: engines.programs)))
    // Engines use all CPUs, so the client is pinned only if all systems are servers.
    let pinning = run.options.noPin || !engines.isEmpty ? nil : Pinning()
    let monitor = run.options.pauseMonitor
    try pinning?.pinClient()
    var targets = try engines.map { setup in
      try YCSBTarget.engine(setup, folder: folder.path + "/" + setup.label, most: most, durable: isDurable)
    }
    defer { for target in targets { target.close() } }
    for (number, serverUnderTest) in serversUnderTest.enumerated() {
      let server = try ServerCluster(
        serverUnderTest, folder: "\(folder.path)/servers/\(number)", processors: pinning?.servers)
      targets.append(.server(server, pinned: pinning?.description ?? "not pinned", monitor: monitor))
    }
    var suite = YCSBSuite(
      records: YCSBRecords(count: dataset.count, most: most), operations: operations, clients: clients,
      repetitions: matrix.repetitions, output: output)
    try suite.run(targets, workloads)
    if !run.isMatrix { suite.printTable(workloads, targets) }
    try output.finish(table: run.options.csv)
    try run.printResults(output, folder: folder.path)
  }
}
