// The timed loops of the write tests. Records are generated before the clock starts. The checksum comes from reading
// back the whole store after a load, and the overwritten records after other tests. An overwrite stores the same value
// again, so every repetition sees the same data.
import Histogram

enum WriteTest: String, CaseIterable {
  case load, bulk, ow1000, ow1000sync, churn, churnzipf, churnseq, commit1, commit100

  /// The default tests. The others run only if the user names them.
  static let usual: [WriteTest] = [.load, .bulk, .ow1000, .churn, .commit1, .commit100]

  /// Whether the test syncs all its writes within the timed part, so that the device's byte counter is reported.
  var countsDeviceBytes: Bool { [.ow1000sync, .churn, .churnzipf, .churnseq].contains(self) }

  var isLoad: Bool { self == .load || self == .bulk }

  /// The factor by which batches shrink for values above 16 KiB. Otherwise values of 1 MiB would need 10 GiB for one
  /// batch of `bulk`, and `churn` would write 300 GiB.
  private static var divisor: Int { max(1, (Record.valueLength + (16 << 10) - 1) / (16 << 10)) }

  /// The records per batch. Tests that count transactions keep their batch size for large values.
  var batch: Int {
    switch self {
    case .load, .ow1000, .ow1000sync, .churn, .churnzipf, .churnseq: max(1, 1_000 / Self.divisor)
    case .bulk: max(1, 10_000 / Self.divisor)
    case .commit1: 1
    case .commit100: 100
    }
  }

  private func batches(_ n: UInt64) -> Int {
    switch self {
    case .load, .bulk: (Int(n) + batch - 1) / batch
    case .ow1000, .ow1000sync: 100
    case .churn, .churnzipf, .churnseq: 300
    case .commit1: 1_000
    case .commit100: max(20, 200 / Self.divisor)
    }
  }

  /// The unit of the rate.
  var unit: String { self == .commit1 || self == .commit100 ? "transactions" : "records" }

  func run<Store: Engine>(_ store: Store, n: UInt64, seed: UInt64) throws -> Measurement {
    switch self {
    case .load: return try load(store, n: n)
    case .bulk: return try bulk(store, n: n)
    case .ow1000, .ow1000sync: return try overwrite(store, n: n, seed: seed, durable: false)
    case .churn, .churnzipf, .churnseq: return try churn(store, n: n, seed: seed)
    case .commit1, .commit100: return try overwrite(store, n: n, seed: seed, durable: true)
    }
  }

  /// Loads in random order, in batches. The single sync at the end is timed.
  private func load<Store: Engine>(_ store: Store, n: UInt64) throws -> Measurement {
    let order = Permutation(count: n)
    let records = RecordBlock(capacity: batch)
    var result = Measurement()
    var next: UInt64 = 0
    while next < n {
      records.removeAll()
      while records.count < batch, next < n {
        records.append(id: order(next))
        next += 1
      }
      let before = nanoseconds()
      try store.write(records, durable: false)
      let elapsed = nanoseconds() &- before
      result.nanoseconds += elapsed
      _ = result.latencies.record(elapsed)
    }
    let before = nanoseconds()
    try store.sync()
    result.nanoseconds += nanoseconds() &- before
    result.operations = n
    result.checksum = try Self.contents(store, n: n)
    return result
  }

  private func bulk<Store: Engine>(_ store: Store, n: UInt64) throws -> Measurement {
    let records = RecordBlock(capacity: batch)
    var result = Measurement()
    var before = nanoseconds()
    try store.beginBulk()
    result.nanoseconds += nanoseconds() &- before
    var next: UInt64 = 0
    while next < n {
      records.removeAll()
      while records.count < batch, next < n {
        records.append(id: next)
        next += 1
      }
      before = nanoseconds()
      try store.bulk(records)
      let elapsed = nanoseconds() &- before
      result.nanoseconds += elapsed
      _ = result.latencies.record(elapsed)
    }
    before = nanoseconds()
    try store.endBulk()
    result.nanoseconds += nanoseconds() &- before
    result.operations = n
    result.checksum = try Self.contents(store, n: n)
    return result
  }

  private func overwrite<Store: Engine>(
    _ store: Store, n: UInt64, seed: UInt64, durable: Bool
  ) throws -> Measurement {
    let records = RecordBlock(capacity: batch)
    let next = choices(n: n, seed: seed)
    var result = Measurement()
    if self == .ow1000sync { try store.sync() }
    for _ in 0..<batches(n) {
      records.removeAll()
      for _ in 0..<batch { records.append(id: next()) }
      let before = nanoseconds()
      try store.write(records, durable: durable)
      let elapsed = nanoseconds() &- before
      result.nanoseconds += elapsed
      result.operations += durable ? 1 : UInt64(batch)
      _ = result.latencies.record(elapsed)
    }
    if self == .ow1000sync {
      let before = nanoseconds()
      try store.sync()
      result.nanoseconds += nanoseconds() &- before
    }
    result.checksum = try overwritten(store, n: n, seed: seed)
    return result
  }

  private func churn<Store: Engine>(_ store: Store, n: UInt64, seed: UInt64) throws -> Measurement {
    let next = choices(n: n, seed: seed)
    var result = try churn(store, batches: batches(n)) { records in
      records.removeAll()
      for _ in 0..<batch { records.append(id: next()) }
    }
    result.checksum = try overwritten(store, n: n, seed: seed)
    return result
  }

  /// Returns a generator of the record IDs to overwrite.
  private func choices(n: UInt64, seed: UInt64) -> () -> UInt64 {
    var rng = Rng(seed: seed)
    switch self {
    case .churnzipf:
      let (zipf, scatter) = (Zipf(count: n, theta: 0.99), Permutation(count: n))
      return { scatter(zipf.rank(&rng)) }
    case .churnseq:
      var last = rng.below(n)
      return {
        last = (last + 1) % n
        return last
      }
    default: return { rng.below(n) }
    }
  }

  /// The checksum of the whole store. Throws if a record is missing, even if all engines agree.
  private static func contents<Store: Engine>(_ store: Store, n: UInt64) throws -> UInt64 {
    var reader = try store.makeReader()
    let key = KeyBlock(capacity: 1)
    key.set(0, number: 0)
    let (records, sum) = try reader.transaction { try $0.scan(from: key.key(0), limit: .max) }
    guard records == Int(n) else { throw BenchError("loaded \(n) records, found \(records)") }
    return sum
  }

  private func overwritten<Store: Engine>(_ store: Store, n: UInt64, seed: UInt64) throws -> UInt64 {
    var reader = try store.makeReader()
    let key = KeyBlock(capacity: 1)
    let next = choices(n: n, seed: seed)
    return try reader.transaction { transaction in
      var sum: UInt64 = 0
      for _ in 0..<batches(n) * batch {
        key.set(0, number: 2 * next())
        guard let digest = try transaction.get(key.key(0)) else { throw BenchError("an overwritten record is missing") }
        sum &+= digest
      }
      return sum
    }
  }
}
