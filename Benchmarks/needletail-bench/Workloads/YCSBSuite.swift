// Loads the same records into all engines and servers, runs the workloads interleaved, and writes results and a table.
import Histogram

struct YCSBSuite {
  private var records: YCSBRecords
  /// The initial record count. Results report it as `n`, although inserts add records.
  private let loaded: UInt64
  private let operations: Int
  private let clients: Int
  private let repetitions: Int
  private let output: Output
  private let popularity: YCSBPopularity
  private var rates: [String: [String: [Double]]] = [:]

  init(records: YCSBRecords, operations: Int, clients: Int, repetitions: Int, output: Output) {
    self.records = records
    loaded = records.count
    self.operations = operations
    self.clients = clients
    self.repetitions = repetitions
    self.output = output
    popularity = YCSBPopularity(records: records.count)
  }

  mutating func run(_ targets: [YCSBTarget], _ workloads: [YCSBWorkload]) throws {
    for target in targets {
      output.progress("\(target.label): \(readable(Double(records.count))) records to load")
      try target.load(records, 0..<records.count)
      if !target.canScan, workloads.contains(where: \.scans) {
        output.progress("\(target.label): has no key order; workloads with scans are skipped")
      }
    }
    for repetition in 1...repetitions {
      for workload in workloads {
        let before = records.count
        try measure(workload, targets.filter { $0.canScan || !workload.scans }, repetition)
        // Systems that skipped the workload still need the records that it inserted.
        for target in targets where workload.scans && !target.canScan {
          try target.load(records, before..<records.count)
        }
      }
    }
  }

  private mutating func measure(_ workload: YCSBWorkload, _ targets: [YCSBTarget], _ repetition: Int) throws {
    var first: (label: String, checksum: UInt64)?
    var inserted = 0
    for target in targets {
      let seed = UInt64(repetition) << 8 | UInt64(workload.name.utf8.first ?? 0)
      let plan = YCSBRun(
        operations: operations,
        clients: (0..<clients).map { YCSBClient(workload, records, popularity, number: $0, of: clients, seed: seed) })
      let before = Usage(server: 0)
      var result = try target.run(plan)
      // Record other processes' CPU time only for an engine. For a server, the figure would include the server itself.
      if target.kind == "engine" { result.foreignCPU = Usage(server: 0).since(before).foreign }
      inserted = result.inserted
      // A scan may or may not see the concurrent inserts of other clients.
      let isComparable = clients == 1 || !workload.scans
      try report(workload, target, repetition, result, isComparable)
      guard isComparable else { continue }
      if let first, first.checksum != result.checksum {
        throw BenchError("workload \(workload.name): \(first.label) and \(target.label) read different records")
      }
      first = (target.label, result.checksum)
    }
    // Count only the inserts that every client reached. Later inserts overwrite the surplus.
    records.count += UInt64(inserted * clients)
  }

  private mutating func report(
    _ workload: YCSBWorkload, _ target: YCSBTarget, _ repetition: Int, _ result: YCSBResult, _ isComparable: Bool
  ) throws {
    var all = makeLatencies()
    for some in result.latencies.values { all.add(some) }
    var line = JSONLine()
    line.add("suite", "ycsb")
    line.add(target.kind, target.name)
    line.add("label", target.label)
    line.add("test", workload.name)
    line.add("n", Int(loaded))
    line.add("value_bytes", Record.valueLength)
    line.add("threads", clients)
    line.add("rep", repetition)
    line.add("operations", result.operations)
    line.add("ops_per_s", figure: result.rate)
    line.add("errors", 0)
    if let reads = target.reads { line.add("reads", reads) }
    line.add(all, microseconds: false)
    let operations = result.operationResults
    // Tools that were written for 0.3.0 read these fields.
    for operation in operations {
      var part = JSONLine()
      part.add(operation.latencies, microseconds: false)
      line.add(operation.name, part)
    }
    line.add("by_operation", operations.map(\.line))
    if let measurement = result.server {
      line.add("seconds", figure: Double(measurement.result.nanoseconds) / 1e9)
      line.add(measurement, writes: result.counts.filter(\.key.writes).values.reduce(0, +))
      line.add("server_cpu_us_per_request", figure: measurement.cost)
    }
    if let foreign = result.foreignCPU { line.add("foreign_cpu", figure: foreign) }
    if isComparable { line.add("checksum", hex: result.checksum) }
    line.add("config", target.configuration)
    try output.result(line)
    let steps = operations.map { "\($0.name) \($0.latencies.summary)" }
    output.progress(
      padded("\(repetition)/\(repetitions) \(workload.name)", -8) + padded(target.label, -16)
        + padded(readable(result.rate), 10) + " operations/s   " + steps.joined(separator: "; "))
    rates[workload.name, default: [:]][target.label, default: []].append(result.rate)
  }

  func printTable(_ workloads: [YCSBWorkload], _ targets: [YCSBTarget]) {
    guard let base = targets.first?.label else { return }
    output.progress("")
    output.progress(
      "ycsb, n = \(loaded), \(counted("\(clients)", "client")), median of \(repetitions), operations/s and ratio to \(base)"
    )
    let ratios = Ratios(to: base, rates)
    let rows = workloads.map { workload in
      [workload.summary]
        + targets.map { target in
          let some = rates[workload.name]?[target.label] ?? []
          return some.isEmpty ? "–" : "\(readable(median(some)))  \(ratios.cell(workload.name, target.label))"
        }
    }
    for row in aligned([[""] + targets.map(\.label)] + rows) { output.progress(row) }
    if !ratios.legend.isEmpty { output.progress(ratios.legend) }
  }
}
