// Readers that any thread may borrow for one transaction, so that beginning one allocates nothing.
//
// A locked instruction would keep the cache misses of consecutive short transactions from overlapping. So each thread
// reserves one reader that only it takes, with plain loads and stores. For overlapping transactions it also keeps up to
// 15 spares. It takes those atomically, so that other threads can borrow them when the reader table is full. Further
// readers come from a list under a lock.
//
// No count of open transactions tells the C API when to free a closed database. Instead:
//
//   closing thread                           ending thread
//   1 the engine sets its closing flag       1 phase = ending
//   2 barrier (in the engine)                2 barrier (in the engine)
//   3 waits while a phase is `ending`        3 closing flag set? `giveBack`; otherwise phase = idle
//   4 counts the open transactions
//
// A transaction that step 4 finds open will see the flag. One that it finds idle no longer touches the database.

import Glibc
import NeedletailSystem
import Synchronization

/// Unchecked Sendable: only a reservation's thread uses its reader, and the lists have a lock.
package struct ReaderPool: ~Copyable, @unchecked Sendable {
  private struct Reservation: ~Copyable {
    /// Its `pthread_self`, or 0. Set once. A later thread with the same value inherits the reservation.
    let thread = Atomic<UInt>(0)
    var reader: PooledReader?
  }

  /// Unchecked Sendable: a lock guards these fields, and each listed reader's `phase` is atomic.
  fileprivate struct Lists: @unchecked Sendable {
    var all: [PooledReader] = []
    var idle: [PooledReader] = []
    var reservedCount = 0
    var spares: [PooledReader] = []
    /// Nil until the pool is closed.
    var remaining: Int?
  }

  /// A thread hashes to one of 256 indexes, and may take any of the 4 reservations that start there.
  private static var probes: Int { 4 }
  private static var sparesMax: Int { 15 }
  private static var capacity: Int { 256 + probes }
  private let reservations = UnsafeMutablePointer<Reservation>.allocate(capacity: capacity)
  private let lists = Guarded(Lists())
  private let home = HomeProcess.mark()
  private let freeState: (UnsafeMutableRawPointer) -> Void

  /// `freeState` frees a `PooledReader.state`.
  package init(freeState: @escaping (UnsafeMutableRawPointer) -> Void) {
    self.freeState = freeState
    for i in 0..<Self.capacity { (reservations + i).initialize(to: Reservation()) }
  }

  deinit {
    reservations.deallocate()
    // In a forked child, a thread that no longer exists may hold the lock.
    for reader in home.isHere ? lists.withLock({ $0.all }) : [] {
      if let state = reader.state { freeState(state) }
      reader.handle.free()
      reader.record.deinitialize(count: 1).deallocate()
    }
  }

  @inline(__always) private func reservation(of thread: UInt, or other: UInt) -> UnsafeMutablePointer<Reservation>? {
    let first = reservations + Int(truncatingIfNeeded: (thread &* 0x9E37_79B9_7F4A_7C15) >> 56)
    for i in 0..<Self.probes {
      let found = first[i].thread.load(ordering: .relaxed)
      if found == thread || found == other { return first + i }
    }
    return nil
  }

  /// The `state` of one of this thread's own readers, if one is idle. The reader is then in use until its `end`.
  @inline(__always) package func takeReserved() -> UnsafeMutableRawPointer? {
    let thread = UInt(pthread_self())
    guard home.isHere, let record = reservation(of: thread, or: thread)?.pointee.reader?.record else { return nil }
    guard _fastPath(record.pointee.phase.load(ordering: .acquiring) == .idle) else {
      return record.pointee.nextSpare?.takeFirstIdle()
    }
    record.pointee.phase.store(.reading, ordering: .relaxed)
    return record.pointee.state
  }

  /// Like `takeReserved`, for when that has failed. `makeState` creates what the caller keeps for a new reader. Every
  /// call must pass the same database, which must exist while a reader is in use.
  @inline(never) package func takeOther(
    of database: Database, makeState: (PooledReader) -> UnsafeMutableRawPointer
  ) throws(DatabaseError) -> UnsafeMutableRawPointer {
    try database.checkHome()
    let reader: PooledReader
    if let idle = lists.withLock({ $0.idle.popLast() }) {
      reader = idle
    } else {
      do { reader = PooledReader(try database.makeReader(checks: .page), lists) } catch {
        guard error != .closed, let spare = lists.withLock({ $0.spares.first { $0.take() } })?.state else {
          throw error
        }
        return spare
      }
      lists.withLock { $0.all.append(reader) }
    }
    let state = reader.state ?? makeState(reader)
    reader.record.pointee.state = state
    reader.record.pointee.phase.store(.reading, ordering: .relaxed)
    // Idle threads must not use up a small reader table.
    let limit = database.readers.capacity / 2
    // Other processes cannot borrow spares that have shared slots.
    reserve(reader, limit: limit, spares: min(limit / 2, database.mode.follows ? 256 : .max))
    return state
  }

  /// Keeps the reader for this thread if there is room.
  private func reserve(_ reader: PooledReader, limit: Int, spares: Int) {
    let thread = UInt(pthread_self())
    guard let free = reservation(of: thread, or: 0) else { return }
    if free.pointee.thread.load(ordering: .relaxed) == thread, let own = free.pointee.reader {
      return addSpare(reader, behind: own, limit: spares)
    }
    lists.withLock { lists in
      guard lists.reservedCount < limit, free.pointee.thread.load(ordering: .relaxed) == 0 else { return }
      lists.reservedCount += 1
      free.pointee.thread.store(thread, ordering: .relaxed)
      free.pointee.reader = reader
      reader.record.pointee.isReserved = true
    }
  }

  private func addSpare(_ reader: PooledReader, behind own: PooledReader, limit: Int) {
    var (last, count) = (own, 0)
    while let next = last.record.pointee.nextSpare { (last, count) = (next, count + 1) }
    guard count < Self.sparesMax else { return }
    lists.withLock { lists in
      guard lists.spares.count < limit else { return }
      lists.spares.append(reader)
      last.record.pointee.nextSpare = reader
      reader.record.pointee.isReserved = true
    }
  }

  /// To be called after the database's `close`. Returns true if no reader is in use. Otherwise the last reader's `end`
  /// returns true.
  package func close() -> Bool {
    // Retain the lock, because another thread may free the pool as soon as it is released.
    let retained = Unmanaged.passRetained(lists)
    defer { retained.release() }
    return retained.takeUnretainedValue().withLock { lists in
      lists.remaining = lists.all.count { reader in
        while true {
          let phase = reader.record.pointee.phase.load(ordering: .acquiring)
          guard phase == .ending else { return phase == .reading }
          sched_yield()
        }
      }
      return lists.remaining == 0
    }
  }
}

/// A trivial handle, valid as long as its pool.
package struct PooledReader {
  fileprivate enum Phase: UInt8, AtomicRepresentable {
    case idle, reading, ending
  }

  fileprivate struct Record: ~Copyable {
    let phase = Atomic(Phase.idle)
    var isReserved = false
    /// Only the reserving thread follows it.
    var nextSpare: PooledReader?
    var state: UnsafeMutableRawPointer?
    let handle: ReaderHandle
    let lists: Unmanaged<Guarded<ReaderPool.Lists>>
  }

  fileprivate let record: UnsafeMutablePointer<Record>

  fileprivate init(_ handle: ReaderHandle, _ lists: Guarded<ReaderPool.Lists>) {
    record = .allocateCacheLines()
    record.initialize(to: Record(handle: handle, lists: .passUnretained(lists)))
  }

  package var handle: ReaderHandle { record.pointee.handle }
  fileprivate var state: UnsafeMutableRawPointer? { record.pointee.state }

  /// Takes a spare if it is idle. A failing exchange would write the cache line of the thread that uses the spare.
  fileprivate func take() -> Bool {
    record.pointee.phase.load(ordering: .relaxed) == .idle
      && record.pointee.phase.compareExchange(expected: .idle, desired: .reading, ordering: .acquiring).exchanged
  }

  /// Takes this spare or a later one, and returns its `state`.
  @inline(never) fileprivate func takeFirstIdle() -> UnsafeMutableRawPointer? {
    take() ? state : record.pointee.nextSpare?.takeFirstIdle()
  }

  /// Unpins the reader and returns it to the pool. True if the pool is closed and this was its last reader in use.
  @discardableResult @inline(__always) package func end() -> Bool {
    record.pointee.phase.store(.ending, ordering: .relaxed)
    let isClosing = record.pointee.handle.unpin()
    guard _fastPath(!isClosing && record.pointee.isReserved) else { return giveBack() }
    record.pointee.phase.store(.idle, ordering: .releasing)
    return false
  }

  @inline(never) private func giveBack() -> Bool {
    record.pointee.phase.store(.reading, ordering: .relaxed)
    // As in `ReaderPool.close`.
    let retained = record.pointee.lists.retain()
    defer { retained.release() }
    return retained.takeUnretainedValue().withLock { lists in
      record.pointee.phase.store(.idle, ordering: .relaxed)
      if !record.pointee.isReserved { lists.idle.append(self) }
      lists.remaining? -= 1
      return lists.remaining == 0
    }
  }
}

extension UnsafeMutablePointer where Pointee: ~Copyable {
  /// Allocates whole pairs of cache lines, so that the values of different threads share none.
  package static func allocateCacheLines() -> Self {
    UnsafeMutableRawPointer.allocate(byteCount: (MemoryLayout<Pointee>.size + 127) & ~127, alignment: 128)
      .bindMemory(to: Pointee.self, capacity: 1)
  }
}
