// swift-format-ignore-file: AllPublicDeclarationsHaveDocumentation
// Beginning and ending transactions.

import CNeedletailAPI
import NeedletailBackend
import NeedletailSystem
import Synchronization

@c @implementation public func nt_begin(
  _ db: OpaquePointer?, _ flags: UInt32, _ txn: UnsafeMutablePointer<OpaquePointer?>?
) -> Int32 {
  status { () throws(Failure) in
    guard let txn else { throw .null }
    txn.pointee = nil
    let handle = try DatabasePointer(checking: db)
    guard _fastPath(handle.pointee.local == nil) else { throw .localHandle }
    let flags = try Flags(flags, allowed: NT_WRITE | NT_NO_SYNC | NT_TIMED)
    txn.pointee = OpaquePointer(flags.hasAny(NT_WRITE) ? try beginWrite(handle, flags) : try beginRead(handle))
    return NT_OK
  }
}

@inline(__always) private func beginRead(_ handle: DatabasePointer) throws(Failure) -> TransactionPointer {
  let transaction = try handle.takeReadTransaction()
  // Every transaction of the pool has a reader.
  let snapshot = transaction.pointee.reader.unsafelyUnwrapped.pinAtPath()
  transaction.pointee.snapshot = snapshot
  transaction.pointee.id = snapshot.transaction
  if _slowPath(transaction.pointee.id == 0) { try abandonRead(transaction) }
  return transaction
}

@inline(never) private func abandonRead(_ transaction: TransactionPointer) throws(Failure) {
  do throws(DatabaseError) { try transaction.pointee.snapshot?.checkOpen() } catch {
    transaction.endRead()
    throw Failure(error)
  }
}

@inline(never)
private func beginWrite(_ handle: DatabasePointer, _ flags: Flags) throws(Failure) -> TransactionPointer {
  try handle.checkWritable()
  try engine { () throws(DatabaseError) in try handle.pointee.database.checkOutsideUpdate() }
  handle.pointee.writes.add(1, ordering: .relaxed)
  let durability: Durability = flags.hasAny(NT_NO_SYNC) ? .published : .durable
  let write: OpenWrite
  let end_ns = flags.hasAny(NT_TIMED) ? monotonicNanoseconds() + timedWait_ns : .max
  do { write = try handle.pointee.database.beginWrite(durability, turnBy_ns: end_ns) } catch {
    handle.pointee.writes.subtract(1, ordering: .releasing)
    guard case .inUse(let path) = error else { throw Failure(error) }
    throw Failure(
      NT_BUSY,
      "cannot write to \(path): it is open immutable, or in a reader that may not write to its -shm file, or has a writer "
        + "that does not take turns. Close that first")
  }
  let transaction = handle.pointee.writer
  transaction.pointee.write = write
  transaction.pointee.id = write.transaction
  transaction.pointee.durability = durability
  transaction.pointee.hasLent = false
  return transaction
}

@c @implementation public func nt_commit(_ txn: OpaquePointer?) -> Int32 {
  status { () throws(Failure) in
    guard let transaction = TransactionPointer(txn) else { throw .null }
    guard transaction.pointee.home.isHere else { throw .forked }
    if transaction.isReading { transaction.endRead() } else { try endWrite(transaction, commits: true) }
    return NT_OK
  }
}

@c @implementation public func nt_abort(_ txn: OpaquePointer?) {
  guard let transaction = TransactionPointer(txn), transaction.pointee.home.isHere else { return }
  if transaction.isReading { transaction.endRead() } else { try? endWrite(transaction, commits: false) }
}

@inline(never) private func endWrite(_ transaction: TransactionPointer, commits: Bool) throws(Failure) {
  guard let write = transaction.pointee.write.take() else { throw .ended }
  transaction.releaseResults()
  // The next writer reuses `transaction` as soon as this one has published.
  let (handle, durability) = (transaction.pointee.owner, transaction.pointee.durability)
  defer { handle.pointee.writes.subtract(1, ordering: .releasing) }
  guard commits else { return write.abort() }
  try engine { () throws(DatabaseError) in try handle.pointee.database.complete(try write.commit(durability)) }
}

@c @implementation public func nt_txn_id(_ txn: OpaquePointer?) -> UInt64 {
  guard let transaction = TransactionPointer(txn), transaction.pointee.home.isHere else { return 0 }
  return transaction.pointee.id
}

@c @implementation public func nt_txn_is_cold(_ txn: OpaquePointer?) -> Int32 {
  guard let transaction = TransactionPointer(txn), transaction.pointee.home.isHere else { return 0 }
  if _fastPath(transaction.isReading) { return transaction.pointee.snapshot?.isCold == true ? 1 : 0 }
  return transaction.pointee.write?.isCold == true ? 1 : 0
}

@c @implementation public func nt_txn_set_memory(_ txn: OpaquePointer?, _ bytes: UInt64) -> Int32 {
  status { () throws(Failure) in
    try TransactionPointer(checking: txn).checkedWrite().setMemory(bytes: bytes == 0 ? nil : Int(clamping: bytes))
    return NT_OK
  }
}

@c @implementation public func nt_txn_check_entries(_ txn: OpaquePointer?) -> Int32 {
  status { () throws(Failure) in
    let transaction = try TransactionPointer(checking: txn)
    try transaction.checkHasTrees()
    transaction.pointee.snapshot?.checkEntries()
    transaction.pointee.trees.removeAll()
    return NT_OK
  }
}
