// The steps that run YCSB's workloads on engines and servers, which all have the same records.
import BenchDrivers
import Histogram
import NeedletailSystem

final class YCSBSuite {
  private let targets: [YCSBTarget]
  private var records: YCSBRecords
  private let operations: Int
  private let clients: Int
  private let popularity: YCSBPopularity
  /// The checksums of the current step, and the inserts that each of its clients has reached.
  private var checksums = Checksums()
  private var inserted = 0

  init(_ targets: [YCSBTarget], records: YCSBRecords, operations: Int, clients: Int) {
    (self.targets, self.records, self.operations, self.clients) = (targets, records, operations, clients)
    popularity = YCSBPopularity(records: records.count)
  }

  func load(for workloads: [YCSBWorkload]) throws {
    for target in targets {
      printError("\(target.label): \(readable(Double(records.count))) records to load")
      try target.load(records, 0..<records.count)
      if !target.canScan, workloads.contains(where: \.scans) {
        printError("\(target.label): has no key order; workloads with scans are skipped")
      }
    }
  }

  func step(_ workload: YCSBWorkload, repetitions: Int, seconds: Double) -> Step {
    let trials = targets.filter { $0.canScan || !workload.scans }.map { target in
      var fields = target.fields
      fields.add("test", workload.name)
      fields.add("mix", workload.mix)
      // `n` is the initial count, although inserts add records.
      fields.addRecords(count: records.count)
      fields.add("threads", clients)
      if let reads = target.reads { fields.add("reads", reads) }
      fields.add("config", target.configuration)
      return Trial(label: target.label, fields: fields, seconds: seconds, isRepeatable: !workload.inserts) {
        try self.measure(workload, target, $0)
      }
    }
    return Step(title: workload.name, repetitions: repetitions, trials: trials) { [self] in
      // Count only the inserts that every client reached. Later inserts overwrite the surplus.
      let added = records.count..<records.count + UInt64(inserted * clients)
      (records.count, inserted, checksums) = (added.upperBound, 0, Checksums())
      // Systems that skipped the workload still need the records that it inserted.
      for target in targets where workload.scans && !target.canScan { try target.load(records, added) }
    }
  }

  private func measure(_ workload: YCSBWorkload, _ target: YCSBTarget, _ repetition: Int) throws -> Trial.Attempt {
    let seed = UInt64(repetition) << 8 | UInt64(workload.name.utf8.first ?? 0)
    let plan = YCSBRun(
      operations: operations,
      clients: (0..<clients).map { YCSBClient(workload, records, popularity, number: $0, of: clients, seed: seed) })
    let before = Usage.start(server: 0)
    let result = try target.run(plan)
    var attempt = report(result, result.server?.usage ?? Usage(server: 0).since(before))
    inserted = result.inserted
    // A scan may or may not see the concurrent inserts of other clients.
    guard clients == 1 || !workload.scans else { return attempt }
    try checksums.check(result.checksum, of: "workload \(workload.name)", by: target.label)
    attempt.fields?.add(checksum: result.checksum)
    return attempt
  }

  private func report(_ result: YCSBResult, _ usage: Usage) -> Trial.Attempt {
    let all = result.latencies.values.reduce(into: makeLatencies()) { $0.add($1) }
    var line = JSONLine()
    line.add("operations", result.operations)
    line.add("ops_per_s", figure: result.rate)
    line.add("errors", 0)
    line.add(all)
    let operations = result.operationResults
    line.add("by_operation", operations.map(\.line))
    if let measurement = result.server {
      line.add("seconds", figure: Double(measurement.result.nanoseconds) / 1e9)
      line.add(measurement, writes: result.counts.filter(\.key.writes).values.reduce(0, +))
      line.add("server_cpu_us_per_request", figure: measurement.cost)
    }
    line.add("foreign_cpu", figure: usage.foreign)
    let steps = operations.map { "\($0.name) \($0.latencies.summary)" }.joined(separator: "; ")
    return Trial.Attempt(
      fields: line, text: padded(readable(result.rate), 10) + " operations/s   " + steps, disturbance: usage.disturbance
    )
  }
}
