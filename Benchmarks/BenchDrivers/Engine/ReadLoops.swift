// The timed loops of the read tests. Keys are generated in blocks before the clock starts, so a loop contains only the
// engine's work and the checksum. In every sixteenth block of gets, each operation is timed separately to sample the
// latencies. Those blocks are excluded from the throughput, because they include the cost of reading the clock.
import Histogram

/// The result of one thread.
package struct Measurement {
  package var operations: UInt64 = 0
  package var nanoseconds: UInt64 = 0
  package var checksum: UInt64 = 0
  /// The bytes written to the device during the test, if they were counted.
  package var deviceBytes: Int?
  package var latencies = makeLatencies()

  /// Operations per second of timed work.
  package var rate: Double { nanoseconds == 0 ? .nan : Double(operations) * 1e9 / Double(nanoseconds) }
}

/// The inputs of a test other than the engine.
package struct ReadPlan {
  package var n: UInt64
  var rounds: Int
  package var seed: UInt64
  var zipf: Zipf?

  /// Each thread or process of a test has its own seed.
  package static func seed(_ seed: UInt64, ofReader index: Int) -> UInt64 { seed &+ UInt64(index) &* 0x1_0000 }
}

extension ReadTest {
  /// Runs the test on one reader. The keys depend only on the plan.
  package func run<Reader: EngineReader & ~Copyable>(_ reader: inout Reader, _ plan: ReadPlan) throws -> Measurement {
    let (block, next) = (
      try KeyBlock(capacity: ReadLoop.transactionLength), keys.ids(n: plan.n, seed: plan.seed, plan.zipf)
    )
    defer { withExtendedLifetime(block) {} }
    let prepare = { block.fill(ReadLoop.transactionLength, areMissing: keys == .missing) { _ in next() } }
    return switch loop {
    case .gets: try ReadLoop.gets(&reader, plan.rounds, finds: keys != .missing, seeks: false, prepare)
    case .seeks: try ReadLoop.gets(&reader, plan.rounds, finds: true, seeks: true, prepare)
    case .freshGets: try ReadLoop.freshGets(&reader, plan.rounds, prepare)
    case .multigets: try ReadLoop.multigets(&reader, plan.rounds, prepare)
    case .scans: try ReadLoop.scans(&reader, plan, block, next)
    case .fullScans: try ReadLoop.fullScans(&reader, plan, first: block.key(0))
    case .counts: try ReadLoop.counts(&reader, plan, block)
    }
  }
}

/// An enumeration instead of closures, so that each loop is specialized for each engine.
enum ReadLoop {
  case gets, seeks, freshGets, multigets, scans, fullScans, counts

  static let transactionLength = 1_000
  private static let group = 16
  private static let scanLength = 100
  private static let scansPerTransaction = 10
  private static let samplePeriod = 16

  /// Rejects a store with other records than expected: its results would be attributed to the wrong dataset.
  private static func expect(_ found: Int, _ wanted: Int, _ what: String) throws {
    if found != wanted {
      throw BenchError("found \(found) \(what), expected \(wanted): the store contains other records")
    }
  }

  /// The number of keys found, and the sum of their digests.
  private struct Tally {
    var found = 0
    var sum: UInt64 = 0

    @inline(__always)
    mutating func add(_ digest: UInt64?) {
      guard let digest else { return }
      found &+= 1
      sum &+= digest
    }

    @inline(__always)
    mutating func add(_ other: (found: Int, sum: UInt64)) {
      found &+= other.found
      sum &+= other.sum
    }
  }

  @inline(__always)
  fileprivate static func gets<Reader: EngineReader & ~Copyable>(
    _ reader: inout Reader, _ rounds: Int, finds: Bool, seeks: Bool, _ prepare: () -> UnsafeBufferPointer<Bytes>
  ) throws -> Measurement {
    var result = Measurement()
    var total = Tally()
    for round in 0..<rounds {
      let keys = prepare()
      if round % samplePeriod == 1 {
        try reader.transaction { transaction in
          for i in 0..<transactionLength {
            let before = nanoseconds()
            total.add(try seeks ? transaction.seek(keys[i]) : transaction.get(keys[i]))
            _ = result.latencies.record(nanoseconds() &- before)
          }
        }
      } else {
        let before = nanoseconds()
        let tally = try reader.transaction { transaction in
          var tally = Tally()
          for key in keys { tally.add(try seeks ? transaction.seek(key) : transaction.get(key)) }
          return tally
        }
        result.nanoseconds &+= nanoseconds() &- before
        result.operations &+= UInt64(transactionLength)
        total.add((tally.found, tally.sum))
      }
    }
    try expect(total.found, finds ? rounds * transactionLength : 0, "keys")
    result.checksum = total.sum
    return result
  }

  @inline(__always)
  fileprivate static func freshGets<Reader: EngineReader & ~Copyable>(
    _ reader: inout Reader, _ rounds: Int, _ prepare: () -> UnsafeBufferPointer<Bytes>
  ) throws -> Measurement {
    var result = Measurement()
    var total = Tally()
    for round in 0..<rounds {
      let keys = prepare()
      if round % samplePeriod == 1 {
        for i in 0..<transactionLength {
          let before = nanoseconds()
          total.add(try reader.transaction { try $0.get(keys[i]) })
          _ = result.latencies.record(nanoseconds() &- before)
        }
      } else {
        let before = nanoseconds()
        var tally = Tally()
        for key in keys { tally.add(try reader.transaction { try $0.get(key) }) }
        result.nanoseconds &+= nanoseconds() &- before
        result.operations &+= UInt64(transactionLength)
        total.add((tally.found, tally.sum))
      }
    }
    try expect(total.found, rounds * transactionLength, "keys")
    result.checksum = total.sum
    return result
  }

  /// Multigets of sixteen keys. Each latency covers a whole multiget.
  @inline(__always)
  fileprivate static func multigets<Reader: EngineReader & ~Copyable>(
    _ reader: inout Reader, _ rounds: Int, _ prepare: () -> UnsafeBufferPointer<Bytes>
  ) throws -> Measurement {
    let groupCount = transactionLength / group
    var result = Measurement()
    var total = Tally()
    for round in 0..<rounds {
      let keys = prepare()
      if round % samplePeriod == 1 {
        try reader.transaction { transaction in
          for i in 0..<groupCount {
            let before = nanoseconds()
            let found = try transaction.multiget(keys.extracting(i * group..<(i + 1) * group))
            _ = result.latencies.record(nanoseconds() &- before)
            total.add(found)
          }
        }
      } else {
        let before = nanoseconds()
        let tally = try reader.transaction { transaction in
          var tally = Tally()
          for i in 0..<groupCount {
            tally.add(try transaction.multiget(keys.extracting(i &* group..<(i &+ 1) &* group)))
          }
          return tally
        }
        result.nanoseconds &+= nanoseconds() &- before
        result.operations &+= UInt64(groupCount * group)
        total.add((tally.found, tally.sum))
      }
    }
    try expect(total.found, rounds * groupCount * group, "keys")
    result.checksum = total.sum
    return result
  }

  /// Ten scans per transaction. The rate counts records, and each latency covers a whole scan.
  @inline(__always)
  fileprivate static func scans<Reader: EngineReader & ~Copyable>(
    _ reader: inout Reader, _ plan: ReadPlan, _ block: KeyBlock, _ next: () -> UInt64
  ) throws -> Measurement {
    var result = Measurement()
    var wanted = 0
    for _ in 0..<plan.rounds {
      let keys = block.fill(scansPerTransaction) { _ in
        let id = next()
        wanted += min(scanLength, Int(plan.n - id))
        return id
      }
      try reader.transaction { transaction in
        for key in keys {
          let before = nanoseconds()
          let (records, sum) = try transaction.scan(from: key, limit: scanLength)
          let elapsed = nanoseconds() &- before
          _ = result.latencies.record(elapsed)
          result.nanoseconds &+= elapsed
          result.operations &+= UInt64(records)
          result.checksum &+= sum
        }
      }
    }
    try expect(Int(result.operations), wanted, "records")
    return result
  }

  @inline(__always)
  fileprivate static func fullScans<Reader: EngineReader & ~Copyable>(
    _ reader: inout Reader, _ plan: ReadPlan, first: Bytes
  ) throws -> Measurement {
    var result = Measurement()
    for _ in 0..<plan.rounds {
      let before = nanoseconds()
      let (records, sum) = try reader.transaction { try $0.scan(from: first, limit: .max) }
      let elapsed = nanoseconds() &- before
      try expect(records, Int(plan.n), "records")
      result.nanoseconds &+= elapsed
      result.operations &+= UInt64(records)
      result.checksum &+= sum
      _ = result.latencies.record(elapsed)
    }
    return result
  }

  /// Counts random ranges, each with a tenth of the records.
  @inline(__always)
  fileprivate static func counts<Reader: EngineReader & ~Copyable>(
    _ reader: inout Reader, _ plan: ReadPlan, _ block: KeyBlock
  ) throws -> Measurement {
    let n = plan.n
    var (result, rng) = (Measurement(), Rng(seed: plan.seed))
    for _ in 0..<plan.rounds {
      let first = rng.below(max(n - n / 10, 1))
      let keys = block.fill(2) { first + UInt64($0) * (n / 10) }
      let before = nanoseconds()
      let count = try reader.transaction { try $0.count(from: keys[0], to: keys[1]) }
      let elapsed = nanoseconds() &- before
      try expect(Int(count), Int(n / 10), "keys")
      result.nanoseconds &+= elapsed
      result.operations &+= 1
      result.checksum &+= count &* 31 &+ first
      _ = result.latencies.record(elapsed)
    }
    return result
  }
}

extension EngineTransaction where Self: ~Copyable & ~Escapable {
  @inline(__always)
  fileprivate func seek(_ key: Bytes) throws -> UInt64? {
    let (records, sum) = try scan(from: key, limit: 1)
    return records > 0 ? sum : nil
  }
}
