// Read transactions are reused, so that beginning one allocates nothing.
//
// A locked instruction would keep the cache misses of consecutive short transactions from overlapping. So each thread
// reserves one transaction that only it begins, with plain loads and stores. Further transactions come from a list
// under a lock.
//
// No count of open transactions tells when to free a closed database. Instead:
//
//   closing thread                           ending thread
//   1 the engine sets its closing flag       1 phase = ending
//   2 barrier (in the engine)                2 barrier (in the engine)
//   3 waits while a phase is `ending`        3 closing flag set? `giveBack`; otherwise phase = idle
//   4 counts the open transactions
//
// A transaction that step 4 finds open will see the flag. One that it finds idle no longer touches the database.

import Glibc
import NeedletailBackend
import NeedletailThreads
import Synchronization

struct ReaderPool: ~Copyable {
  private struct Reservation: ~Copyable {
    /// Its `pthread_self`, or 0. Set once. A later thread with the same value inherits the reservation.
    let thread = Atomic<UInt>(0)
    var transaction: TransactionPointer?
  }

  /// Unchecked Sendable: the lock of `state` guards these fields, and each listed transaction's `phase` is atomic.
  private struct State: @unchecked Sendable {
    var all: [TransactionPointer] = []
    var idle: [TransactionPointer] = []
    /// Nil until the database is closed.
    var remaining: Int?
  }

  /// A thread hashes to one of 256 indexes, and may take any of the 4 reservations that start there.
  private static var probes: Int { 4 }
  private static var capacity: Int { 256 + probes }
  private let reservations = UnsafeMutablePointer<Reservation>.allocate(capacity: capacity)
  private let state = Guarded(State())

  init() {
    for i in 0..<Self.capacity { (reservations + i).initialize(to: Reservation()) }
  }

  deinit {
    for transaction in state.withLock({ $0.all }) { transaction.destroy() }
    reservations.deallocate()
  }

  @inline(__always) private func reservation(of thread: UInt, or other: UInt) -> UnsafeMutablePointer<Reservation>? {
    let first = reservations + Int(truncatingIfNeeded: (thread &* 0x9E37_79B9_7F4A_7C15) >> 56)
    for i in 0..<Self.probes {
      let found = first[i].thread.load(ordering: .relaxed)
      if found == thread || found == other { return first + i }
    }
    return nil
  }

  /// An idle transaction that no other thread can take.
  @inline(__always) func take(for owner: DatabasePointer) throws(Failure) -> TransactionPointer {
    let thread = UInt(pthread_self())
    if let reserved = reservation(of: thread, or: thread)?.pointee.transaction,
      reserved.pointee.phase.load(ordering: .acquiring) == .idle
    {
      return reserved
    }
    return try takeFromList(for: owner, thread: thread)
  }

  @inline(never)
  private func takeFromList(for owner: DatabasePointer, thread: UInt) throws(Failure) -> TransactionPointer {
    if let transaction = state.withLock({ $0.idle.popLast() }) { return reserve(transaction, for: thread) }
    let reader = try engine { () throws(DatabaseError) in try owner.pointee.database.makeReader() }
    let transaction = TransactionPointer.make(
      owner: owner, home: owner.pointee.home, defaultTree: owner.pointee.trees.defaultTree, reader: reader)
    state.withLock { $0.all.append(transaction) }
    return reserve(transaction, for: thread)
  }

  /// Reserves the transaction if the thread has none yet and there is room.
  private func reserve(_ transaction: TransactionPointer, for thread: UInt) -> TransactionPointer {
    guard let free = reservation(of: thread, or: 0), free.pointee.thread.load(ordering: .relaxed) == 0,
      free.pointee.thread.compareExchange(expected: 0, desired: thread, ordering: .relaxed).exchanged
    else { return transaction }
    free.pointee.transaction = transaction
    transaction.pointee.isReserved = true
    return transaction
  }

  /// Ends a read transaction, and frees the database if it is closed and this was its last one.
  @inline(__always) static func end(_ transaction: TransactionPointer, _ reader: ReaderHandle) {
    transaction.pointee.phase.store(.ending, ordering: .relaxed)
    let isClosing = reader.unpinAndCheckClosing()
    guard _fastPath(!isClosing && transaction.pointee.isReserved) else {
      return giveBack(transaction, isClosing: isClosing)
    }
    transaction.pointee.phase.store(.idle, ordering: .releasing)
  }

  @inline(never) private static func giveBack(_ transaction: TransactionPointer, isClosing: Bool) {
    transaction.pointee.phase.store(.reading, ordering: .relaxed)
    let owner = transaction.pointee.owner
    if isClosing { owner.pointee.database.closeFileIfUnpinned() }
    // Retain `state` in a local variable, because another thread may free the pool as soon as the lock is released.
    let state = owner.pointee.readers.state
    let isLast = state.withLock { state in
      transaction.pointee.phase.store(.idle, ordering: .relaxed)
      if !transaction.pointee.isReserved { state.idle.append(transaction) }
      state.remaining? -= 1
      return state.remaining == 0
    }
    withExtendedLifetime(state) { if isLast { owner.destroy() } }
  }

  /// To be called after the engine's `close`. Frees the database unless a transaction is open.
  static func close(_ owner: DatabasePointer) {
    let state = owner.pointee.readers.state
    let isLast = state.withLock { state in
      state.remaining = state.all.count { transaction in
        while true {
          let phase = transaction.pointee.phase.load(ordering: .acquiring)
          guard phase == .ending else { return phase == .reading }
          sched_yield()
        }
      }
      return state.remaining == 0
    }
    withExtendedLifetime(state) { if isLast { owner.destroy() } }
  }
}
