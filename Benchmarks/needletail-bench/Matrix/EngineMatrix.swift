// Plans and runs a matrix of engines.
import Foundation

struct EngineMatrix {
  let matrix: Matrix
  let engines: [Setup<EngineName>]
  /// A directory in which the loaded stores are kept.
  var stores: String?

  private var reads: [EngineRead] {
    let reopens = matrix.loads.contains(where: \.inProcesses)
    return ReadTest.allCases.filter { matrix.tests.contains($0.rawValue) }.flatMap { test in
      matrix.loads.flatMap { load in
        load.threads.flatMap { threads in
          load.isCold.map {
            EngineRead(
              test: test, threads: threads, withWriter: load.withWriter, isCold: $0, thin: load.thin,
              inProcesses: load.inProcesses, commitRate: load.commitRate, reopens: reopens)
          }
        }
      }
    }
  }

  private var writes: [WriteTest] { WriteTest.allCases.filter { matrix.tests.contains($0.rawValue) } }

  private var seconds: Double {
    Double(matrix.repetitions)
      * matrix.datasets.reduce(0) { $0 + EngineSuite.seconds(reads, writes, engines.count, n: $1.count) }
  }

  var plan: MatrixPlan {
    let configurations = engines.map(\.engineSummary)
    var plan = MatrixPlan(seconds: seconds, configurations: configurations, datasets: matrix.datasets)
    let count = matrix.repetitions * engines.count * matrix.datasets.count
    for test in writes { plan.add(test.rawValue, measurements: count) }
    for read in reads { plan.add(read.place("", 1).title, measurements: count) }
    return plan
  }

  func run(_ run: MatrixRun) throws {
    let former = try run.former()
    let folder = try stores == nil ? TemporaryDirectory(in: run.options.dir) : nil
    defer { folder?.remove() }
    let path = folder?.path ?? stores ?? "."
    let output = try run.output(after: former)
    if former == nil {
      try output.result(run.head(matrix, suite: "engine", directory: path, programs: engines.programs))
    }
    let pace = RunEstimate(expected: seconds, budget: matrix.budget)
    for dataset in matrix.datasets {
      Record.use(dataset)
      var suite = EngineSuite(
        dataset: dataset, reads: reads, writes: writes, engines: engines, repetitions: matrix.repetitions,
        directory: path, output: output, pace: pace)
      (suite.repeatsDisturbed, suite.done) = (run.isMatrix, former?.done ?? [])
      (suite.keepsStores, suite.details) = (stores != nil, dataset.details(among: matrix.datasets))
      try suite.run()
      if !run.isMatrix { suite.printTable() }
      for setup in engines where stores == nil { try? FileManager.default.removeItem(atPath: path + "/" + setup.label) }
    }
    try output.finish(table: run.options.csv)
    try run.printResults(output, folder: path)
  }
}

extension Setup<EngineName> {
  var engineSummary: String {
    let limit = server.memory.map { ["in \(readable(bytes: $0))"] } ?? []
    return ([label + ":", base.rawValue] + words + limit).joined(separator: " ")
  }

  /// One configuration for each memory limit.
  func variants(_ settings: Settings) throws -> [Setup] {
    guard let limits = try settings.values("memory", "a size such as 256MiB", parseBytes) else { return [self] }
    return limits.map { limit in
      var variant = limits.count > 1 ? renamed("\(label) \(readable(bytes: limit))") : self
      variant.server.memory = limit
      return variant
    }
  }
}
