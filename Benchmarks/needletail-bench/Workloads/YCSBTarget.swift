// What the workloads run on: an engine in this process, or a server. Closures hide the types, because the loops behind them are generic and
// compiled once for each: the compiler does that where a type is named.

struct YCSBTarget {
  let label: String
  /// "engine" or "server", and which one.
  let kind: String
  let name: String
  let configuration: String
  let canScan: Bool
  /// Inserts records, in the order of their numbers.
  let load: (YCSBRecords, Range<UInt64>) throws -> Void
  let run: (YCSBRun) throws -> YCSBResult
  let close: () -> Void
  /// The consistency of a server's reads, where it has a choice.
  var reads: String?
}

struct YCSBRun {
  var operations: Int
  var clients: [YCSBClient]
}

struct YCSBResult {
  var operations = 0
  /// The sum of the clients' rates.
  var rate = 0.0
  /// Of all that was read.
  var checksum: UInt64 = 0
  var latencies: [YCSBStep: Latencies] = [:]
  /// Of the client that inserted fewest.
  var inserted = 0
  var serverNanoseconds: UInt64?
  var foreignCPU: Double?

  init() {}

  init(_ parts: [YCSBPart]) {
    for part in parts {
      operations += part.operations
      rate += Double(part.timed) * 1e9 / Double(part.nanoseconds)
      checksum &+= part.checksum
      for (step, some) in part.latencies { latencies[step, default: makeLatencies()].add(some) }
    }
    inserted = parts.map(\.inserted).min() ?? 0
  }
}

/// What one client did.
struct YCSBPart {
  var operations = 0
  /// Operations that count towards the rate, and their time.
  var timed = 0
  var nanoseconds: UInt64 = 0
  var checksum: UInt64 = 0
  var latencies: [YCSBStep: Latencies] = [:]
  var inserted = 0

  mutating func record(_ step: YCSBStep, _ elapsed: UInt64) {
    _ = latencies[step, default: makeLatencies()].record(elapsed)
  }
}
