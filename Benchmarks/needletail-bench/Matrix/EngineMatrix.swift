// Plans and runs a matrix of engines.
import BenchDrivers
import Foundation

struct EngineMatrix: Suite {
  let name = "engine"
  var matrix: Matrix
  let engines: [Setup<EngineName>]

  private func reads(of dataset: Dataset) -> [EngineRead] {
    let reopens = matrix.loads.contains(where: \.inProcesses)
    let isLimited = engines.contains { $0.server.memory != nil }
    let reads = ReadTest.all.filter { matrix.tests.contains($0.name) }.flatMap { test in
      matrix.loads.filter { $0.runs(test.name) && matrix.datasets(of: $0).contains(dataset) }.flatMap { load in
        load.threads.flatMap { threads in
          load.isCold.map {
            EngineRead(
              test: test, threads: threads, withWriter: load.withWriter, isCold: $0, thin: load.thin,
              inProcesses: load.inProcesses, commitRate: load.commitRate, reopens: reopens, isLimited: isLimited)
          }
        }
      }
    }
    return reads.map { read in
      var named = read
      named.namesThin = reads.contains { $0.title == read.title && $0.thin != read.thin }
      return named
    }
  }

  private var writes: [WriteTest] { WriteTest.all.filter { matrix.tests.contains($0.name) } }

  private func seconds(_ dataset: Dataset, n: UInt64) -> Double {
    Double(matrix.repetitions * engines.count)
      * (reads(of: dataset).map { $0.seconds(n) } + writes.map { $0.duration(n) }).reduce(0, +)
  }

  var plan: MatrixPlan {
    let seconds = matrix.datasets.reduce(0) { $0 + self.seconds($1, n: $1.count) }
    var plan = MatrixPlan(seconds: seconds, configurations: engines.map(\.engineSummary), datasets: matrix.datasets)
    let titles = matrix.datasets.flatMap { writes.map(\.name) + reads(of: $0).map(\.title) }
    for (i, title) in titles.enumerated() where titles.firstIndex(of: title) == i {
      plan.add(title, measurements: matrix.repetitions * engines.count * titles.count { $0 == title })
    }
    return plan
  }

  func prepare(_ session: Session) throws { try session.writeHeader() }

  func measure(_ dataset: Dataset, _ session: Session) throws {
    try session.use(engines.limitingKeys(of: dataset))
    // The plan cannot know the number of records in a file.
    session.pace.expect(seconds(dataset, n: Record.count) - seconds(dataset, n: dataset.count))
    let suite = try EngineSuite(engines, session, matrix.repetitions, details: dataset.details(among: matrix.datasets))
    defer { suite.close() }
    let (loads, overwrites) = (writes.filter { $0.store != .loaded }, writes.filter { $0.store == .loaded })
    try session.run(loads.map(suite.step) + reads(of: dataset).map(suite.step) + overwrites.map(suite.step))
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
