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
          load.isCold.flatMap { isCold in
            load.memoryShares.map { share in
              var read = EngineRead(
                test: test, threads: threads, withWriter: load.withWriter, isCold: isCold, thin: load.thin,
                inProcesses: load.inProcesses, commitRate: load.commitRate, reopens: reopens,
                isLimited: isLimited || share != nil)
              read.memoryShare = share
              return read
            }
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

  func prepare(_ session: Session) throws {
    // Without root, fail before the stores are loaded.
    if matrix.limitsEngineMemory { _ = try MemoryGroup(name: "engine", bytes: MemoryShare.bytesMin) }
    try session.writeHeader()
  }

  func measure(_ dataset: Dataset, _ session: Session) throws {
    try session.use(engines.limitingKeys(of: dataset))
    if dataset.source == .generated, engines.contains(where: { $0.base == .compressed }) {
      session.output.progress(
        "warning: generated values are random, and do not compress; give your own with --data-file")
    }
    // The plan cannot know the number of records in a file.
    session.pace.expect(seconds(dataset, n: Record.count) - seconds(dataset, n: dataset.count))
    let reads = try measurableReads(of: dataset, session)
    let suite = try EngineSuite(engines, session, matrix.repetitions, details: dataset.details(among: matrix.datasets))
    defer { suite.close() }
    let (loads, overwrites) = (writes.filter { $0.store != .loaded }, writes.filter { $0.store == .loaded })
    try session.run(
      loads.map(suite.step) + reads.map(suite.step) + overwrites.map(suite.step))
  }

  private func measurableReads(of dataset: Dataset, _ session: Session) throws -> [EngineRead] {
    let all = reads(of: dataset)
    let small = all.compactMap(\.memoryShare).filter { $0.bytes < MemoryShare.bytesMin }
    guard let least = small.map(\.value).min() else { return all }
    let needed = Double(Record.count) * Double(MemoryShare.bytesMin) / least / Double(Record.totalBytes)
    let cause =
      "the records have only \(readable(bytes: Record.totalBytes)), and a memory limit must be at least "
      + readable(bytes: MemoryShare.bytesMin)
    let remedy = "add --n \(Int(needed * 1.1 / 1_000) + 1)k to repeat them"
    let kept = all.filter { !($0.memoryShare.map(small.contains) ?? false) }
    guard !kept.isEmpty else { throw BenchError("\(cause): \(remedy)") }
    session.output.progress(
      "warning: \(cause); \(remedy). Skipped: \(small.map(\.summary).distinct.joined(separator: "; "))")
    return kept
  }
}

extension Setup<EngineName> {
  var engineSummary: String {
    let limit = server.memory.map { ["in \(readable(bytes: $0))"] } ?? []
    return
      ([label + ":", base.rawValue] + words + (program.map { ["from", $0] } ?? []) + limit
      + (directory.map { ["dir", $0] } ?? [])).joined(separator: " ")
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
