// swift-format-ignore-file: AllPublicDeclarationsHaveDocumentation
// Local reads of a replica's store.

import CNeedletailAPI
import NeedletailBackend
import NeedletailLocal
import Synchronization
import NeedletailSystem

@c @implementation public func nt_local_open(
  _ data_dir: UnsafePointer<CChar>?, _ max_staleness_ms: UInt32, _ db: UnsafeMutablePointer<OpaquePointer?>?
) -> Int32 {
  Forks.delay()
  defer { Forks.allow() }
  // As in `nt_open`.
  _ = nt_last_error()
  return status { () throws(Failure) in
    db?.pointee = nil
    guard let data_dir, let db else { throw .null }
    let limit_ns = max_staleness_ms == 0 ? nil : UInt64(max_staleness_ms) * 1_000_000
    let source = try local { () throws(LocalStoreError) in
      try LocalSource.open(dataDirectory: String(systemPath: data_dir), maxStaleness_ns: limit_ns)
    }
    let place = UnsafeMutablePointer<LocalSource>.allocate(capacity: 1)
    place.initialize(to: source)
    db.pointee = OpaquePointer(DatabasePointer.make(place.pointee.database, isReadOnly: true, local: place))
    return NT_OK
  }
}

@c @implementation public func nt_local_begin(
  _ db: OpaquePointer?, _ min_revision: Int64, _ txn: UnsafeMutablePointer<OpaquePointer?>?
) -> Int32 {
  status { () throws(Failure) in
    guard let txn else { throw .null }
    txn.pointee = nil
    let handle = try DatabasePointer(checking: db)
    guard let source = handle.pointee.local else { throw .invalid("the database is not from nt_local_open") }
    let transaction = try handle.takeReadTransaction()
    // Every transaction of the pool has a reader.
    let reader = transaction.pointee.reader.unsafelyUnwrapped
    do throws(LocalStoreError) {
      try source.pointee.pin(reader, minRevision: min_revision, &transaction.pointee.local)
    } catch {
      transaction.endRead()
      throw Failure(local: error)
    }
    transaction.pointee.id = transaction.pointee.local?.transaction ?? 0
    txn.pointee = OpaquePointer(transaction)
    return NT_OK
  }
}

@c @implementation public func nt_local_revision(_ txn: OpaquePointer?) -> Int64 {
  guard let transaction = TransactionPointer(txn), transaction.pointee.home.isHere else { return 0 }
  return transaction.pointee.local?.revision ?? 0
}

@c @implementation public func nt_local_get(
  _ txn: OpaquePointer?, _ key: nt_bytes, _ kv: UnsafeMutablePointer<nt_local_kv>?
) -> Int32 {
  status { () throws(Failure) in
    let view = try localView(of: txn)
    guard let kv else { throw .null }
    let key = try key.asKey()
    let found = try local { () throws(LocalStoreError) in try view.get(key) }
    kv.pointee = found.map { nt_local_kv(key, $0) } ?? nt_local_kv()
    return found == nil ? NT_NOT_FOUND : NT_OK
  }
}

@c @implementation public func nt_local_range(
  _ txn: OpaquePointer?, _ key: nt_bytes, _ range_end: nt_bytes,
  _ visit: (@convention(c) (UnsafeMutableRawPointer?, UnsafePointer<nt_local_kv>?) -> Int32)?,
  _ context: UnsafeMutableRawPointer?
) -> Int32 {
  status { () throws(Failure) in
    let view = try localView(of: txn)
    guard let visit else { throw .null }
    let (key, end) = (try key.asSeekKey(), try range_end.asSeekKey())
    try local { () throws(LocalStoreError) in
      try view.range(key, end) { key, record in
        withUnsafePointer(to: nt_local_kv(key, record)) { visit(context, $0) } == 0
      }
    }
    return NT_OK
  }
}

@inline(__always) private func localView(of txn: OpaquePointer?) throws(Failure) -> LocalView {
  guard let view = try TransactionPointer(checking: txn).pointee.local else {
    throw .invalid("the transaction is not from nt_local_begin")
  }
  return view
}

@inline(__always) private func local<R: ~Copyable>(_ body: () throws(LocalStoreError) -> R) throws(Failure) -> R {
  do { return try body() } catch { throw Failure(local: error) }
}

extension Failure {
  @inline(never) fileprivate init(local error: LocalStoreError) {
    switch error {
    case .unavailable: self.init(NT_UNAVAILABLE, error.description)
    case .stale, .behind: self.init(NT_STALE, error.description)
    case .replaced: self.init(NT_REPLACED, error.description)
    case .stalenessLimitInvalid: self.init(NT_INVALID, error.description)
    case .unsupportedFormat: self.init(NT_VERSION, error.description)
    case .corrupt: self.init(NT_CORRUPT, error.description)
    case .database(let error): self.init(error)
    }
  }
}

extension nt_local_kv {
  @inline(__always) fileprivate init(_ key: UnsafeRawBufferPointer, _ record: StoredRecord) {
    self.init(
      key: nt_bytes(key), value: nt_bytes(record.value), create_revision: record.createRevision,
      mod_revision: record.modRevision, version: record.version, lease: record.lease)
  }
}
