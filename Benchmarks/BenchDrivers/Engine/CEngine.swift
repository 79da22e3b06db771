// The driver for Needletail's engine through libneedletail, as a C program calls it.
import CNeedletailAPI
import Glibc

/// The library's functions. Like a call through a C program's procedure linkage table, each call is indirect.
struct CFunctions: @unchecked Sendable {
  typealias Handle = OpaquePointer?
  typealias Out = UnsafeMutablePointer<OpaquePointer?>
  typealias Bytes = UnsafeMutablePointer<nt_bytes>

  /// Set once, by `EngineLibrary.needletail`.
  nonisolated(unsafe) static var loaded: CFunctions?

  let lastError: @convention(c) () -> UnsafePointer<CChar>
  let version: @convention(c) () -> UInt32
  let open: @convention(c) (UnsafePointer<CChar>, UnsafePointer<nt_options>?, Out) -> Int32
  let sync: @convention(c) (Handle) -> Int32
  let close: @convention(c) (Handle) -> Int32
  let begin: @convention(c) (Handle, UInt32, Out) -> Int32
  let commit: @convention(c) (Handle) -> Int32
  let abort: @convention(c) (Handle) -> Void
  let get: @convention(c) (Handle, Handle, nt_bytes, Bytes) -> Int32
  let getMany: @convention(c) (Handle, Handle, Int, Bytes, Bytes) -> Int32
  let put: @convention(c) (Handle, Handle, nt_bytes, nt_bytes, UInt32) -> Int32
  let delete: @convention(c) (Handle, Handle, nt_bytes) -> Int32
  let cursorOpen: @convention(c) (Handle, Handle, Out) -> Int32
  let cursorGet: @convention(c) (Handle, Int32, Bytes, Bytes) -> Int32
  let cursorClose: @convention(c) (Handle) -> Void
  /// Nil in an older library.
  let cursorExpect: (@convention(c) (Handle, Int) -> Int32)?

  /// Returns the name of the first missing function, or nil.
  static func bind(_ library: UnsafeMutableRawPointer) -> UnsafePointer<CChar>? {
    var missing: UnsafePointer<CChar>?
    func find<Function>(_ name: StaticString) -> Function {
      let name = UnsafeRawPointer(name.utf8Start).assumingMemoryBound(to: CChar.self)
      let address = dlsym(library, name)
      if address == nil, missing == nil { missing = name }
      return unsafeBitCast(address ?? library, to: Function.self)
    }
    let functions = CFunctions(
      lastError: find("nt_last_error"), version: find("nt_abi_version"), open: find("nt_open"), sync: find("nt_sync"),
      close: find("nt_close"),
      begin: find("nt_begin"), commit: find("nt_commit"), abort: find("nt_abort"), get: find("nt_get"),
      getMany: find("nt_get_many"), put: find("nt_put"), delete: find("nt_delete"), cursorOpen: find("nt_cursor_open"),
      cursorGet: find("nt_cursor_get"), cursorClose: find("nt_cursor_close"),
      cursorExpect: dlsym(library, "nt_cursor_expect") == nil ? nil : .some(find("nt_cursor_expect")))
    if missing == nil { loaded = functions }
    return missing
  }

  @inline(__always) func check(_ code: Int32) throws {
    if code != NT_OK { throw BenchError("c: \(String(cString: lastError()))") }
  }

  /// False for NT_NOT_FOUND.
  @inline(__always) func finds(_ code: Int32) throws -> Bool {
    if code == NT_NOT_FOUND { return false }
    try check(code)
    return true
  }
}

final class CEngine: Engine {
  static var configuration: String {
    "libneedletail; NT_NO_SYNC for batches that need not be durable; bulk is NT_APPEND; multiget is nt_get_many"
  }

  private let c: CFunctions
  private var database: OpaquePointer?

  init(directory: String, count: UInt64, options: [String]) throws {
    try EngineLibrary.needletail.require()
    guard let functions = CFunctions.loaded else { throw BenchError("c: the library is not loaded") }
    if let word = options.first { throw BenchError("c: unknown option '\(word)'; this engine has none") }
    c = functions
    // Like its peers, the engine syncs only where a test says so. An older library does that without the flag.
    let flags = NT_CREATE | (functions.version() >= 8 ? NT_MANUAL_SYNC : 0)
    var settings = nt_options(size: UInt32(MemoryLayout<nt_options>.size), flags: UInt32(flags), max_bytes: 0)
    try functions.check(functions.open(directory + "/tree", &settings, &database))
  }

  private func write(_ records: RecordBlock, beginFlags: Int, putFlags: Int) throws {
    var transaction: OpaquePointer?
    try c.check(c.begin(database, UInt32(NT_WRITE | beginFlags), &transaction))
    do {
      for i in 0..<records.count {
        let key = nt_bytes(records.key(i))
        let value = nt_bytes(records.value(i))
        try c.check(c.put(transaction, nil, key, value, UInt32(putFlags)))
      }
      for i in records.deletions { try c.check(c.delete(transaction, nil, nt_bytes(records.key(i)))) }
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

  func makeReader() -> CReader { CReader(c: c, database: database) }

  func close() { _ = c.close(database.take()) }
}

struct CReader: EngineReader, EngineTransaction {
  fileprivate let c: CFunctions
  fileprivate let database: OpaquePointer?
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
    guard try c.finds(c.get(handle, nil, nt_bytes(key), &value)) else { return nil }
    return Record.digest(value.data, value.size)
  }

  func multiget(_ wanted: UnsafeBufferPointer<Bytes>) throws -> (found: Int, sum: UInt64) {
    let count = wanted.count
    return try withUnsafeTemporaryAllocation(of: nt_bytes.self, capacity: 2 * count) { memory in
      guard let keys = memory.baseAddress else { return (0, 0) }
      for i in 0..<count { keys[i] = nt_bytes(wanted[i]) }
      try c.check(c.getMany(handle, nil, count, keys, keys + count))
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
    try c.check(c.cursorOpen(handle, nil, &cursor))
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
