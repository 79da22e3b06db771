// A system that YCSB runs on: an engine in this process, or a server. Closures hide its type. They are created where
// the concrete type is known, so that the generic loops behind them are specialized.

package struct YCSBTarget {
  package let label: String
  package let configuration: String
  package let canScan: Bool
  /// Inserts records, in the order of their numbers.
  package let load: (YCSBRecords, Range<UInt64>) throws -> Void
  package let run: (YCSBRun) throws -> YCSBResult
  package let close: () -> Void
  /// The server's read consistency, if it has a choice.
  package var reads: String?
  /// The fields of a result that name the configuration.
  package var fields = JSONLine()
}

package struct YCSBRun {
  package var operations: Int
  package var clients: [YCSBClient]

  package init(operations: Int, clients: [YCSBClient]) {
    (self.operations, self.clients) = (operations, clients)
  }
}

package struct YCSBResult {
  package var operations = 0
  /// The sum of the clients' rates.
  package var rate = 0.0
  /// The checksum of all reads.
  package var checksum: UInt64 = 0
  package var latencies: [YCSBStep: Latencies] = [:]
  /// The lowest number of inserts of any client.
  package var inserted = 0
  /// The count of each operation. The latencies of an engine cover only a sample.
  package var counts: [YCSBStep: Int] = [:]
  package var server: ServerDriver.ServerMeasurement?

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

  package var operationResults: [OperationResult] {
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
