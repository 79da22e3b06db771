// Checkpoints make the published snapshot durable.
//
// A checkpoint pins the published snapshot S, and then:
//   1. writes the changed bitmap pages of the meta slot that the durable checkpoint does not use
//   2. syncs the pages of S and the bitmap, at once or in steps (`Checkpointer`)
//   3. writes that slot's meta page
//   4. syncs that page: from here on, recovery finds S
// Until step 4 returns, the previous checkpoint is intact: its transaction is pinned, so its pages are not reused, and
// its bitmap belongs to the other slot. Steps 1 and 2 therefore need no sync between them, and recovery always finds
// one complete checkpoint.
//
// An update may be open during any step. The checkpoint reads only published state, and so contains nothing of it.

import NeedletailSystem
import Synchronization

extension Database {
  /// Makes all published updates durable. This takes at least two syncs, which concurrent callers share, or none if
  /// nothing has changed.
  ///
  /// Throws `noSpace` (the previous checkpoint remains valid; try again), `io` (the disk's state is unknown, and later
  /// writes are rejected), `latched` or `closed`.
  package func checkpoint() throws(DatabaseError) {
    try checkHome()
    try makeDurable(transactionToSync())
  }

  /// The newest published transaction. Throws `closed` or `latched` if no checkpoint can follow.
  func transactionToSync() throws(DatabaseError) -> UInt64 {
    try withWriter { (writer) throws(DatabaseError) in
      try writer.checkWritable()
      return writer.newestTransaction
    }
  }

  /// Receives the durations of a checkpoint's two syncs: that of its pages, and the final one of its meta page.
  package typealias SyncObserver = @Sendable (_ pages_ns: UInt64, _ final_ns: UInt64) -> Void

  /// Sets the observer of later checkpoints. Its calls are serialized.
  package func observeSyncs(_ observer: @escaping SyncObserver) {
    checkpointer.setObserver(observer)
  }

  /// Called between two steps of a paced checkpoint, with the duration of the step that has just ended. It returns when
  /// the next step may begin. If it returns false, all remaining pages are synced at once.
  package typealias CheckpointPause = @Sendable (_ step_ns: UInt64) -> Bool

  /// Sets the pacing of later checkpoints. Nil disables it.
  package func paceCheckpoints(_ pause: CheckpointPause?) { checkpointer.setPause(pause) }

  /// Returns when `transaction`, which has been published, is durable. Throws as `checkpoint`.
  func makeDurable(_ transaction: UInt64) throws(DatabaseError) {
    Forks.delay()
    defer { Forks.allow() }
    guard checkpointer.queue.leads(transaction) else { return }
    defer { checkpointer.queue.end() }
    do throws(DatabaseError) { try checkpoint(force: false) } catch {
      // A concurrent `close` may have made the transaction durable.
      guard error == .closed, checkpointer.queue.isDurable(transaction) else { throw error }
    }
  }

  /// Runs a checkpoint on this thread, bypassing the queue. With `force`, it runs even if nothing has changed.
  func checkpoint(force: Bool) throws(DatabaseError) {
    try mutant(.syncNeedsRole) ? checkOutsideUpdate() : checkHome()
    checkpointer.lock.lock()
    defer { checkpointer.lock.unlock() }
    defer { if case .some = backgroundSync { withWriter(finishCheckpoint) } }
    try settleLocked()
    try checkpointLocked(force: force)
  }

  /// Under the checkpoint lock.
  func checkpointLocked(force: Bool = false) throws(DatabaseError) {
    if let work = try begin(force: force) { try finish(work) }
  }

  private func finishCheckpoint(_ writer: inout Writer) {
    endTurnIfIdle(&writer)
    // Schedule a retry if a full disk may have failed the checkpoint. The end of a turn and hidden commits wait for it.
    if store.rejectsOverwrites, mode == .turnWriter || writer.hidden != nil { scheduleSync(&writer) }
  }

  /// The part of a checkpoint that blocks writers. The caller holds the checkpoint lock, here and in `finish`.
  func begin(force: Bool = false) throws(DatabaseError) -> PendingCheckpoint? {
    try withWriter { (writer) throws(DatabaseError) in try pin(&writer, force: force) }
  }

  /// The user words of the durable checkpoint. They determine how much of a write-ahead log can be discarded.
  package var durableWords: [UInt64] { withWriter { $0.checkpoints.words } }

  /// Pins the published snapshot and copies its changed bitmap groups. Under the writer lock.
  func pin(_ writer: inout Writer, force: Bool) throws(DatabaseError) -> PendingCheckpoint? {
    try writer.checkWritable()
    // Skip the checkpoint unless this process holds the turn or is starting one, because another process may be
    // writing. A turn that has failed to start leaves no update to save.
    guard mode != .turnWriter || writer.turn.isHeld || writer.unsettled != nil else { return nil }
    let snapshot = writer.newest
    let transaction = snapshot.pointee.transaction.load(ordering: .relaxed)
    guard force || transaction != writer.checkpoints.durable else { return nil }
    var meta = Meta(
      checkpoint: writer.checkpoints.number + 1, transaction: transaction, pages: UInt64(writer.published.pages),
      storeID: storeID)
    meta.firstWide = (mutant(.layoutOfOpenBatch) ? space.layout : writer.published.layout).firstWide
    meta.words = snapshot.pointee.words
    meta.trees = (0..<snapshot.pointee.treeCount).map {
      (name: writer.names.list[$0], root: snapshot.pointee.roots[$0])
    }
    let besideSpill = writer.batchPhase == .spilled
    checkpointer.unsynced.withLock { $0.beginCheckpoint(besideSpill: besideSpill) }
    writer.hasCheckpointBegun = true
    var groups = writer.published.takeChangedGroups(area: writer.checkpoints.nextSlot)
    for i in groups.indices where mutant(.bitmapOfOpenBatch) {
      groups[i].words = PublishedPages(space).words(of: groups[i].group)
    }
    var work = writer.checkpoints.begin(meta, groups: groups)
    work.export = writer.hidden?.export
    return work
  }

  /// The part of a checkpoint that runs concurrently with writers.
  func finish(_ work: PendingCheckpoint) throws(DatabaseError) {
    var work = work
    for i in work.groups.indices where mutant(.bitmapOfTheMoment) {
      let group = work.groups[i].group
      work.groups[i].words = withWriter { $0.published.words(of: group) }
    }
    let transaction = work.meta.transaction
    let written: Meta
    do throws(DatabaseError) {
      written = try checkpointer.write(work) { withWriter { $0.newestTransaction } != transaction }
    } catch {
      withWriter { abandon(work, after: error, &$0) }
      throw error
    }
    withWriter { writer in
      writer.checkpoints.complete(work)
      // Record this checkpoint, so that a retry of a failed `settle` continues from it.
      if writer.unsettled != nil { writer.unsettled = written }
      reveal(after: work, &writer)
      turns?.lock.noteSynced(transaction)
      writer.statistics.checkpoints += 1
      publishStatistics(&writer)
    }
    checkpointer.queue.note(durable: transaction)
  }

  func abandon(_ work: PendingCheckpoint, after error: DatabaseError, _ writer: inout Writer) {
    if case .noSpace = error {
      // The slot is in the state that a crash would leave, so the next checkpoint rewrites it.
      writer.published.noteChanged(work.groups.map(\.group), area: work.slot)
      return writer.checkpoints.abandon(work)
    }
    if !mutant(.failedCheckpointForgotten) { failSync(error, &writer) }
    // Unpin the checkpoint, so that the turn can end. That is safe, because a latched writer reuses no page.
    if mode == .turnWriter { writer.checkpoints.forgetInFlight() }
  }
}
