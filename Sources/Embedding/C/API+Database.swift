// swift-format-ignore-file: AllPublicDeclarationsHaveDocumentation
// Opening, describing and closing a database.

import CNeedletailAPI
import NeedletailBackend
import Synchronization
import NeedletailSystem

/// How long `NT_TIMED` and `nt_sync_timed` wait for another process.
var timedWait_ns: UInt64 { 100_000_000 }

@c @implementation public func nt_abi_version() -> UInt32 { UInt32(NT_ABI_VERSION) }

/// Unsafe: the header requires `nt_on_warning` to precede concurrent opens.
nonisolated(unsafe) private var warningHandler: (@convention(c) (UnsafePointer<CChar>?) -> Void)?

@c @implementation public func nt_on_warning(_ handler: (@convention(c) (UnsafePointer<CChar>?) -> Void)?) {
  warningHandler = handler
}

@c @implementation public func nt_open(
  _ path: UnsafePointer<CChar>?, _ options: UnsafePointer<nt_options>?, _ db: UnsafeMutablePointer<OpaquePointer?>?
) -> Int32 {
  Forks.delay()
  defer { Forks.allow() }
  // Initialize the thread-specific key for error messages now, while forks are delayed.
  _ = nt_last_error()
  return status { () throws(Failure) in
    db?.pointee = nil
    guard let path, let db else { throw .null }
    let name = String(systemPath: path)
    let settings = try DatabaseOptions(options)
    let acceptsCompressed = Int(options?.pointee.flags ?? 0) & NT_COMPRESSED != 0
    db.pointee = try makeHandle(name, settings, acceptsCompressed) { () throws(DatabaseError) in
      try Database.open(name, settings)
    }
    return NT_OK
  }
}

@c @implementation public func nt_reopen(_ inherited: OpaquePointer?, _ db: UnsafeMutablePointer<OpaquePointer?>?)
  -> Int32
{
  Forks.delay()
  defer { Forks.allow() }
  return status { () throws(Failure) in
    db?.pointee = nil
    guard let handle = DatabasePointer(inherited) else { throw .null }
    guard handle.pointee.local == nil else { throw .localHandle }
    guard !handle.pointee.home.isHere else {
      throw .invalid("the handle was not inherited through fork: use it as it is")
    }
    let parents = handle.pointee.database
    guard let db else {
      parents.closeInheritedDescriptors()
      return NT_OK
    }
    db.pointee = try makeHandle(parents.filePath, parents.options, handle.pointee.trees.acceptsCompressed) {
      () throws(DatabaseError) in try parents.reopen()
    }
    return NT_OK
  }
}

private func makeHandle(
  _ path: String, _ options: DatabaseOptions, _ acceptsCompressed: Bool, open: () throws(DatabaseError) -> Database
) throws(Failure) -> OpaquePointer {
  do {
    return OpaquePointer(
      DatabasePointer.make(try open(), isReadOnly: options.readOnly, acceptsCompressed: acceptsCompressed))
  } catch {
    guard case .inUse = error else { throw Failure(error) }
    throw Failure(NT_BUSY, "\(path) \(SharingReport.conflict(at: path, options))")
  }
}

extension DatabaseOptions {
  fileprivate init(_ options: UnsafePointer<nt_options>?) throws(Failure) {
    self.init()
    if let warningHandler { warn = { warningHandler($0.systemBytes) } }
    guard let options else { return }
    let bytes = UnsafeRawBufferPointer(start: options, count: try checkSize(of: options))
    guard bytes[MemoryLayout<nt_options>.size...].allSatisfy({ $0 == 0 }) else {
      throw .invalid("nt_options sets a field that this release does not have")
    }
    let flags = try Flags(
      options.pointee.flags,
      allowed: NT_CREATE | NT_READ_ONLY | NT_SHARED | NT_IMMUTABLE | NT_TAKE_TURNS | NT_NO_WARMING | NT_MANUAL_SYNC
        | NT_COMPRESSED)
    shared = flags.hasAny(NT_SHARED | NT_TAKE_TURNS)
    takesTurns = flags.hasAny(NT_TAKE_TURNS)
    immutable = flags.hasAny(NT_IMMUTABLE)
    readOnly = flags.hasAny(NT_READ_ONLY | NT_IMMUTABLE)
    create = flags.hasAny(NT_CREATE)
    warmsCache = !flags.hasAny(NT_NO_WARMING)
    if flags.hasAny(NT_MANUAL_SYNC) { syncInterval = nil }
    // No file has more than 2³¹ pages of 64 KiB.
    if options.pointee.max_bytes != 0 { reservation = min(options.pointee.max_bytes, 1 << 47) }
  }
}

@c @implementation public func nt_sync(_ db: OpaquePointer?) -> Int32 {
  status { () throws(Failure) in
    let handle = try DatabasePointer(checking: db)
    try handle.checkWritable()
    try engine { () throws(DatabaseError) in try handle.pointee.database.sync() }
    return NT_OK
  }
}

@c @implementation public func nt_sync_timed(_ db: OpaquePointer?, _ goal: UnsafeMutablePointer<UInt64>?) -> Int32 {
  status { () throws(Failure) in
    let handle = try DatabasePointer(checking: db)
    guard let goal else { throw .null }
    try handle.checkWritable()
    try engine { () throws(DatabaseError) in
      try handle.pointee.database.sync(upTo: &goal.pointee, patience_ns: timedWait_ns)
    }
    return NT_OK
  }
}

@c @implementation public func nt_close(_ db: OpaquePointer?) -> Int32 {
  status { () throws(Failure) in
    guard let handle = DatabasePointer(db) else { return NT_OK }
    guard handle.pointee.home.isHere else {
      // In a forked child, only unmap and close the file. The handle is not freed, because a thread of the parent may
      // have held the locks in it.
      handle.pointee.database.close()
      throw .forked
    }
    guard handle.pointee.writes.load(ordering: .acquiring) == 0 else {
      throw Failure(NT_BUSY, "a write transaction is open: commit or abort it first")
    }
    if handle.pointee.isClosed.exchange(true, ordering: .relaxed) { throw Failure(.closed) }
    let error = handle.pointee.database.closeReturningError()
    if handle.pointee.readers.close() { handle.destroy() }
    if let error { throw Failure(error) }
    return NT_OK
  }
}

@c @implementation public func nt_info(_ db: OpaquePointer?, _ info: UnsafeMutablePointer<nt_db_info>?) -> Int32 {
  status { () throws(Failure) in
    let database = try DatabasePointer(checking: db).pointee.database
    guard let info else { throw .null }
    try checkSize(of: info)
    let statistics = database.statistics
    info.pointee = nt_db_info(
      size: UInt32(MemoryLayout<nt_db_info>.size), page_size: UInt32(database.pageSize),
      max_key_size: UInt32(Database.keyLengthMax), exceeds_memory: database.isLargerThanMemory ? 1 : 0,
      file_bytes: statistics.fileBytes, live_bytes: statistics.liveBytes, max_bytes: database.fileBytesMax,
      last_txn_id: statistics.transaction, readers: UInt64(statistics.readers), max_readers: UInt64(database.readersMax)
    )
    return NT_OK
  }
}

@c @implementation public func nt_readers(
  _ db: OpaquePointer?, _ visit: (@convention(c) (UnsafeMutableRawPointer?, Int32, UInt64) -> Void)?,
  _ context: UnsafeMutableRawPointer?
) -> Int32 {
  status { () throws(Failure) in
    let transactions = try DatabasePointer(checking: db).pointee.database.readTransactions
    guard let visit else { throw .null }
    for (process, transaction) in transactions { visit(context, process, transaction) }
    return NT_OK
  }
}
