// The timed loops of the write tests. Records are generated before the clock starts. The checksum comes from reading
// back the whole store after a load, and the overwritten records after other tests. An overwrite stores the same value
// again, so every repetition sees the same data.
import Histogram
import NeedletailSystem

extension WriteTest {
  /// The factor by which batches shrink for values above 16 KiB. Otherwise values of 1 MiB would need 10 GiB for one
  /// batch of `bulk`, and `churn` would write 300 GiB.
  private static var divisor: Int { max(1, (Record.valueLength + (16 << 10) - 1) / (16 << 10)) }

  /// The records per batch. Tests that count transactions keep their batch size for large values, and have fewer batches.
  package var batch: Int { syncs == .eachBatch ? records : max(1, records / Self.divisor) }
  fileprivate var batchCount: Int { syncs == .eachBatch && records > 1 ? max(20, batches / Self.divisor) : batches }

  package func run(_ store: any Engine) throws -> Measurement {
    let state = try WriteLoop(self, store)
    try loop(state)()
    return state.result
  }
}

/// One run of a write test.
final class WriteLoop {
  /// With 256-byte values and a million records, about 64 MiB of pages change between two syncs.
  private static let batchesPerSync = 16
  private static let queueLengthMax: UInt64 = 500_000

  fileprivate private(set) var result = Measurement()
  private let test: WriteTest
  private let store: any Engine
  private let n = Record.count
  private let records = RecordBlock()
  private let key: KeyBlock

  fileprivate init(_ test: WriteTest, _ store: any Engine) throws {
    (self.test, self.store) = (test, store)
    key = try KeyBlock(capacity: 1)
  }

  /// Loads in random order, in batches. The single sync at the end is timed.
  func load() throws {
    let order = Permutation(count: n)
    try forEachBatch(of: 0..<n) { ids in
      try records.fill(ids.count) { order(ids.lowerBound + UInt64($0)) }
      try timeBatch { try store.write(records, durable: false) }
    }
    try time(store.sync)
    try checkContents(store, count: n)
  }

  func bulk() throws {
    try time(store.beginBulk)
    try forEachBatch(of: 0..<n) { ids in
      try records.fill(ids.count) { ids.lowerBound + UInt64($0) }
      try timeBatch { try store.bulk(records) }
    }
    try time(store.endBulk)
    try checkContents(store, count: n)
  }

  /// The queue holds half of the records. Each batch appends the next ones in key order, and deletes the oldest.
  func queue() throws {
    let length = min(n / 2, Self.queueLengthMax)
    try forEachBatch(of: 0..<length) { ids in
      try records.fill(ids.count) { ids.lowerBound + UInt64($0) }
      try store.write(records, durable: false)
    }
    try forEachBatch(of: length..<max(1, 2 * length)) { ids in
      try records.fill(ids.count, deleting: ids.lowerBound - length..<ids.upperBound - length) {
        ids.lowerBound + UInt64($0)
      }
      try timeBatch { try store.write(records, durable: false) }
    }
    try checkContents(store, count: length)
  }

  func overwrite() throws {
    let next = choices()
    if test.syncs == .atEnd { try store.sync() }
    for _ in 0..<test.batchCount {
      try records.fill(test.batch) { _ in next() }
      try timeBatch { try store.write(records, durable: test.syncs == .eachBatch) }
    }
    if test.syncs == .atEnd { try time(store.sync) }
    try checkOverwritten(store)
  }

  /// Overwrites with concurrent syncs, like a server's checkpoints. `overwrite` alone favors an engine that defers work.
  func churn() throws {
    let (next, syncs) = (choices(), BackgroundSync(store.sync))
    // After an error, the store is closed.
    defer { try? syncs.finish() }
    try store.sync()
    for batch in 1...test.batchCount {
      try records.fill(test.batch) { _ in next() }
      try timeBatch {
        if batch % Self.batchesPerSync == 0 { try syncs.begin() }
        try store.write(records, durable: false)
      }
    }
    try time(syncs.finish)
    try time(store.sync)
    try checkOverwritten(store)
  }

  // MARK: Common parts

  private func choices() -> () -> UInt64 {
    test.keys.ids(n: n, seed: stableHash(test.name), test.keys.popularity(n: n))
  }

  private func forEachBatch(of ids: Range<UInt64>, _ body: (Range<UInt64>) throws -> Void) rethrows {
    let progress = ProgressLine("  " + test.name, logging_s: 10)
    for first in stride(from: ids.lowerBound, to: ids.upperBound, by: test.batch) {
      try body(first..<min(ids.upperBound, first + UInt64(test.batch)))
      progress.show(state: percent(Double(first) / Double(ids.upperBound)))
    }
  }

  @discardableResult private func time(_ body: () throws -> Void) rethrows -> UInt64 {
    let before = nanoseconds()
    try body()
    let elapsed = nanoseconds() &- before
    result.nanoseconds += elapsed
    return elapsed
  }

  private func timeBatch(_ body: () throws -> Void) rethrows {
    _ = result.latencies.record(try time(body))
    result.operations += test.syncs == .eachBatch ? 1 : UInt64(records.count)
  }

  /// Takes the checksum of the whole store. Throws if a record is missing, even if all engines agree.
  private func checkContents(_ store: some Engine, count: UInt64) throws {
    var reader = try store.makeReader()
    let (found, sum) = try reader.transaction { try $0.scan(from: key.key(0), limit: .max) }
    guard found == count else { throw BenchError("loaded \(count) records, found \(found)") }
    result.checksum = sum
  }

  private func checkOverwritten(_ store: some Engine) throws {
    var reader = try store.makeReader()
    let next = choices()
    try reader.transaction { transaction in
      for _ in 0..<test.batchCount * test.batch {
        guard let digest = try transaction.get(key.key(next())) else {
          throw BenchError("an overwritten record is missing")
        }
        result.checksum &+= digest
      }
    }
  }
}
