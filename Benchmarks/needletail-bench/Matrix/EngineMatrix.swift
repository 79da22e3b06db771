// A matrix of engines: which measurements it has, and their run.
import Foundation

struct EngineMatrix {
  let matrix: Matrix
  let engines: [Setup<EngineName>]
  /// A directory in which the loaded stores stay.
  var stores: String?
  /// One in so many operations of a reading test is done.
  var thin = 1

  private var dataset: Dataset { matrix.datasets[0] }

  private var reads: [EngineRead] {
    ReadTest.allCases.filter { matrix.tests.contains($0.rawValue) }.flatMap { test in
      matrix.loads.flatMap { load in
        load.threads.map { EngineRead(test: test, threads: $0, besideWriter: load.besideWriter) }
      }
    }
  }

  private var writes: [WriteTest] { WriteTest.allCases.filter { matrix.tests.contains($0.rawValue) } }

  private var seconds: Double {
    Double(matrix.repetitions) * EngineSuite.seconds(reads, writes, engines.count, n: dataset.count)
  }

  var plan: MatrixPlan {
    let configurations = engines.map { ([$0.label + ":", $0.base.rawValue] + $0.words).joined(separator: " ") }
    var plan = MatrixPlan(seconds: seconds, configurations: configurations, datasets: [dataset])
    let count = matrix.repetitions * engines.count
    for test in writes { plan.add(test.rawValue, measurements: count) }
    for read in reads {
      let place = read.place("", 1)
      plan.add("\(place.test) × \(read.threads)", measurements: count)
    }
    return plan
  }

  func run(_ run: MatrixRun) throws {
    let former = try run.former()
    let folder = try stores == nil ? TemporaryFolder(in: run.options.dir) : nil
    defer { folder?.remove() }
    let path = folder?.path ?? stores ?? "."
    let output = try run.output(after: former)
    if former == nil { try output.result(run.head(matrix, suite: "engine", directory: path)) }
    Record.use(dataset)
    var suite = EngineSuite(
      n: dataset.count, reads: reads, writes: writes, engines: engines, repetitions: matrix.repetitions,
      directory: path, output: output, pace: Pace(expected: seconds, budget: matrix.budget))
    (suite.repeatsDisturbed, suite.done) = (run.isMatrix, former?.done ?? [])
    (suite.keeps, suite.thin) = (stores != nil, thin)
    try suite.run()
    if !run.isMatrix { suite.printTable() }
    try output.finish(table: run.options.csv)
    try run.answer(output, folder: path)
  }
}
