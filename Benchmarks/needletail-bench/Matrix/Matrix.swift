// A benchmark matrix: configurations × datasets × workloads × loads, the repetitions, and the main result to report.
import BenchDrivers
import BenchReports
import Foundation

struct Matrix {
  var name: String
  var question = ""
  /// Selects the main result. It is fixed before anything is measured.
  var ask = Ask()
  var subject: Subject
  var records = Records()
  var tests: [String] = []
  var workloadFile: YCSBFile?
  /// The numbers of keys per range.
  var limits: [Int]?
  var distributions: [Distribution]?
  /// The path of a file with the keys of the test `get`.
  var requests: String?
  var loads: [Load] = []
  var repetitions = 10
  var seconds = 1.0
  /// The operation count of a YCSB workload that does not run for `seconds`.
  var operations: Int?
  /// The time limit of the run, in seconds.
  var budget: Double?
  /// Settings that have no effect.
  var warnings: [String] = []

  struct Ask {
    var rate: Double?
    var latency = "p50"
    /// If set, an open loop without rates is a capacity search. For one with rates it is a goal.
    var limit: LatencyLimit?
  }

  /// The configurations. The first one is the baseline.
  enum Subject {
    case servers([Setup<ServerName>])
    case engines([Setup<EngineName>])
  }

  /// A nil field takes its value from the workload file or the default.
  struct Records {
    var counts: [UInt64]?
    var shapes: [RecordShape]?
    var keySizes: [Int]?
    var valueSizes: [ValueSizes]?
    var prefix: String?
    var source = Dataset.Source.generated
  }

  struct Load {
    var isOpen = false
    var connections = [1]
    var depth: [Int]?
    /// The rates of an open loop. If nil, they are chosen after a probe.
    var rates: [Double]?
    /// An engine's reader threads.
    var threads = [1]
    /// Divides the operation count of an engine's read tests.
    var thin = 1
    /// An engine's memory limits. Nil is no limit.
    var memoryShares: [MemoryShare?] = [nil]
    /// Selects among the matrix's read tests of engines. Nil selects all.
    var tests: [String]?
    /// Replaces the matrix's records, for engines.
    var records: Records?
    var withWriter = false
    /// Each combination of background loads is measured.
    var backgrounds: [[BackgroundLoad]] = [[]]
    /// Where `backgrounds` were given, for errors.
    var backgroundPlace = ""
    var restarts = false
    /// An engine's readers are processes instead of threads.
    var inProcesses = false
    /// The commits per second of an engine's writer. Nil for full speed.
    var commitRate: Int?
    var repetitions: Int?
    var seconds: Double?
    var clientThreads = [1]
    var isCold = [false]
    var interval: Double?
    var events: [ServerEvent] = []
    /// For the test `watch`, which uses `depth` as its window.
    var watchers = [1, 1_000, 10_000]
    var layouts = WatchLayout.allCases
    /// The load's line in the matrix file.
    var line: Int?

    func runs(_ test: String) -> Bool { tests?.contains(test) ?? true }

    var hasAutoRates: Bool { isOpen && rates == nil }
    var background: [BackgroundLoad] { backgrounds.joined().filter { $0.rate > 0 } }
  }

  /// Empty for a matrix of engines.
  var servers: [Setup<ServerName>] { if case .servers(let setups) = subject { setups } else { [] } }

  /// Whether a configuration or a load of engines has a memory limit.
  var limitsEngineMemory: Bool {
    guard case .engines(let engines) = subject else { return false }
    return engines.contains { $0.server.memory != nil } || loads.contains { $0.memoryShares != [nil] }
  }

  /// Whether it has a YCSB workload.
  var hasYCSBWorkloads: Bool { workloadFile != nil || tests.contains(where: YCSBMatrix.testNames.contains) }

  var labels: [String] {
    switch subject {
    case .servers(let setups): setups.map(\.label)
    case .engines(let setups): setups.map(\.label)
    }
  }

  /// The datasets of all loads that have a test to run.
  var datasets: [Dataset] {
    let used = loads.filter { tests.contains(where: $0.runs) }
    return used.dropFirst().reduce(datasets(of: used.first)) { all, load in
      all + datasets(of: load).filter { !all.contains($0) }
    }
  }

  func datasets(of load: Load?) -> [Dataset] {
    let records = load?.records ?? records
    let prefix = servers.contains(where: \.server.isTarget) ? records.prefix ?? Dataset.targetPrefix : records.prefix
    let shapes = records.shapes ?? [workloadFile != nil || servers.isEmpty && hasYCSBWorkloads ? .ycsb : .pods]
    var all = [Dataset(prefix: prefix, source: records.source)]
    all[0].requests = requests
    func vary<Value>(_ path: WritableKeyPath<Dataset, Value>, _ values: [Value]) {
      all = all.flatMap { dataset in
        values.map { value in
          var variant = dataset
          variant[keyPath: path] = value
          return variant
        }
      }
    }
    // A data file replaces all generated records.
    if case .file = records.source {
      all[0].shape = shapes.count == 1 ? shapes[0] : .pods
      all[0].resizesFile = records.counts != nil
      if let counts = records.counts { vary(\.count, counts) }
      return all
    }
    vary(\.shape, shapes)
    vary(\.count, records.counts ?? [workloadFile?.records ?? 100_000])
    vary(\.keySize, records.keySizes ?? [nil])
    vary(\.valueSize, records.valueSizes ?? [records.shapes == nil ? workloadFile?.valueSizes : nil])
    return all
  }

  /// The workloads for servers. A YCSB workload keeps its own distribution unless the matrix names one.
  var workloads: [ServerWorkload] {
    let named =
      tests.compactMap(ServerWorkload.init(name:)) + (workloadFile.map { [ServerWorkload($0.workload)] } ?? [])
    return named.flatMap { workload in
      let limits: [Int?] = workload.test?.row.limit.map { self.limits ?? [$0] } ?? [nil]
      return limits.flatMap { limit in
        (distributions ?? [workload.distribution]).map { distribution in
          var workload = workload
          (workload.limit, workload.distribution) = (limit, distribution)
          workload.replaysRequests = requests != nil && workload.test == .get
          return workload
        }
      }
    }
  }

  /// Sets the number of repetitions. A load that specifies fewer keeps its own number.
  mutating func limit(repetitions most: Int) {
    repetitions = most
    for i in loads.indices { loads[i].repetitions = loads[i].repetitions.map { min($0, most) } }
  }

  /// Keeps only the named configurations. The name of a configuration with axes selects all its variants.
  mutating func keep(only names: [String]) throws {
    let all = self.labels
    let labels = try names.flatMap { one in
      let found = all.contains(one) ? [one] : all.filter { $0.hasPrefix(one + " ") }
      if found.isEmpty {
        throw BenchError("unknown configuration '\(one)' in \(name); expected one of " + all.joined(separator: ", "))
      }
      return found
    }
    switch subject {
    case .servers(let setups): subject = .servers(setups.filter { labels.contains($0.label) })
    case .engines(let setups): subject = .engines(setups.filter { labels.contains($0.label) })
    }
  }

  /// Adds the matrix's fields to the header line.
  func describe(_ line: inout JSONLine) {
    line.add("matrix", name)
    line.add("question", question)
    var ask = JSONLine()
    if let rate = self.ask.rate { ask.add("rate", figure: rate) }
    ask.add("latency", self.ask.latency)
    if let limit = self.ask.limit { ask.add("within_ns", figure: limit.nanoseconds) }
    line.add("ask", ask)
  }
}
