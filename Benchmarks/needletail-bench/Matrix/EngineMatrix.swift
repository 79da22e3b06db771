// A matrix of engines: which measurements it has, and their run.
import Foundation

struct EngineMatrix {
  let matrix: Matrix
  let engines: [Setup<EngineName>]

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
    let folder = try TemporaryFolder(in: run.options.dir)
    defer { folder.remove() }
    let output = try run.output(after: former)
    if former == nil { try output.result(run.head(matrix, suite: "engine", directory: folder.path)) }
    Record.use(dataset)
    var suite = EngineSuite(
      n: dataset.count, reads: reads, writes: writes, engines: engines, repetitions: matrix.repetitions,
      directory: folder.path, output: output, pace: Pace(expected: seconds, budget: matrix.budget))
    suite.repeatsDisturbed = true
    suite.done = former?.done ?? []
    try suite.run()
    try output.finish(table: run.options.csv)
    try run.answer(output, folder: folder.path)
  }
}
