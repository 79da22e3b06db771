// Beginning and ending a batch. `Database.swift` describes the locks.

import NeedletailThreads

extension Database {
  /// Whether a full disk has rejected an overwrite of allocated pages.
  package var rejectsOverwrites: Bool { store.rejectsOverwrites }

  /// Runs `body` on a batch and publishes its edits atomically, or discards them if `body` throws.
  ///
  /// Readers that pin after this returns see the batch. It is durable after the next `checkpoint`. Writers run one at a
  /// time. Rethrows errors from `body`. Also throws `noSpace` (the batch is discarded), `latched`, `io`, and `inUse`
  /// inside another update on this thread or in a forked child. `syncs`: the caller will make the batch durable next.
  /// If writers take turns, readers see it only then.
  package func write<R>(syncs: Bool = false, _ body: (WriteBatch) throws -> R) throws -> R {
    try beginBatch()
    let result: R
    do { result = try body(batch) } catch {
      abortBatch()
      throw error
    }
    try commitBatch(syncs: syncs)
    return result
  }

  // The steps of `write` and `OpenWrite`. They are inlined because every put of the server runs them.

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
      if let exporter = writer.exporter { try checkReaders(exporter) }
    } catch {
      leaveRole(syncs: false)
      throw error
    }
    if mayReclaim(&writer) { reclaim(&writer) }
    batch.open(after: readers.current, base: store.base, names: writer.names.list)
    writer.batchPhase = .open
    unlockWriter()
  }

  /// Publishes the batch, or discards it and throws.
  @inline(__always) func commitBatch(syncs: Bool) throws(DatabaseError) {
    do throws(DatabaseError) {
      if let failure = batch.failure { throw failure }
      // The process may have forked since `beginBatch`.
      try checkHome()
      lockWriter()
      if batch.isChanged { try publish(defersExport: syncs && mode == .turnWriter && !mutant(.exportsBeforeSync)) }
    } catch {
      abortBatch()
      throw error
    }
    batch.close(isPublished: batch.isChanged)
    leaveRole(syncs: syncs)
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
    leaveRole(syncs: false)
  }

  @inline(__always) private func leaveRole(syncs: Bool) {
    writer.batchPhase = .closed
    publishStatistics(&writer)
    if let turns { leaveTurn(turns) }
    // Without a background thread, this one syncs. Other writers would otherwise wait for the turn indefinitely.
    let mustSync = if case .some = backgroundSync, !syncs { !scheduleSync(&writer) } else { false }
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
