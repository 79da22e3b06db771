// The LMDB driver. Each reader renews one read transaction. A get returns a pointer into the mapping. Sorted loads use
// MDB_APPEND. Non-durable batches use MDB_NOSYNC and one final mdb_env_sync, as LMDB's own benchmarks do.
import CLMDB
import Glibc

private func check(_ code: Int32, _ what: String) throws {
  if code == ENOMEM { throw BenchError.noMemory("lmdb: \(what): cannot allocate or map memory") }
  if code != MDB_SUCCESS { throw BenchError("lmdb: \(what): \(String(cString: mdb_strerror(code)))") }
}

private enum LMDBFlag {
  static let noSync: UInt32 = 0x10000
  static let readOnly: UInt32 = 0x20000
  static let writeMap: UInt32 = 0x80000
  /// The flags that a configuration may set, by their names in lmdb.h.
  static let named: [String: UInt32] = [
    "MDB_NOMETASYNC": 0x40000, "MDB_WRITEMAP": writeMap, "MDB_NOLOCK": 0x400000, "MDB_NORDAHEAD": 0x800000,
    "MDB_NOMEMINIT": 0x1000000, "MDB_RDONLY": readOnly,
  ]
  static let mapAsync: UInt32 = 0x100000
  static let noTLS: UInt32 = 0x200000
  static let append: UInt32 = 0x20000
}

class LMDBEngine: Engine {
  class var configuration: String { "MDB_NOSYNC for batches that need not be durable, read transactions renewed" }
  /// The options with which every store of this class is opened.
  class var words: [String] { [] }

  private let flags: UInt32
  fileprivate let environment: OpaquePointer
  fileprivate let database: MDB_dbi
  private var bulkTransaction: OpaquePointer?
  private var syncing = true

  required init(directory: String, count: UInt64, options: [String]) throws {
    try EngineLibrary.lmdb.require()
    flags = try (Self.words + options).reduce(0) { flags, word in
      guard let flag = LMDBFlag.named[word] else {
        throw BenchError(
          "lmdb: unknown flag '\(word)'; expected one of \(LMDBFlag.named.keys.sorted().joined(separator: ", "))")
      }
      return flags | flag
    }
    var created: OpaquePointer?
    try check(mdb_env_create(&created), "mdb_env_create")
    guard let created else { throw BenchError("lmdb: no environment") }
    environment = created
    try check(mdb_env_set_mapsize(created, Self.mapSize(count: count)), "mdb_env_set_mapsize")
    try check(mdb_env_open(created, directory, LMDBFlag.noTLS | flags, 0o600), "mdb_env_open")
    var transaction: OpaquePointer?
    try check(mdb_txn_begin(created, nil, flags & LMDBFlag.readOnly, &transaction), "mdb_txn_begin")
    var opened: MDB_dbi = 0
    try check(mdb_dbi_open(transaction, nil, 0, &opened), "mdb_dbi_open")
    try check(mdb_txn_commit(transaction), "mdb_txn_commit")
    database = opened
  }

  /// The map size reserves only address space: unused pages take no memory and no disk blocks.
  private static func mapSize(count: UInt64) -> Int {
    // Random inserts leave pages partly empty, and LMDB adds about 16 bytes to a record.
    let tree = Int(count) * (Record.length + 16) * 6
    // Add room for pages that a reader pins while a concurrent writer replaces them. A small store needs as much of
    // this room as a large one.
    let replaced = (1 << 30) + Record.length * 16_384
    return (tree + replaced) & ~0xFFFF
  }

  private func setSyncing(_ wanted: Bool) throws {
    if wanted == syncing { return }
    let flags = LMDBFlag.noSync | (self.flags & LMDBFlag.writeMap != 0 ? LMDBFlag.mapAsync : 0)
    try check(mdb_env_set_flags(environment, flags, wanted ? 0 : 1), "mdb_env_set_flags")
    syncing = wanted
  }

  private func put(_ records: RecordBlock, _ transaction: OpaquePointer?, flags: UInt32) throws {
    for i in 0..<records.count {
      var key = MDB_val(records.key(i))
      var value = MDB_val(records.value(i))
      try check(mdb_put(transaction, database, &key, &value, flags), "mdb_put")
    }
    for i in records.deletions {
      var key = MDB_val(records.key(i))
      try check(mdb_del(transaction, database, &key, nil), "mdb_del")
    }
  }

  func write(_ records: RecordBlock, durable: Bool) throws {
    try setSyncing(durable)
    var transaction: OpaquePointer?
    try check(mdb_txn_begin(environment, nil, 0, &transaction), "mdb_txn_begin")
    try put(records, transaction, flags: 0)
    try check(mdb_txn_commit(transaction), "mdb_txn_commit")
  }

  func sync() throws { try check(mdb_env_sync(environment, 1), "mdb_env_sync") }

  func beginBulk() throws { try setSyncing(false) }

  func bulk(_ records: RecordBlock) throws {
    try check(mdb_txn_begin(environment, nil, 0, &bulkTransaction), "mdb_txn_begin")
    try put(records, bulkTransaction, flags: LMDBFlag.append)
    try check(mdb_txn_commit(bulkTransaction), "mdb_txn_commit")
  }

  func endBulk() throws { try sync() }

  func settle() {}

  var usedBytes: Int? {
    get throws {
      var pages = MDB_stat()
      try check(mdb_env_stat(environment, &pages), "mdb_env_stat")
      return (pages.ms_branch_pages + pages.ms_leaf_pages + pages.ms_overflow_pages) * Int(pages.ms_psize)
    }
  }

  func makeReader() throws -> LMDBReader { try LMDBReader(self) }

  func close() { mdb_env_close(environment) }
}

/// LMDB with a writable mapping.
final class LMDBWriteMapEngine: LMDBEngine {
  override class var configuration: String {
    "MDB_WRITEMAP; MDB_NOSYNC | MDB_MAPASYNC for batches that need not be durable"
  }
  override class var words: [String] { ["MDB_WRITEMAP"] }
}

struct LMDBReader: EngineReader, EngineTransaction, ~Copyable {
  private let handle: OpaquePointer
  private let cursor: OpaquePointer
  private let database: MDB_dbi

  init(_ engine: LMDBEngine) throws {
    var opened: OpaquePointer?
    try check(mdb_txn_begin(engine.environment, nil, LMDBFlag.readOnly, &opened), "mdb_txn_begin")
    var cursor: OpaquePointer?
    try check(mdb_cursor_open(opened, engine.database, &cursor), "mdb_cursor_open")
    guard let opened, let cursor else { throw BenchError("lmdb: no read transaction") }
    mdb_txn_reset(opened)
    handle = opened
    self.cursor = cursor
    database = engine.database
  }

  mutating func measure(_ test: ReadTest, _ plan: ReadPlan) throws -> Measurement { try test.run(&self, plan) }

  @inline(__always)
  mutating func transaction<R>(_ body: (borrowing LMDBReader) throws -> R) throws -> R {
    try check(mdb_txn_renew(handle), "mdb_txn_renew")
    defer { mdb_txn_reset(handle) }
    return try body(self)
  }

  @inline(__always)
  func get(_ key: Bytes) throws -> UInt64? {
    var wanted = MDB_val(key)
    var found = MDB_val()
    let code = mdb_get(handle, database, &wanted, &found)
    if code == MDB_NOTFOUND { return nil }
    guard code == MDB_SUCCESS, let data = found.mv_data else { throw BenchError("lmdb: mdb_get: \(code)") }
    return Record.digest(data, found.mv_size)
  }

  /// LMDB has no batched lookup.
  func multiget(_ wanted: UnsafeBufferPointer<Bytes>) throws -> (found: Int, sum: UInt64) {
    var found = 0
    var sum: UInt64 = 0
    for key in wanted {
      guard let digest = try get(key) else { continue }
      found &+= 1
      sum &+= digest
    }
    return (found, sum)
  }

  func scan(from key: Bytes, limit: Int) throws -> (records: Int, sum: UInt64) {
    try check(mdb_cursor_renew(handle, cursor), "mdb_cursor_renew")
    var foundKey = MDB_val(key)
    var value = MDB_val()
    var code = mdb_cursor_get(cursor, &foundKey, &value, MDB_SET_RANGE)
    var records = 0
    var sum: UInt64 = 0
    while code == MDB_SUCCESS, let keyData = foundKey.mv_data, let data = value.mv_data {
      sum &+= Record.digest(data, value.mv_size) &+ Record.digest(key: keyData, foundKey.mv_size)
      records &+= 1
      if records == limit { return (records, sum) }
      code = mdb_cursor_get(cursor, &foundKey, &value, MDB_NEXT)
    }
    if code != MDB_NOTFOUND { try check(code, "mdb_cursor_get") }
    return (records, sum)
  }

  /// LMDB stores no counts in its branch pages, so this scans the range.
  func count(from: Bytes, to: Bytes) throws -> UInt64 {
    try check(mdb_cursor_renew(handle, cursor), "mdb_cursor_renew")
    var key = MDB_val(from)
    var value = MDB_val()
    var code = mdb_cursor_get(cursor, &key, &value, MDB_SET_RANGE)
    var total: UInt64 = 0
    while code == MDB_SUCCESS, let data = key.mv_data {
      if Bytes(start: data, count: key.mv_size).compare(to) >= 0 { return total }
      total &+= 1
      code = mdb_cursor_get(cursor, &key, &value, MDB_NEXT)
    }
    if code != MDB_NOTFOUND { try check(code, "mdb_cursor_get") }
    return total
  }

  deinit {
    mdb_cursor_close(cursor)
    mdb_txn_abort(handle)
  }
}

extension MDB_val {
  @inline(__always) fileprivate init(_ bytes: Bytes) {
    self.init(mv_size: bytes.count, mv_data: UnsafeMutableRawPointer(mutating: bytes.baseAddress))
  }
}
