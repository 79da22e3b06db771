// Plans and runs a matrix of engines.
import BenchDrivers
import Foundation

struct EngineMatrix: Suite {
  let name = "engine"
  var matrix: Matrix
  let engines: [Setup<EngineName>]

  private var reads: [EngineRead] {
    let reopens = matrix.loads.contains(where: \.inProcesses)
    return ReadTest.all.filter { matrix.tests.contains($0.name) }.flatMap { test in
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

  private var writes: [WriteTest] { WriteTest.all.filter { matrix.tests.contains($0.name) } }

  private func seconds(n: UInt64) -> Double {
    Double(matrix.repetitions * engines.count)
      * (reads.map { $0.seconds(n) } + writes.map { $0.duration(n) }).reduce(0, +)
  }

  var plan: MatrixPlan {
    let seconds = matrix.datasets.reduce(0) { $0 + self.seconds(n: $1.count) }
    var plan = MatrixPlan(seconds: seconds, configurations: engines.map(\.engineSummary), datasets: matrix.datasets)
    for title in writes.map(\.name) + reads.map(\.title) {
      plan.add(title, measurements: matrix.repetitions * engines.count * matrix.datasets.count)
    }
    return plan
  }

  func prepare(_ session: Session) throws { try session.writeHeader() }

  func measure(_ dataset: Dataset, _ session: Session) throws {
    try session.use(engines.limitingKeys(of: dataset))
    // The plan cannot know the number of records in a file.
    session.pace.expect(seconds(n: Record.count) - seconds(n: dataset.count))
    let suite = try EngineSuite(engines, session, matrix.repetitions, details: dataset.details(among: matrix.datasets))
    defer { suite.close() }
    let (loads, overwrites) = (writes.filter { $0.store != .loaded }, writes.filter { $0.store == .loaded })
    try session.run(loads.map(suite.step) + reads.map(suite.step) + overwrites.map(suite.step))
  }
}

extension Setup<EngineName> {
  var engineSummary: String {
    let limit = server.memory.map { ["in \(readable(bytes: $0))"] } ?? []
    return ([label + ":", base.rawValue] + words + limit + (directory.map { ["dir", $0] } ?? [])).joined(separator: " ")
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
