// The drivers for Needletail's engine through its C API, with a plain tree and with a compressed one.
import CNeedletailAPI

class CEngine: Engine {
  /// Starts the option that names a shared library to use instead of this binary's code.
  static let libraryOption = "library="

  class var configuration: String {
    "libneedletail; NT_NO_SYNC for batches that need not be durable; bulk is NT_APPEND; multiget is nt_get_many"
  }
  class var isCompressed: Bool { false }

  private let c: CFunctions
  private var database: OpaquePointer?
  /// Nil for the default tree.
  private var tree: OpaquePointer?

  required init(directory: String, count: UInt64, options: [String]) throws {
    if let word = options.first(where: { !$0.hasPrefix(Self.libraryOption) }) {
      throw BenchError("unknown option '\(word)': the engines c and compressed have none")
    }
    c = try CFunctions(library: options.last.map { String($0.dropFirst(Self.libraryOption.count)) })
    // Like its peers, the engine syncs only where a test says so.
    let flags = NT_CREATE | (c.isVersion8OrLater ? NT_MANUAL_SYNC : 0)
    var settings = nt_options(size: UInt32(MemoryLayout<nt_options>.size), flags: UInt32(flags), max_bytes: 0)
    try c.check(c.open(directory + "/tree", &settings, &database))
    guard Self.isCompressed else { return }
    var transaction: OpaquePointer?
    try c.check(c.begin(database, UInt32(NT_WRITE | NT_NO_SYNC), &transaction))
    try c.check(c.treeOpen(transaction, "records", UInt32(NT_CREATE | NT_COMPRESSED), &tree))
    try c.check(c.commit(transaction))
  }

  private func write(_ records: RecordBlock, beginFlags: Int, putFlags: Int) throws {
    var transaction: OpaquePointer?
    try c.check(c.begin(database, UInt32(NT_WRITE | beginFlags), &transaction))
    do {
      for i in 0..<records.count {
        let key = nt_bytes(records.key(i))
        let value = nt_bytes(records.value(i))
        try c.check(c.put(transaction, tree, key, value, UInt32(putFlags)))
      }
      for i in records.deletions { try c.check(c.delete(transaction, tree, nt_bytes(records.key(i)))) }
    } catch {
      c.abort(transaction)
      throw error
    }
    try c.check(c.commit(transaction))
  }

  func write(_ records: RecordBlock, durable: Bool) throws {
    try write(records, beginFlags: durable ? 0 : NT_NO_SYNC, putFlags: 0)
  }

  func sync() throws { try c.check(c.sync(database)) }

  func beginBulk() {}
  func bulk(_ records: RecordBlock) throws { try write(records, beginFlags: NT_NO_SYNC, putFlags: NT_APPEND) }
  func endBulk() throws { try sync() }

  func settle() {}

  var usedBytes: Int? {
    get throws {
      var info = nt_db_info()
      info.size = UInt32(MemoryLayout<nt_db_info>.size)
      try c.check(c.info(database, &info))
      return Int(info.live_bytes)
    }
  }

  func makeReader() -> CReader { CReader(c: c, database: database, tree: tree) }

  func close() { _ = c.close(database.take()) }
}

final class CompressedEngine: CEngine {
  override class var configuration: String { super.configuration + "; NT_COMPRESSED" }
  override class var isCompressed: Bool { true }
}

struct CReader: EngineReader, EngineTransaction {
  fileprivate let c: CFunctions
  fileprivate let database: OpaquePointer?
  fileprivate let tree: OpaquePointer?
  fileprivate var handle: OpaquePointer?

  mutating func measure(_ test: ReadTest, _ plan: ReadPlan) throws -> Measurement { try test.run(&self, plan) }

  @inline(__always)
  mutating func transaction<R>(_ body: (borrowing CReader) throws -> R) throws -> R {
    var begun: OpaquePointer?
    try c.check(c.begin(database, 0, &begun))
    defer { c.abort(begun) }
    handle = begun
    return try body(self)
  }

  @inline(__always)
  func get(_ key: Bytes) throws -> UInt64? {
    var value = nt_bytes()
    guard try c.finds(c.get(handle, tree, nt_bytes(key), &value)) else { return nil }
    return Record.digest(value.data, value.size)
  }

  func multiget(_ wanted: UnsafeBufferPointer<Bytes>) throws -> (found: Int, sum: UInt64) {
    let count = wanted.count
    return try withUnsafeTemporaryAllocation(of: nt_bytes.self, capacity: 2 * count) { memory in
      guard let keys = memory.baseAddress else { return (0, 0) }
      for i in 0..<count { keys[i] = nt_bytes(wanted[i]) }
      try c.check(c.getMany(handle, tree, count, keys, keys + count))
      var found = 0
      var sum: UInt64 = 0
      for value in memory[count..<2 * count] {
        guard let data = value.data else { continue }
        found &+= 1
        sum &+= Record.digest(data, value.size)
      }
      return (found, sum)
    }
  }

  /// Calls `body` with each key and value from `start` on, until it returns false. `length` is a hint.
  @inline(__always) private func walk(from start: Bytes, length: Int = .max, _ body: (nt_bytes, nt_bytes) -> Bool)
    throws
  {
    var cursor: OpaquePointer?
    try c.check(c.cursorOpen(handle, tree, &cursor))
    defer { c.cursorClose(cursor) }
    if length < .max, let expect = c.cursorExpect { try c.check(expect(cursor, length)) }
    var key = nt_bytes(start)
    var value = nt_bytes()
    var operation = NT_SEEK
    while try c.finds(c.cursorGet(cursor, Int32(operation), &key, &value)), body(key, value) { operation = NT_NEXT }
  }

  func scan(from key: Bytes, limit: Int) throws -> (records: Int, sum: UInt64) {
    var records = 0
    var sum: UInt64 = 0
    try walk(from: key, length: limit) { key, value in
      sum &+= Record.digest(value.data, value.size) &+ Record.digest(key: key.data, key.size)
      records &+= 1
      return records != limit
    }
    return (records, sum)
  }

  /// The C API has no rank function, so this scans the range.
  func count(from: Bytes, to: Bytes) throws -> UInt64 {
    var total: UInt64 = 0
    try walk(from: from) { key, _ in
      guard Bytes(start: key.data, count: key.size).compare(to) < 0 else { return false }
      total &+= 1
      return true
    }
    return total
  }
}

extension nt_bytes {
  @inline(__always) fileprivate init(_ bytes: Bytes) { self.init(data: bytes.baseAddress, size: bytes.count) }
}
