// The timed loops of the read tests. Keys are generated in blocks before the clock starts, so a loop contains only the
// engine's work and the checksum. In every sixteenth block of gets, each operation is timed separately to sample the
// latencies. Those blocks are excluded from the throughput, because they include the cost of reading the clock.
import Histogram

/// The result of one thread.
struct Measurement {
  var operations: UInt64 = 0
  var nanoseconds: UInt64 = 0
  var checksum: UInt64 = 0
  /// The bytes written to the device during the test, if they were counted.
  var deviceBytes: Int?
  var latencies = makeLatencies()

  /// Operations per second of timed work.
  var rate: Double { nanoseconds == 0 ? .nan : Double(operations) * 1e9 / Double(nanoseconds) }
}

/// The inputs of a test other than the engine.
struct ReadPlan {
  var n: UInt64
  var rounds: Int
  var seed: UInt64
  var zipf: Zipf?

  /// Each thread or process of a test has its own seed.
  static func seed(_ seed: UInt64, ofReader index: Int) -> UInt64 { seed &+ UInt64(index) &* 0x1_0000 }
}

enum ReadTest: String, CaseIterable, Codable {
  case get, getfresh, getsame, multiget, zipf, miss, scan100, full, count

  /// The default tests. The others run only if the user names them.
  static let usual = allCases.filter { $0 != .getsame }

  static let zipfTheta = 0.99
  static let transactionLength = 1_000
  static let group = 16
  static let scanLength = 100
  private static let samplePeriod = 16

  /// The number of rounds per thread. A round is a block of gets or scans, a full scan, or a count.
  func rounds(_ n: UInt64) -> Int {
    switch self {
    case .get, .getfresh, .multiget, .zipf, .miss: Int(min(max(n, 64_000), 1_000_000)) / Self.transactionLength
    case .getsame: 5 * Self.get.rounds(n)
    case .scan100: Int(min(max(n / 50, 640), 20_000)) / Self.transactionBlock
    case .full: 3
    case .count: 64
    }
  }

  private static let transactionBlock = 10

  var unit: String {
    switch self {
    case .get, .getfresh, .getsame, .multiget, .zipf, .miss: "keys"
    case .scan100, .full: "records"
    case .count: "counts"
    }
  }

  /// Runs the test on one reader. The keys depend only on the plan.
  func run<Reader: EngineReader & ~Copyable>(_ reader: inout Reader, _ plan: ReadPlan) throws -> Measurement {
    let (n, rounds) = (plan.n, plan.rounds)
    var rng = Rng(seed: plan.seed)
    let scatter = Permutation(count: n)
    let length = Self.transactionLength
    switch self {
    case .get:
      return try Self.gets(&reader, rounds) { keys in
        for i in 0..<length { keys.set(i, number: 2 * rng.below(n)) }
      }
    case .zipf:
      guard let zipf = plan.zipf else { throw BenchError("zipf has no distribution") }
      return try Self.gets(&reader, rounds) { keys in
        for i in 0..<length { keys.set(i, number: 2 * scatter(zipf.rank(&rng))) }
      }
    case .miss:
      return try Self.gets(&reader, rounds, finds: false) { keys in
        for i in 0..<length { keys.set(i, number: 2 * rng.below(n) + 1) }
      }
    case .getfresh:
      return try Self.freshGets(&reader, rounds) { keys in
        for i in 0..<length { keys.set(i, number: 2 * rng.below(n)) }
      }
    case .getsame:
      // This get has no cache misses, so memory latency does not hide the cost of the transaction.
      return try Self.freshGets(&reader, rounds) { keys in
        for i in 0..<length { keys.set(i, number: 2 * (n / 2)) }
      }
    case .multiget:
      return try Self.groups(&reader, rounds) { keys in
        for i in 0..<length { keys.set(i, number: 2 * rng.below(n)) }
      }
    case .scan100:
      return try Self.scans(&reader, rounds) { keys in
        var records = 0
        for i in 0..<Self.transactionBlock {
          let id = rng.below(n)
          keys.set(i, number: 2 * id)
          records += min(Self.scanLength, Int(n - id))
        }
        return records
      }
    case .full: return try Self.fullScans(&reader, rounds, n: n)
    case .count: return try Self.counts(&reader, rounds, n: n, &rng)
    }
  }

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
  private static func gets<Reader: EngineReader & ~Copyable>(
    _ reader: inout Reader, _ rounds: Int, finds: Bool = true, _ prepare: (KeyBlock) -> Void
  ) throws -> Measurement {
    let keys = KeyBlock(capacity: transactionLength)
    var result = Measurement()
    var total = Tally()
    for round in 0..<rounds {
      prepare(keys)
      if round % samplePeriod == 1 {
        try reader.transaction { transaction in
          for i in 0..<transactionLength {
            let before = nanoseconds()
            total.add(try transaction.get(keys.key(i)))
            _ = result.latencies.record(nanoseconds() &- before)
          }
        }
      } else {
        let bytes = keys.key(0)
        let before = nanoseconds()
        let tally = try reader.transaction { transaction in
          var tally = Tally()
          var offset = 0
          while offset < transactionLength &* Record.keyLength {
            tally.add(try transaction.get(bytes + offset))
            offset &+= Record.keyLength
          }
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
  private static func freshGets<Reader: EngineReader & ~Copyable>(
    _ reader: inout Reader, _ rounds: Int, _ prepare: (KeyBlock) -> Void
  ) throws -> Measurement {
    let keys = KeyBlock(capacity: transactionLength)
    var result = Measurement()
    var total = Tally()
    for round in 0..<rounds {
      prepare(keys)
      if round % samplePeriod == 1 {
        for i in 0..<transactionLength {
          let before = nanoseconds()
          total.add(try reader.transaction { try $0.get(keys.key(i)) })
          _ = result.latencies.record(nanoseconds() &- before)
        }
      } else {
        let bytes = keys.key(0)
        let before = nanoseconds()
        var tally = Tally()
        var offset = 0
        while offset < transactionLength &* Record.keyLength {
          tally.add(try reader.transaction { try $0.get(bytes + offset) })
          offset &+= Record.keyLength
        }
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
  private static func groups<Reader: EngineReader & ~Copyable>(
    _ reader: inout Reader, _ rounds: Int, _ prepare: (KeyBlock) -> Void
  ) throws -> Measurement {
    let keys = KeyBlock(capacity: transactionLength)
    let groupCount = transactionLength / group
    var result = Measurement()
    var total = Tally()
    for round in 0..<rounds {
      prepare(keys)
      if round % samplePeriod == 1 {
        try reader.transaction { transaction in
          for i in 0..<groupCount {
            let before = nanoseconds()
            let found = try transaction.multiget(keys.key(i * group), count: group)
            _ = result.latencies.record(nanoseconds() &- before)
            total.add(found)
          }
        }
      } else {
        let before = nanoseconds()
        let tally = try reader.transaction { transaction in
          var tally = Tally()
          for i in 0..<groupCount { tally.add(try transaction.multiget(keys.key(i &* group), count: group)) }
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

  /// Ten scans per transaction. The rate counts records, and each latency covers a whole scan. `prepare` returns the
  /// expected number of records.
  @inline(__always)
  private static func scans<Reader: EngineReader & ~Copyable>(
    _ reader: inout Reader, _ rounds: Int, _ prepare: (KeyBlock) -> Int
  ) throws -> Measurement {
    let keys = KeyBlock(capacity: transactionBlock)
    var result = Measurement()
    var wanted = 0
    for _ in 0..<rounds {
      wanted += prepare(keys)
      try reader.transaction { transaction in
        for i in 0..<transactionBlock {
          let before = nanoseconds()
          let (records, sum) = try transaction.scan(from: keys.key(i), limit: scanLength)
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
  private static func fullScans<Reader: EngineReader & ~Copyable>(
    _ reader: inout Reader, _ rounds: Int, n: UInt64
  ) throws -> Measurement {
    let key = KeyBlock(capacity: 1)
    key.set(0, number: 0)
    var result = Measurement()
    for _ in 0..<rounds {
      let before = nanoseconds()
      let (records, sum) = try reader.transaction { try $0.scan(from: key.key(0), limit: .max) }
      let elapsed = nanoseconds() &- before
      try expect(records, Int(n), "records")
      result.nanoseconds &+= elapsed
      result.operations &+= UInt64(records)
      result.checksum &+= sum
      _ = result.latencies.record(elapsed)
    }
    return result
  }

  /// Counts random ranges, each with a tenth of the records.
  @inline(__always)
  private static func counts<Reader: EngineReader & ~Copyable>(
    _ reader: inout Reader, _ rounds: Int, n: UInt64, _ rng: inout Rng
  ) throws -> Measurement {
    let keys = KeyBlock(capacity: 2)
    var result = Measurement()
    for _ in 0..<rounds {
      let first = rng.below(max(n - n / 10, 1))
      keys.set(0, number: 2 * first)
      keys.set(1, number: 2 * (first + n / 10))
      let before = nanoseconds()
      let count = try reader.transaction { try $0.count(from: keys.key(0), to: keys.key(1)) }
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
