// The driver for Needletail's engine, through its public API (`Sources/Backend/Public`). Reads look up the tree by
// name, as applications do. The engine has no log, so a durable commit is a batch and a checkpoint (three syncs). The
// server needs only one sync, because it has a write-ahead log.
import CProcessor
import NeedletailBackend

final class BackendEngine: Engine {
  static var configuration: String {
    "public API; 4 KiB pages; durable commits are checkpoints, without the server's log; bulk is appends; batches are announced "
      + "16 keys ahead; multiget is one batched lookup; checksums verified at a page's first read"
  }

  fileprivate static let treeName = "records"
  private let database: Database
  private let options: BackendOptions
  /// The number of keys that a write batch prefetches at a time.
  private let ahead = 16
  private var keys = KeyList()

  init(directory: String, count: UInt64, options: [String]) throws {
    self.options = try BackendOptions(options)
    database = try Database.open(directory + "/tree", self.options.database)
    if !self.options.database.readOnly { try database.update(.published) { _ = try $0.tree(Self.treeName) } }
  }

  func write(_ records: RecordBlock, durable: Bool) throws {
    options.apply()
    try database.update(durable ? .durable : .published) { update in
      let tree = try update.tree(Self.treeName)
      for i in 0..<records.count {
        if options.prefetchesKeys, i % ahead == 0 {
          keys.removeAll()
          for j in i..<min(i + ahead, records.count) { keys.append(records.key(j).bytes) }
          try update.prefetch(keys, in: tree)
        }
        try update.put(records.key(i).bytes, records.value(i).bytes, in: tree)
      }
      for i in records.deletions { _ = try update.delete(records.key(i).bytes, in: tree) }
    }
  }

  func sync() throws { try database.sync() }

  func beginBulk() {}
  func bulk(_ records: RecordBlock) throws {
    try database.update(.published) { update in
      let tree = try update.tree(Self.treeName)
      for i in 0..<records.count { try update.append(records.key(i).bytes, records.value(i).bytes, in: tree) }
    }
  }
  func endBulk() throws { try sync() }

  func settle() {}

  var usedBytes: Int? { Int(database.statistics.liveBytes) }

  func makeReader() throws -> BackendReader { BackendReader(try database.reader(), options) }

  func close() { database.close() }
}

struct BackendReader: EngineReader, ~Copyable {
  private var reader: Reader
  private let keys = ReusedKeys()
  private let options: BackendOptions

  init(_ reader: consuming Reader, _ options: BackendOptions) {
    self.reader = reader
    self.options = options
  }

  mutating func measure(_ test: ReadTest, _ plan: ReadPlan) throws -> Measurement {
    options.apply()
    return try test.run(&self, plan)
  }

  @inline(__always)
  mutating func transaction<R>(_ body: (borrowing BackendTransaction) throws -> R) throws -> R {
    let keys = keys
    return try reader.read { try body(BackendTransaction(tree: $0.tree(BackendEngine.treeName), keys: keys)) }
  }
}

/// A key list whose memory successive batched lookups reuse.
final class ReusedKeys {
  fileprivate var list = KeyList()
}

extension KeyList {
  fileprivate mutating func refill(_ wanted: UnsafeBufferPointer<Bytes>) {
    removeAll()
    for key in wanted { append(key.bytes) }
  }
}

struct BackendTransaction: EngineTransaction, ~Copyable, ~Escapable {
  private let tree: Tree
  /// Owned by the reader.
  private unowned(unsafe) let keys: ReusedKeys

  @_lifetime(copy tree)
  fileprivate init(tree: Tree, keys: ReusedKeys) {
    self.tree = tree
    self.keys = keys
  }

  @inline(__always)
  func get(_ key: Bytes) throws -> UInt64? {
    guard let value = try tree.get(key.bytes) else {
      return nil
    }
    return Record.digest(value)
  }

  func multiget(_ wanted: UnsafeBufferPointer<Bytes>) throws -> (found: Int, sum: UInt64) {
    keys.list.refill(wanted)
    var found = 0
    var sum: UInt64 = 0
    try tree.get(keys.list) { _, value in
      guard let value else { return }
      found &+= 1
      sum &+= Record.digest(value)
    }
    return (found, sum)
  }

  func scan(from key: Bytes, limit: Int) throws -> (records: Int, sum: UInt64) {
    var entries = try tree.entries(from: key.bytes, to: nil, limit: limit)
    var records = 0
    var sum: UInt64 = 0
    while let entry = try entries.next() {
      sum &+= Record.digest(entry.value) &+ Record.digest(key: entry.key)
      records &+= 1
    }
    return (records, sum)
  }

  func count(from: Bytes, to: Bytes) throws -> UInt64 {
    try tree.rank(of: to.bytes)
      &- tree.rank(of: from.bytes)
  }
}

extension Record {
  @inline(__always)
  fileprivate static func digest(_ value: RawSpan) -> UInt64 {
    value.withUnsafeBytes { bytes in bytes.baseAddress.map { digest($0, bytes.count) } ?? 0 }
  }

  @inline(__always)
  fileprivate static func digest(key: RawSpan) -> UInt64 {
    key.withUnsafeBytes { bytes in bytes.baseAddress.map { digest(key: $0, bytes.count) } ?? 0 }
  }
}
