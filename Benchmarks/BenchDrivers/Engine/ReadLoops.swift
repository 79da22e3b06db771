// The timed loops of the read tests. Keys are generated in blocks before the clock starts, so a loop contains only the
// engine's work and the checksum.
//
// Warm latencies are sampled: in every sixteenth block of gets, each operation is timed separately. Those blocks are
// excluded from the throughput, because they include the cost of reading the clock. A sample would miss the first
// reads of a store that is not warm, so there each operation is timed, and counts towards the throughput.
import Histogram

/// The result of one thread.
package struct Measurement {
  package var operations: UInt64 = 0
  package var nanoseconds: UInt64 = 0
  package var checksum: UInt64 = 0
  /// The bytes written to the device during the test, if they were counted.
  package var deviceBytes: Int?
  /// The bytes that the whole process read from disk during the test. Only its first thread reports them.
  package var diskBytesRead = 0
  /// The gets of a loop of single gets, including the sampled ones, and those that found no record.
  package var gets = 0
  package var misses = 0
  package var latencies = makeLatencies()

  /// Operations per second of timed work.
  package var rate: Double { nanoseconds == 0 ? .nan : Double(operations) * 1e9 / Double(nanoseconds) }

  /// Adds one timed call. It counts towards the rate unless it `isSample`.
  @inline(__always)
  fileprivate mutating func record(_ elapsed: UInt64, operations count: Int = 1, isSample: Bool = false) {
    // The histogram would drop a longer time, such as that of a full scan from a slow disk.
    _ = latencies.record(min(elapsed, latencies.highestTrackableValue))
    if isSample { return }
    nanoseconds &+= elapsed
    operations &+= UInt64(count)
  }
}

/// The inputs of a test other than the engine.
package struct ReadPlan {
  package var n: UInt64
  var rounds: Int
  package var seed: UInt64
  var zipf: Zipf?
  var isSampled = true
  /// This reader's part of the gets, if each key is read once. It replaces `rounds`.
  var share: Range<Int>?
  /// This reader's part of a requests file: see `Requests.cursor`.
  var requests = (reader: 0, readers: 1, skipped: 0)

  fileprivate func timesEachOperation(in round: Int) -> Bool { !isSampled || round % 16 == 1 }

  /// When an operation's time starts. Beginning a transaction can read the disk too, so that counts towards its first.
  @inline(__always)
  fileprivate func start(of index: Int, transaction begun: UInt64) -> UInt64 {
    index == 0 && !isSampled ? begun : nanoseconds()
  }

  /// Each thread or process of a test has its own seed.
  package static func seed(_ seed: UInt64, ofReader index: Int) -> UInt64 { seed &+ UInt64(index) &* 0x1_0000 }
}

extension ReadTest {
  /// Runs the test on one reader. The keys depend only on the plan.
  package func run<Reader: EngineReader & ~Copyable>(_ reader: inout Reader, _ plan: ReadPlan) throws -> Measurement {
    let block = try KeyBlock(capacity: ReadLoop.transactionLength)
    defer { withExtendedLifetime(block) {} }
    let next = keys.ids(n: plan.n, seed: plan.seed, plan.zipf, skipped: UInt64(plan.share?.lowerBound ?? 0))
    var cursor = requests?.cursor(
      reader: plan.requests.reader, of: plan.requests.readers, skipped: plan.requests.skipped)
    var absent = 0
    let prepare = { count in
      block.fill(count, areMissing: keys == .missing) { _ in
        let id = cursor?.next() ?? next()
        if keys == .missing || Record.isAbsent(id) { absent += 1 }
        return id
      }
    }
    let result =
      switch loop {
      case .gets: try ReadLoop.gets(&reader, plan, seeks: false, prepare)
      case .seeks: try ReadLoop.gets(&reader, plan, seeks: true, prepare)
      case .freshGets: try ReadLoop.freshGets(&reader, plan, prepare)
      case .multigets(let group): try ReadLoop.multigets(&reader, plan, group: group, prepare)
      case .scans(let length): try ReadLoop.scans(&reader, plan, length: length, block, next)
      case .fullScans: try ReadLoop.fullScans(&reader, plan, first: block.key(0))
      case .counts: try ReadLoop.counts(&reader, plan, block)
      }
    try ReadLoop.expect(result.gets - result.misses, result.gets - absent, "keys")
    return result
  }
}

/// An enumeration instead of closures, so that each loop is specialized for each engine.
enum ReadLoop {
  case gets, seeks, freshGets, fullScans, counts
  case multigets(_ keys: Int)
  case scans(_ records: Int)

  static let transactionLength = 1_000

  /// Rejects a store with other records than expected: its results would be attributed to the wrong dataset.
  fileprivate static func expect(_ found: Int, _ wanted: Int, _ what: String) throws {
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
    _ reader: inout Reader, _ plan: ReadPlan, seeks: Bool, _ prepare: (Int) -> UnsafeBufferPointer<Bytes>
  ) throws -> Measurement {
    var result = Measurement()
    var total = Tally()
    let count = plan.share?.count ?? plan.rounds * transactionLength
    for (round, start) in stride(from: 0, to: count, by: transactionLength).enumerated() {
      let keys = prepare(min(transactionLength, count - start))
      if plan.timesEachOperation(in: round) {
        let begun = nanoseconds()
        try reader.transaction { transaction in
          for i in keys.indices {
            let before = plan.start(of: i, transaction: begun)
            total.add(try seeks ? transaction.seek(keys[i]) : transaction.get(keys[i]))
            result.record(nanoseconds() &- before, isSample: plan.isSampled)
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
        result.operations &+= UInt64(keys.count)
        total.add((tally.found, tally.sum))
      }
    }
    (result.gets, result.misses, result.checksum) = (count, count - total.found, total.sum)
    return result
  }

  @inline(__always)
  fileprivate static func freshGets<Reader: EngineReader & ~Copyable>(
    _ reader: inout Reader, _ plan: ReadPlan, _ prepare: (Int) -> UnsafeBufferPointer<Bytes>
  ) throws -> Measurement {
    var result = Measurement()
    var total = Tally()
    for round in 0..<plan.rounds {
      let keys = prepare(transactionLength)
      if plan.timesEachOperation(in: round) {
        for i in 0..<transactionLength {
          let before = nanoseconds()
          total.add(try reader.transaction { try $0.get(keys[i]) })
          result.record(nanoseconds() &- before, isSample: plan.isSampled)
        }
      } else {
        let before = nanoseconds()
        var tally = Tally()
        for key in keys { tally.add(try reader.transaction { try $0.get(key) }) }
        result.nanoseconds &+= nanoseconds() &- before
        result.operations &+= UInt64(keys.count)
        total.add((tally.found, tally.sum))
      }
    }
    try expect(total.found, plan.rounds * transactionLength, "keys")
    result.checksum = total.sum
    return result
  }

  /// The rate counts keys, and each latency covers a whole multiget.
  @inline(__always)
  fileprivate static func multigets<Reader: EngineReader & ~Copyable>(
    _ reader: inout Reader, _ plan: ReadPlan, group: Int, _ prepare: (Int) -> UnsafeBufferPointer<Bytes>
  ) throws -> Measurement {
    let groupCount = transactionLength / group
    var result = Measurement()
    var total = Tally()
    for round in 0..<plan.rounds {
      let keys = prepare(transactionLength)
      if plan.timesEachOperation(in: round) {
        let begun = nanoseconds()
        try reader.transaction { transaction in
          for i in 0..<groupCount {
            let before = plan.start(of: i, transaction: begun)
            let found = try transaction.multiget(keys.extracting(i * group..<(i + 1) * group))
            result.record(nanoseconds() &- before, operations: group, isSample: plan.isSampled)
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
    try expect(total.found, plan.rounds * groupCount * group, "keys")
    result.checksum = total.sum
    return result
  }

  /// The rate counts records, and each latency covers a whole scan.
  @inline(__always)
  fileprivate static func scans<Reader: EngineReader & ~Copyable>(
    _ reader: inout Reader, _ plan: ReadPlan, length: Int, _ block: KeyBlock, _ next: () -> UInt64
  ) throws -> Measurement {
    var result = Measurement()
    var wanted = 0
    for _ in 0..<plan.rounds {
      let keys = block.fill(max(1, transactionLength / length)) { _ in
        let id = next()
        wanted += min(length, Int(plan.n - id))
        return id
      }
      let begun = nanoseconds()
      try reader.transaction { transaction in
        for (i, key) in keys.enumerated() {
          let before = plan.start(of: i, transaction: begun)
          let (records, sum) = try transaction.scan(from: key, limit: length)
          result.record(nanoseconds() &- before, operations: records)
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
      result.record(nanoseconds() &- before, operations: records)
      try expect(records, Int(plan.n), "records")
      result.checksum &+= sum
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
      result.record(nanoseconds() &- before)
      try expect(Int(count), Int(n / 10), "keys")
      result.checksum &+= count &* 31 &+ first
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
