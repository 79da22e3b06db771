// Beginning and ending a batch. `Database.swift` describes the locks.

import NeedletailSystem

extension Database {
  /// Whether a full disk has rejected an overwrite of allocated pages.
  package var rejectsOverwrites: Bool { store.rejectsOverwrites }

  /// Runs `body` on a batch and publishes its edits atomically, or discards them if `body` throws.
  ///
  /// Readers that pin after this returns see the batch. It is durable after the next `checkpoint`. Writers run one at a
  /// time. Rethrows errors from `body`. Also throws `noSpace` (the batch is discarded), `latched`, `io`, `insideUpdate`
  /// or `forked`.
  package func write<R>(_ body: (WriteBatch) throws -> R) throws -> R {
    try beginBatch()
    let result: R
    do { result = try body(batch) } catch {
      abortBatch()
      throw error
    }
    try commitBatch(nil)
    return result
  }

  /// Begins the batch of an embedding program.
  func beginUpdate(_ durability: Durability, turnBy_ns: UInt64 = .max) throws(DatabaseError) {
    try checkOutsideUpdate()
    if !readers.isClosing, !mode.isReadOnly { try pathWatch?.checkName(before: durability) }
    checkpointIfFull()
    try beginBatch(turnBy_ns: turnBy_ns)
  }

  // The steps of `write`, `update` and `OpenWrite`. They are inlined because every put of the server runs them.

  /// Takes the role and opens the batch. Unless it throws, `commitBatch` or `abortBatch` must follow.
  @inline(__always) func beginBatch(turnBy_ns: UInt64 = .max) throws(DatabaseError) {
    try checkOutsideUpdate()
    lockRoleAndWriter()
    if let turns { try enterTurn(turns, until: turnBy_ns) }
    while case .some = writer.unsettled {
      unlockRoleAndWriter()
      try settle()
      lockRoleAndWriter()
    }
    do throws(DatabaseError) {
      try writer.checkWritable()
      if let exporter = writer.exporter { checkReaders(exporter) }
    } catch {
      leaveRole(nil)
      throw error
    }
    if mayReclaim(&writer) { reclaim(&writer) }
    batch.open(after: writer.newest, base: store.base, names: writer.names.list)
    writer.batchPhase = .open
    unlockWriter()
  }

  /// Publishes the batch, or discards it and throws. Without a `durability`, the caller runs its own checkpoints.
  @discardableResult @inline(__always)
  func commitBatch(_ durability: Durability?) throws(DatabaseError) -> PendingCommit {
    do throws(DatabaseError) {
      if let failure = batch.failure { throw failure }
      // The process may have forked since `beginBatch`.
      try checkHome()
      lockWriter()
      if batch.isChanged { try publish(durability) }
    } catch {
      abortBatch()
      throw error
    }
    if durability == .published, batch.isChanged { pathWatch?.noteUnsyncedCommit() }
    batch.close(isPublished: batch.isChanged)
    // A batch without changes publishes nothing, but waits for the state that it has read.
    let commit = PendingCommit(
      transaction: writer.newestTransaction, durability: durability ?? .published, awaited: writer.hidden?.awaited)
    leaveRole(durability)
    return commit
  }

  func abortBatch() {
    // A forked child must not take the writer lock, because its holder may exist only in the parent.
    guard home.isHere else { return }
    if !writerLock.isMine { lockWriter() }
    // Pages that a spill is still writing must not be reused.
    try? awaitWrite()
    for (first, run) in batch.scratch.overflows where !mutant(.abandonedValuesKept) { release(first, count: run.pages) }
    batch.abandon()
    for id in space.releaseAllHeld() where !mutant(.abandonedSpillsKept) { release(id, count: 1) }
    batch.close(isPublished: false)
    leaveRole(nil)
  }

  @inline(__always) private func leaveRole(_ durability: Durability?) {
    writer.batchPhase = .closed
    publishStatistics(&writer)
    if let turns { leaveTurn(turns) }
    // A turn ends only when its updates are durable. If no background thread can be started, this one syncs.
    let mustSync = (durability == .published || (durability == nil && mode == .turnWriter)) && !scheduleSync(&writer)
    unlockRoleAndWriter()
    // As in the background, an error that latches the writer is reported by the next update.
    if _slowPath(mustSync) { try? checkpoint() }
  }

  /// For the holder of the role.
  @inline(__always) func lockWriter() {
    Forks.delay()
    writerLock.lock()
  }

  @inline(__always) func unlockWriter() {
    writerLock.unlock()
    Forks.allow()
  }

  @inline(__always) func lockRoleAndWriter() {
    role.lock()
    lockWriter()
  }

  @inline(__always) func unlockRoleAndWriter() {
    unlockWriter()
    role.unlock()
  }
}
