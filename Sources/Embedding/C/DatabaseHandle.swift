// What an `nt_db` points to. Handles are structures in manually managed memory, so that using one counts no references.

import CNeedletailAPI
import NeedletailBackend
import NeedletailLocal
import Synchronization

typealias DatabasePointer = UnsafeMutablePointer<DatabaseHandle>

struct DatabaseHandle: ~Copyable {
  let database: Database
  let home: HomeProcess.Mark
  let isReadOnly: Bool
  /// Set by `nt_local_open`, and owned by this handle.
  let local: UnsafeMutablePointer<LocalSource>?
  let trees: TreeRegistry
  let readers = ReaderPool { $0.assumingMemoryBound(to: Transaction.self).destroy() }
  /// Reused by every write transaction, under the writer's role.
  let writer: TransactionPointer
  /// Write transactions that are open, waiting or syncing.
  let writes = Atomic(0)
  /// The handle outlives `nt_close` while read transactions are open.
  let isClosed = Atomic(false)
}

extension DatabasePointer {
  static func make(
    _ database: Database, isReadOnly: Bool, acceptsCompressed: Bool = false,
    local: UnsafeMutablePointer<LocalSource>? = nil
  )
    -> DatabasePointer
  {
    let handle = allocate(capacity: 1)
    let trees = TreeRegistry(owner: handle, acceptsCompressed: acceptsCompressed)
    let writer = TransactionPointer.make(
      owner: handle, home: database.home, defaultTree: trees.defaultTree, reader: nil)
    handle.initialize(
      to: DatabaseHandle(
        database: database, home: database.home, isReadOnly: isReadOnly, local: local, trees: trees, writer: writer))
    return handle
  }

  @inline(__always) init(checking db: OpaquePointer?) throws(Failure) {
    guard let db else { throw .null }
    self.init(db)
    guard pointee.home.isHere else { throw .forked }
    if pointee.isClosed.load(ordering: .relaxed) { throw Failure(.closed) }
  }

  /// A read transaction that has not pinned a snapshot yet.
  @inline(__always) func takeReadTransaction() throws(Failure) -> TransactionPointer {
    let state = if let reserved = pointee.readers.takeReserved() { reserved } else { try takeOtherReader() }
    let transaction = state.assumingMemoryBound(to: Transaction.self)
    transaction.pointee.isReading = true
    return transaction
  }

  @inline(never) private func takeOtherReader() throws(Failure) -> UnsafeMutableRawPointer {
    try engine { () throws(DatabaseError) in
      try pointee.readers.takeOther(of: pointee.database) {
        UnsafeMutableRawPointer(
          TransactionPointer.make(owner: self, home: pointee.home, defaultTree: pointee.trees.defaultTree, reader: $0))
      }
    }
  }

  func checkWritable() throws(Failure) {
    if pointee.isReadOnly { throw Failure(NT_NOT_WRITABLE, "the database was opened read-only") }
  }

  /// The database is closed, and its last transaction has ended.
  func destroy() {
    pointee.writer.destroy()
    pointee.local?.deinitialize(count: 1).deallocate()
    deinitialize(count: 1)
    deallocate()
  }
}
