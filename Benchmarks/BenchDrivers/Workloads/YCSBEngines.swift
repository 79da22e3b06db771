// YCSB on an engine, with one thread per client and one transaction per operation. Operations, keys and records are
// generated in blocks before the clock starts. In every sixteenth block, each operation is timed separately to sample
// the latencies. Those blocks are excluded from the rate.
import Foundation

extension YCSBTarget {
  /// `most` is an upper bound on the number of records after all inserts.
  package static func engine(_ setup: Setup<EngineName>, folder: String, most: UInt64, durable: Bool) throws
    -> YCSBTarget
  {
    try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
    switch setup.base {
    case .backend: return try make(BackendEngine.self, setup, folder, most, durable, allowsConcurrentWriters: false)
    case .c: return try make(CEngine.self, setup, folder, most, durable, allowsConcurrentWriters: false)
    case .compressed:
      return try make(CompressedEngine.self, setup, folder, most, durable, allowsConcurrentWriters: false)
    case .lmdb: return try make(LMDBEngine.self, setup, folder, most, durable, allowsConcurrentWriters: false)
    case .lmdbWriteMap:
      return try make(LMDBWriteMapEngine.self, setup, folder, most, durable, allowsConcurrentWriters: false)
    case .rocksdb: return try make(RocksDBEngine.self, setup, folder, most, durable, allowsConcurrentWriters: true)
    case .hash: throw BenchError("hash supports only the read tests of `engine`")
    }
  }

  private static func make<Store: Engine>(
    _: Store.Type, _ setup: Setup<EngineName>, _ folder: String, _ most: UInt64, _ durable: Bool,
    allowsConcurrentWriters: Bool
  ) throws -> YCSBTarget {
    let store = try Store(directory: folder, count: most, options: setup.options)
    let writer = YCSBWriter(store, durable: durable, together: allowsConcurrentWriters)
    let configuration =
      [Store.configuration] + setup.words + (durable ? ["durable writes"] : []) + [Store.handicap].compactMap { $0 }
    return YCSBTarget(
      label: setup.label,
      configuration: configuration.joined(separator: "; "),
      canScan: true,
      load: { records, numbers in
        try load(store, records, numbers)
        try store.settle()
      },
      run: { run in
        WarmMemory.touch(bytes: 256 << 20)
        let line = StartBarrier(run.clients.count)
        let parts = try onThreads(run.clients.count) { number in
          let share = run.operations / run.clients.count
          return try work(store, writer, run.clients[number], operations: share, line)
        }
        try store.settle()
        return YCSBResult(parts)
      },
      close: { store.close() })
  }

  private static func load<Store: Engine>(_ store: Store, _ records: YCSBRecords, _ numbers: Range<UInt64>) throws {
    let batch = WriteTest.load.batch
    let block = RecordBlock()
    for first in stride(from: numbers.lowerBound, to: numbers.upperBound, by: batch) {
      try block.fill(min(batch, Int(numbers.upperBound - first))) { records.id(first + UInt64($0)) }
      try store.write(block, durable: false)
    }
    try store.sync()
  }

  private static let block = 64
  private static let samplePeriod = 16

  /// Runs one client's share of the operations.
  private static func work<Store: Engine>(
    _ store: Store, _ writer: YCSBWriter<Store>, _ client: YCSBClient, operations: Int, _ line: StartBarrier
  ) throws -> YCSBPart {
    var client = client
    var part = YCSBPart()
    let keyBlock: KeyBlock
    let records = (0..<block).map { _ in RecordBlock() }
    var reader: Store.Reader
    do {
      keyBlock = try KeyBlock(capacity: block)
      reader = try store.makeReader()
    } catch {
      line.wait()
      throw error
    }
    defer { withExtendedLifetime(keyBlock) {} }
    line.wait()
    var round = 0
    while part.operations < operations {
      let some = (0..<min(block, operations - part.operations)).map { _ in client.next() }
      let keys = keyBlock.fill(some.count) { some[$0].id }
      for (i, operation) in some.enumerated() {
        if operation.step.writes { try records[i].fill(1) { _ in operation.id } }
        part.counts[operation.step, default: 0] += 1
      }
      if round % samplePeriod == 1 {
        for (i, operation) in some.enumerated() {
          let before = nanoseconds()
          part.checksum &+= try perform(operation, keys[i], records[i], &reader, writer)
          part.record(operation.step, nanoseconds() &- before)
        }
      } else {
        var sum: UInt64 = 0
        let before = nanoseconds()
        for i in some.indices { sum &+= try perform(some[i], keys[i], records[i], &reader, writer) }
        part.nanoseconds &+= nanoseconds() &- before
        part.timed += some.count
        part.checksum &+= sum
      }
      part.operations += some.count
      round += 1
    }
    return part
  }

  /// Returns the operation's contribution to the checksum.
  @inline(__always)
  private static func perform<Store: Engine>(
    _ operation: YCSBOperation, _ key: Bytes, _ record: RecordBlock, _ reader: inout Store.Reader,
    _ writer: YCSBWriter<Store>
  ) throws -> UInt64 {
    switch operation.step {
    case .scan: return try reader.transaction { try $0.scan(from: key, limit: operation.length).sum }
    case .update, .insert:
      try writer.write(record)
      return 0
    case .read, .readModifyWrite:
      guard let digest = try reader.transaction({ try $0.get(key) }) else { throw BenchError("a record is missing") }
      if operation.step == .readModifyWrite { try writer.write(record) }
      return digest
    }
  }
}

/// Serializes writes, unless the engine supports concurrent writers. Unchecked Sendable: the lock or the engine
/// synchronizes access.
private final class YCSBWriter<Store: Engine>: @unchecked Sendable {
  private let store: Store
  private let isDurable: Bool
  private let lock: NSLock?

  init(_ store: Store, durable: Bool, together: Bool) {
    (self.store, isDurable) = (store, durable)
    lock = together ? nil : NSLock()
  }

  @inline(__always)
  func write(_ record: RecordBlock) throws {
    lock?.lock()
    defer { lock?.unlock() }
    try store.write(record, durable: isDurable)
  }
}
