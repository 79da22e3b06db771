// A system that YCSB runs on: an engine in this process, or a server. Closures hide its type. They are created where
// the concrete type is known, so that the generic loops behind them are specialized.

struct YCSBTarget {
  let label: String
  let configuration: String
  let canScan: Bool
  /// Inserts records, in the order of their numbers.
  let load: (YCSBRecords, Range<UInt64>) throws -> Void
  let run: (YCSBRun) throws -> YCSBResult
  let close: () -> Void
  /// The server's read consistency, if it has a choice.
  var reads: String?
  /// The fields of a result that name the configuration.
  var fields = JSONLine()
}

struct YCSBRun {
  var operations: Int
  var clients: [YCSBClient]
}

struct YCSBResult {
  var operations = 0
  /// The sum of the clients' rates.
  var rate = 0.0
  /// The checksum of all reads.
  var checksum: UInt64 = 0
  var latencies: [YCSBStep: Latencies] = [:]
  /// The lowest number of inserts of any client.
  var inserted = 0
  /// The count of each operation. The latencies of an engine cover only a sample.
  var counts: [YCSBStep: Int] = [:]
  var server: ServerDriver.ServerMeasurement?

  init() {}

  init(_ parts: [YCSBPart]) {
    for part in parts {
      operations += part.operations
      rate += Double(part.timed) * 1e9 / Double(part.nanoseconds)
      checksum &+= part.checksum
      for (step, some) in part.latencies { latencies[step, default: makeLatencies()].add(some) }
      counts.merge(part.counts, uniquingKeysWith: +)
    }
    inserted = parts.map { $0.counts[.insert] ?? 0 }.min() ?? 0
  }

  var operationResults: [OperationResult] {
    YCSBStep.allCases.compactMap { step in
      guard let latencies = latencies[step], let count = counts[step] else { return nil }
      return OperationResult(
        name: step.rawValue, requests: count, rate: rate * Double(count) / Double(operations), latencies: latencies)
    }
  }
}

/// The result of one client.
struct YCSBPart {
  var operations = 0
  /// Operations that count towards the rate, and their time.
  var timed = 0
  var nanoseconds: UInt64 = 0
  var checksum: UInt64 = 0
  var latencies: [YCSBStep: Latencies] = [:]
  var counts: [YCSBStep: Int] = [:]

  mutating func record(_ step: YCSBStep, _ elapsed: UInt64) {
    _ = latencies[step, default: makeLatencies()].record(elapsed)
  }
}
