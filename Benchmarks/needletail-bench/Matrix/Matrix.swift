// What a matrix asks: configurations × datasets × workloads × loads, how often, and what its first answer is to be about.
import Foundation

struct Matrix {
  var name: String
  var question = ""
  /// What the answer at the end is about, chosen before anything is measured.
  var ask = Ask()
  var subject: Subject
  var records = Records()
  var tests: [String] = []
  var workloadFile: YCSBFile?
  /// Keys of a range.
  var limits: [Int]?
  var distributions: [Distribution]?
  var loads: [Load] = []
  var repetitions = 10
  var seconds = 1.0
  /// Of a YCSB workload that runs for a number of operations instead of `seconds`.
  var operations: Int?
  /// In seconds.
  var budget: Double?
  /// Settings that have no effect.
  var warnings: [String] = []

  struct Ask {
    var rate: Double?
    var latency = "p50"
  }

  /// The first one is the baseline.
  enum Subject {
    case servers([Setup<ServerName>])
    case engines([Setup<EngineName>])
  }

  /// Nil where the workload file or the default decides.
  struct Records {
    var counts: [UInt64]?
    var shape: RecordShape?
    var keySizes: [Int]?
    var valueSizes: [Int]?
    var prefix: String?
    var source = Dataset.Source.generated
  }

  struct Load {
    var isOpen = false
    var connections = [1]
    var depth: [Int]?
    /// Of an open loop; nil: chosen after a probe.
    var rates: [Double]?
    /// Of an engine.
    var threads = [1]
    /// An engine does one in so many of the operations of a reading test.
    var thin = 1
    var besideWriter = false
    /// Each of an engine's `threads` is a process.
    var inProcesses = false
    /// The commits per second of an engine's writer. Nil for full speed.
    var commitRate: Int?
    var repetitions: Int?
    var seconds: Double?
    var clientThreads = [1]
    var isCold = [false]
    var interval: Double?
    var events: [ServerEvent] = []
    /// Of the test `watch`, whose window is `depth`.
    var watchers = [1, 1_000, 10_000]
    var layouts = WatchLayout.allCases
    /// In the matrix file.
    var line: Int?
  }

  /// Empty for a matrix of engines.
  var servers: [Setup<ServerName>] { if case .servers(let setups) = subject { setups } else { [] } }

  /// Whether it has a YCSB workload.
  var hasMixes: Bool { workloadFile != nil || tests.contains(where: YCSBMatrix.testNames.contains) }

  var labels: [String] {
    switch subject {
    case .servers(let setups): setups.map(\.label)
    case .engines(let setups): setups.map(\.label)
    }
  }

  var datasets: [Dataset] {
    let prefix = servers.contains(where: \.server.isTarget) ? records.prefix ?? Dataset.targetPrefix : records.prefix
    let shape = records.shape ?? (workloadFile != nil || servers.isEmpty && hasMixes ? .ycsb : .pods)
    let keySizes: [Int?] = records.keySizes ?? [nil]
    let valueSizes: [Int?] = records.valueSizes ?? [records.shape == nil ? workloadFile?.valueSize : nil]
    return (records.counts ?? [workloadFile?.records ?? 100_000]).flatMap { count in
      keySizes.flatMap { keySize in
        valueSizes.map {
          Dataset(count: count, shape: shape, keySize: keySize, valueSize: $0, prefix: prefix, source: records.source)
        }
      }
    }
  }

  /// Of servers. A YCSB workload has its own distribution unless the matrix names one.
  var workloads: [ServerWorkload] {
    let named =
      tests.compactMap(ServerWorkload.init(name:)) + (workloadFile.map { [ServerWorkload($0.workload)] } ?? [])
    return named.flatMap { workload in
      let limits: [Int?] = workload.test == .range ? limits ?? [100] : [nil]
      return limits.flatMap { limit in
        (distributions ?? [workload.distribution]).map { distribution in
          var workload = workload
          (workload.limit, workload.distribution) = (limit, distribution)
          return workload
        }
      }
    }
  }

  /// Loads that name fewer keep theirs.
  mutating func limit(repetitions most: Int) {
    repetitions = most
    for i in loads.indices { loads[i].repetitions = loads[i].repetitions.map { min($0, most) } }
  }

  /// Leaves out all configurations but these. The name of a configuration with axes stands for all its variants.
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

  /// For the first line of the results.
  func describe(_ line: inout JSONLine) {
    line.add("matrix", name)
    line.add("question", question)
    var ask = JSONLine()
    if let rate = self.ask.rate { ask.add("rate", figure: rate) }
    ask.add("latency", self.ask.latency)
    line.add("ask", ask)
  }
}
