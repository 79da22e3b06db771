// An in-memory baseline: a sorted array of all records, and a hash table of their offsets. It is bound only by memory
// access, so it is an upper bound for the reads of engines that store pages in a file.
import CNeedletail
import Glibc

final class HashEngine: Engine {
  static var configuration: String { "a hash table and a sorted array in memory: no file, no transactions, no writer" }
  static var isReadOnly: Bool { true }

  fileprivate let count: Int
  fileprivate let records: UnsafeMutableRawPointer
  /// The offset of each record, and that of the end.
  fileprivate let offsets: UnsafeMutablePointer<Int>
  /// Open addressing, at most half full. An entry is 0, or has 24 bits of the hash above 40 bits of offset + 1.
  fileprivate let table: UnsafeMutablePointer<UInt64>
  fileprivate let mask: Int

  init(directory: String, count: UInt64, options: [String]) throws {
    guard options.isEmpty else { throw BenchError("hash has no options") }
    self.count = Int(count)
    offsets = .allocate(capacity: self.count + 1)
    offsets[0] = 0
    for i in 0..<self.count { offsets[i + 1] = offsets[i] + HashRecord.headerLength + Record.length(of: UInt64(i)) }
    var size = 16
    while size < 2 * count { size *= 2 }
    mask = size - 1
    records = try Self.memory(offsets[self.count])
    table = try Self.memory(size * 8).bindMemory(to: UInt64.self, capacity: size)
  }

  /// Zeroed memory in huge pages, like the file mappings of the other engines.
  private static func memory(_ bytes: Int) throws -> UnsafeMutableRawPointer {
    let start = mmap(nil, max(1, bytes), PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0)
    guard let start, start != MAP_FAILED else {
      throw BenchError.noMemory("hash cannot allocate \(readable(bytes: bytes))")
    }
    madvise(start, bytes, MADV_HUGEPAGE)
    return start
  }

  // MARK: Loading

  /// `sync` takes the records from their source instead, which has them in key order.
  func write(_ block: RecordBlock, durable: Bool) throws {
    guard !durable else { throw BenchError("hash supports only read tests") }
  }

  func sync() throws {
    for i in 0..<count {
      let hash = HashRecord(id: UInt64(i), at: records + offsets[i]).key.hash()
      var slot = Int(truncatingIfNeeded: hash) & mask
      while table[slot] != 0 { slot = (slot + 1) & mask }
      table[slot] = hash & ~(1 << 40 - 1) | UInt64(offsets[i] + 1)
    }
  }

  func beginBulk() throws { throw BenchError("hash supports only read tests") }
  func bulk(_ records: RecordBlock) throws {}
  func endBulk() throws {}
  func settle() {}
  func makeReader() -> HashReader { HashReader(self) }

  func close() {
    munmap(records, offsets[count])
    munmap(table, (mask + 1) * 8)
    offsets.deallocate()
  }
}

/// The lengths of a key and a value, followed by their bytes.
private struct HashRecord {
  static var headerLength: Int { 8 }
  let start: UnsafeRawPointer

  init(_ start: UnsafeRawPointer) { self.start = start }

  init(id: UInt64, at place: UnsafeMutableRawPointer) {
    let key = Record.writeKey(id: id, to: place + Self.headerLength)
    let value = Record.writeValue(id: id, to: place + Self.headerLength + key)
    place.storeBytes(of: (UInt32(key), UInt32(value)), as: (UInt32, UInt32).self)
    start = UnsafeRawPointer(place)
  }

  var key: Bytes { Bytes(start: start + Self.headerLength, count: Int(start.loadUnaligned(as: UInt32.self))) }
  func has(_ wanted: Bytes) -> Bool {
    key.count == wanted.count
      && memcmp(start + Self.headerLength, wanted.baseAddress.unsafelyUnwrapped, wanted.count) == 0
  }

  var keyDigest: UInt64 { Record.digest(key: start + Self.headerLength, key.count) }
  var digest: UInt64 {
    Record.digest(start + Self.headerLength + key.count, Int(start.loadUnaligned(fromByteOffset: 4, as: UInt32.self)))
  }
}

struct HashReader: EngineReader, EngineTransaction, ~Copyable {
  /// Raw pointers avoid reference counting during reads. The store outlives its readers.
  private let records: UnsafeRawPointer
  private let offsets: UnsafePointer<Int>
  private let table: UnsafePointer<UInt64>
  private let mask: Int
  private let total: Int
  private let meanEnd = HashRecord.headerLength + Record.length - 1

  fileprivate init(_ engine: HashEngine) {
    records = UnsafeRawPointer(engine.records)
    table = UnsafePointer(engine.table)
    offsets = UnsafePointer(engine.offsets)
    mask = engine.mask
    total = engine.count
  }

  mutating func measure(_ test: ReadTest, _ plan: ReadPlan) throws -> Measurement { try test.run(&self, plan) }

  @inline(__always)
  mutating func transaction<R>(_ body: (borrowing HashReader) throws -> R) throws -> R { try body(self) }

  @inline(__always)
  private func record(_ place: Int) -> HashRecord { HashRecord(records + offsets[place]) }

  /// Probes from `slot` for the next record whose stored hash bits match.
  @inline(__always)
  private func candidate(_ hash: UInt64, _ slot: inout Int) -> HashRecord? {
    while true {
      let entry = table[slot]
      if entry == 0 { return nil }
      slot = (slot &+ 1) & mask
      if (entry ^ hash) >> 40 == 0 {
        return HashRecord(records + (Int(truncatingIfNeeded: entry & (1 << 40 - 1)) &- 1))
      }
    }
  }

  @inline(__always)
  private func find(_ key: Bytes, _ hash: UInt64) -> UInt64? {
    var slot = Int(truncatingIfNeeded: hash) & mask
    while let record = candidate(hash, &slot) {
      // Request the record's probable end at once, instead of after its lengths have arrived.
      nt_prefetch(record.start + meanEnd)
      if record.has(key) { return record.digest }
    }
    return nil
  }

  @inline(__always)
  func get(_ key: Bytes) -> UInt64? { find(key, key.hash()) }

  /// Prefetches all table entries and then all records, so that the cache misses overlap.
  func multiget(_ wanted: UnsafeBufferPointer<Bytes>) -> (found: Int, sum: UInt64) {
    let count = wanted.count
    var found = 0
    var sum: UInt64 = 0
    withUnsafeTemporaryAllocation(of: UInt64.self, capacity: count) { hashes in
      for i in 0..<count {
        hashes[i] = wanted[i].hash()
        nt_prefetch(table + (Int(truncatingIfNeeded: hashes[i]) & mask))
      }
      for i in 0..<count {
        var slot = Int(truncatingIfNeeded: hashes[i]) & mask
        guard let record = candidate(hashes[i], &slot) else { continue }
        nt_prefetch(record.start)
        nt_prefetch(record.start + meanEnd)
      }
      for i in 0..<count {
        guard let digest = find(wanted[i], hashes[i]) else { continue }
        found &+= 1
        sum &+= digest
      }
    }
    return (found, sum)
  }

  /// The index of the first record at or after `key`.
  private func place(of key: Bytes) -> Int { firstIndex(below: total) { record($0).key.compare(key) >= 0 } }

  func scan(from key: Bytes, limit: Int) -> (records: Int, sum: UInt64) {
    let first = place(of: key)
    let end = first &+ min(limit, total &- first)
    var sum: UInt64 = 0
    for i in first..<end { sum &+= record(i).digest &+ record(i).keyDigest }
    return (end &- first, sum)
  }

  func count(from: Bytes, to: Bytes) -> UInt64 { UInt64(place(of: to) &- place(of: from)) }
}
