// An in-memory baseline: a sorted array of all records, and a hash table of their indexes. It is bound only by memory
// access, so it is an upper bound for the reads of engines that store pages in a file.
import CNeedletail
import Glibc

final class HashEngine: Engine {
  static var configuration: String { "a hash table and a sorted array in memory: no file, no transactions, no writer" }
  static var isReadOnly: Bool { true }

  private let capacity: Int
  fileprivate private(set) var count = 0
  fileprivate private(set) var records: UnsafeMutableRawPointer
  /// Open addressing, at most half full. An entry is 0, or has 24 bits of the hash above 40 bits of record index + 1.
  fileprivate let table: UnsafeMutablePointer<UInt64>
  fileprivate let mask: Int

  init(directory: String, count: UInt64, options: [String]) throws {
    guard options.isEmpty else { throw BenchError("hash has no options") }
    guard count < 1 << 40 else { throw BenchError("hash: too many records") }
    capacity = Int(count)
    var size = 16
    while size < 2 * capacity { size *= 2 }
    mask = size - 1
    records = try Self.memory(capacity * Record.length)
    table = try Self.memory(size * 8).bindMemory(to: UInt64.self, capacity: size)
  }

  /// Zeroed memory in huge pages, like the file mappings of the other engines.
  private static func memory(_ bytes: Int) throws -> UnsafeMutableRawPointer {
    let start = mmap(nil, max(1, bytes), PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0)
    guard let start, start != MAP_FAILED else { throw BenchError("hash: cannot allocate \(bytes) bytes") }
    madvise(start, bytes, MADV_HUGEPAGE)
    return start
  }

  // MARK: Loading

  func write(_ block: RecordBlock, durable: Bool) throws {
    guard !durable, count + block.count <= capacity else { throw BenchError("hash supports only read tests") }
    memcpy(records + count * Record.length, block.key(0), block.count * Record.length)
    count += block.count
  }

  /// Sorts the records and builds the hash table.
  func sync() throws {
    let unsorted = records
    let order = (0..<count).sorted {
      memcmp(unsorted + $0 * Record.length, unsorted + $1 * Record.length, Record.keyLength) < 0
    }
    records = try Self.memory(capacity * Record.length)
    for (place, i) in order.enumerated() {
      let record = records + place * Record.length
      memcpy(record, unsorted + i * Record.length, Record.length)
      let hash = Self.hash(record)
      var slot = Int(truncatingIfNeeded: hash) & mask
      while table[slot] != 0 { slot = (slot + 1) & mask }
      table[slot] = hash & ~(1 << 40 - 1) | UInt64(place + 1)
    }
    munmap(unsorted, capacity * Record.length)
  }

  func beginBulk() throws { throw BenchError("hash supports only read tests") }
  func bulk(_ records: RecordBlock) throws {}
  func endBulk() throws {}
  func settle() {}
  func makeReader() -> HashReader { HashReader(self) }

  func close() {
    munmap(records, capacity * Record.length)
    munmap(table, (mask + 1) * 8)
  }

  /// Hashes all bytes of a key: the last eight, then each word before them.
  @inline(__always)
  fileprivate static func hash(_ key: UnsafeRawPointer) -> UInt64 {
    var hash = mix64(key.loadUnaligned(fromByteOffset: Record.keyLength &- 8, as: UInt64.self))
    var at = 0
    while at &+ 8 < Record.keyLength {
      let word = key.loadUnaligned(fromByteOffset: at, as: UInt64.self)
      let product = (hash ^ word).multipliedFullWidth(by: 0x9E37_79B9_7F4A_7C15)
      hash = product.high ^ product.low
      at &+= 8
    }
    return hash
  }
}

struct HashReader: EngineReader, EngineTransaction, ~Copyable {
  /// Raw pointers avoid reference counting during reads. The store outlives its readers.
  private let records: UnsafeRawPointer
  private let table: UnsafePointer<UInt64>
  private let mask: Int
  private let total: Int

  fileprivate init(_ engine: HashEngine) {
    records = UnsafeRawPointer(engine.records)
    table = UnsafePointer(engine.table)
    mask = engine.mask
    total = engine.count
  }

  mutating func measure(_ test: ReadTest, _ plan: ReadPlan) throws -> Measurement { try test.run(&self, plan) }

  @inline(__always)
  mutating func transaction<R>(_ body: (borrowing HashReader) throws -> R) throws -> R { try body(self) }

  @inline(__always)
  private func record(_ place: Int) -> UnsafeRawPointer { records + place &* Record.length }

  /// Probes from `slot` for the next record whose stored hash bits match.
  @inline(__always)
  private func candidate(_ hash: UInt64, _ slot: inout Int) -> UnsafeRawPointer? {
    while true {
      let entry = table[slot]
      if entry == 0 { return nil }
      slot = (slot &+ 1) & mask
      if (entry ^ hash) >> 40 == 0 { return record(Int(truncatingIfNeeded: entry & (1 << 40 - 1)) &- 1) }
    }
  }

  @inline(__always)
  private func find(_ key: UnsafeRawPointer, _ hash: UInt64) -> UInt64? {
    var slot = Int(truncatingIfNeeded: hash) & mask
    while let record = candidate(hash, &slot) {
      if memcmp(record, key, Record.keyLength) == 0 {
        return Record.digest(record + Record.keyLength, Record.valueLength)
      }
    }
    return nil
  }

  @inline(__always)
  func get(_ key: UnsafeRawPointer) -> UInt64? { find(key, HashEngine.hash(key)) }

  /// Prefetches all table entries and then all records, so that the cache misses overlap.
  func multiget(_ keys: UnsafeRawPointer, count: Int) -> (found: Int, sum: UInt64) {
    var found = 0
    var sum: UInt64 = 0
    withUnsafeTemporaryAllocation(of: UInt64.self, capacity: count) { hashes in
      for i in 0..<count {
        hashes[i] = HashEngine.hash(keys + i &* Record.keyLength)
        nt_prefetch(table + (Int(truncatingIfNeeded: hashes[i]) & mask))
      }
      for i in 0..<count {
        var slot = Int(truncatingIfNeeded: hashes[i]) & mask
        guard let record = candidate(hashes[i], &slot) else { continue }
        nt_prefetch(record)
        nt_prefetch(record + (Record.length &- 1))
      }
      for i in 0..<count {
        guard let digest = find(keys + i &* Record.keyLength, hashes[i]) else { continue }
        found &+= 1
        sum &+= digest
      }
    }
    return (found, sum)
  }

  /// The index of the first record at or after `key`.
  private func place(of key: UnsafeRawPointer) -> Int {
    var (low, high) = (0, total)
    while low < high {
      let middle = (low &+ high) / 2
      if memcmp(record(middle), key, Record.keyLength) < 0 { low = middle &+ 1 } else { high = middle }
    }
    return low
  }

  func scan(from key: UnsafeRawPointer, limit: Int) -> (records: Int, sum: UInt64) {
    let first = place(of: key)
    let end = first &+ min(limit, total &- first)
    var sum: UInt64 = 0
    for i in first..<end {
      let record = record(i)
      sum &+=
        Record.digest(record + Record.keyLength, Record.valueLength)
        &+ Record.digest(key: record, Record.keyLength)
    }
    return (end &- first, sum)
  }

  func count(from: UnsafeRawPointer, to: UnsafeRawPointer) -> UInt64 { UInt64(place(of: to) &- place(of: from)) }
}
