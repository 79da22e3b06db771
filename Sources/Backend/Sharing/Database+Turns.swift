// Writers that take turns: the writer's role belongs to an update, not to an open.
//
// A database that takes turns always reads as a `Follower`. An update first takes the turn (`TurnLock`), and the turn
// ends when all of its updates are durable. The next turn begins in one of three ways:
//
//   resume    no other writer has had the role meanwhile, so the free space in memory is still valid
//   adopt     another writer has ended its turn: load its checkpoint, and keep the pages that its `Handover` lists
//             for readers
//   restart   anything else: as a shared writer opens, with a new range of transactions unless the file was closed cleanly

import NeedletailSystem
import Synchronization

/// The objects that a database needs to take turns, in addition to `TurnState`.
final class WriterTurns {
  let participant: Participant
  let store: FilePageStore
  let lock: TurnLock
  /// One thread at a time takes the turn. Taken before the role, so a sync must not wait for it.
  let taking = Lock()

  init(_ participant: Participant, _ store: FilePageStore) {
    (self.participant, self.store, lock) = (participant, store, TurnLock(participant))
  }
}

/// Under the writer lock.
struct TurnState {
  var isHeld = false
  /// The number of running shrinks, and of threads that have reserved the turn and not yet begun their update. The turn
  /// does not end while this is nonzero.
  var reservations = 0
  /// How many turns this process has begun.
  var count = 0
  /// Whether the `Handover` lists all pages that the reclaimer held when this turn began.
  var isListed = false
  /// The file's marks at the end of this process's last turn. Nil if the state in memory cannot be resumed.
  var left: Database.FileMarks?
}

extension Database {
  /// At least one of these values changes before another writer modifies the file. A writer that does not take turns
  /// begins with a checkpoint, whose first write is the first bitmap page.
  struct FileMarks: Equatable {
    let turns: UInt64
    let current: UInt64
    let bitmaps: SIMD4<UInt64>
  }

  private func marks(_ turns: WriterTurns) -> FileMarks {
    let memory = turns.participant.memory
    var bitmaps = SIMD4<UInt64>()
    for area in 0...1 {
      let header = PageHeader(store.base + space.layout.bitmapPage(group: 0, area: area) * geometry.pageSize)
      (bitmaps[2 * area], bitmaps[2 * area + 1]) = (header.transaction, UInt64(header.crc))
    }
    return FileMarks(turns: memory[.turnsTaken].relaxed, current: memory[.current].relaxed, bitmaps: bitmaps)
  }

  // MARK: Updates

  /// Takes the turn for an update. Called under the role and the writer lock, which are released during the wait and
  /// stay released if this throws.
  @inline(never) func enterTurn(_ turns: WriterTurns, until end_ns: UInt64) throws(DatabaseError) {
    if !writer.turn.isHeld || turns.lock.isWanted || writer.checkpoints.hasMarkedClose {
      unlockRoleAndWriter()
      try reserveTurn(turns, until: end_ns)
      lockRoleAndWriter()
      writer.turn.reservations -= 1
    }
    turns.lock.noteUpdate(isOpen: true)
  }

  /// Under the writer lock, after an update.
  @inline(never) func leaveTurn(_ turns: WriterTurns) {
    turns.lock.noteUpdate(isOpen: false)
    endTurnIfIdle(&writer)
  }

  /// Takes the turn and increments `reservations`. The turn is kept until the caller decrements that count.
  func reserveTurn(_ turns: WriterTurns, until end_ns: UInt64) throws(DatabaseError) {
    let count = withWriter { $0.turn.count }
    turns.taking.lock()
    defer { turns.taking.unlock() }
    // The threads that have waited for the same turn all use it, so that their commits share its syncs.
    let joins = withWriter { writer in
      guard writer.turn.isHeld, writer.turn.count != count, !writer.checkpoints.hasMarkedClose else { return false }
      writer.turn.reservations += 1
      return true
    }
    if joins { return }
    let (isHeld, mayOvertake) = try withAllLocks { () throws(DatabaseError) in
      try writer.checkWritable()
      // If the turn is given up below for a waiting process, do not take it back ahead of that process.
      let mayOvertake = !writer.turn.isHeld
      // Give the turn up if another process waits. Back-to-back updates would otherwise keep it indefinitely.
      if writer.turn.isHeld, turns.lock.isWanted, writer.turn.reservations == 0 { try syncAndEndTurn() }
      // Count the reservation before waiting for the turn, so that the exit handler leaves the turn alone.
      writer.turn.reservations += 1
      return (writer.turn.isHeld, mayOvertake)
    }
    do throws(DatabaseError) {
      if !isHeld { try turns.lock.acquire(until: end_ns, path: path, mayOvertake: mayOvertake) }
      try withAllLocks { () throws(DatabaseError) in
        if !isHeld { try beginTurn(turns) }
        // This process writes after its exit handler, so a power failure could lose updates again.
        if writer.checkpoints.hasMarkedClose, !mutant(.markKeptAfterExit) { try checkpointLocked(force: true) }
      }
    } catch {
      withWriter { writer in
        writer.turn.reservations -= 1
        endTurnIfIdle(&writer)
      }
      throw error
    }
  }

  // MARK: The start of a turn

  /// Called under all locks, after acquiring `TurnLock`. Releases `TurnLock` if it throws.
  private func beginTurn(_ turns: WriterTurns) throws(DatabaseError) {
    let (participant, memory) = (turns.participant, turns.participant.memory)
    do throws(DatabaseError) {
      if writer.isClosed { throw .closed }
      // Locking byte 0 fails if an immutable open, or a writer that does not take turns, holds it.
      do { try participant.databaseLock.lock(byte: 0, .exclusive) } catch { throw DatabaseError(error, path: path) }
      let left = writer.turn.left.take()
      let resumes = left != nil && (left == marks(turns) || mutant(.turnAlwaysResumed))
      memory[.turnsTaken].pointee.wrappingAdd(1, ordering: .sequentiallyConsistent)
      if !resumes { try reload(turns) }
      writer.turn.isHeld = true
      writer.turn.count += 1
      turns.lock.noteBegun(synced: writer.checkpoints.durable)
    } catch {
      writer.unsettled = nil
      unlockTurn(turns)
      throw error
    }
  }

  private func reload(_ turns: WriterTurns) throws(DatabaseError) {
    let (participant, memory) = (turns.participant, turns.participant.memory)
    // The wait for the turn may have been long.
    try pathWatch?.checkName()
    try turns.store.followOtherWriter()
    try tables.cover(fileSize: store.size)
    let opened = try Self.recover(store, path: path, beside: memory)
    let exporter = writer.exporter.take() ?? Exporter(participant, follower: readers.follower)
    load(opened)
    // An invalid meta page may have been newer than the checkpoint of the handover, and an unsynced commit is.
    let isOvertaken = opened.isOtherMetaInvalid || opened.unsynced != nil && !mutant(.handoverOfUnsyncedCommit)
    let kept = isOvertaken ? nil : Handover(participant).keptPages(at: opened.meta)
    writer.turn.isListed = kept != nil
    guard let kept else { return try restart(from: opened) }
    // Make the size durable if an earlier writer has grown the file since the checkpoint.
    if store.size > opened.meta.pages << geometry.shift { try store.restateSize() }
    space.raiseUsedEnd(to: memory.exported.usedEnd)
    memory.writerProcess.recordThisProcess()
    writer.exporter = exporter
    if !mutant(.handoverIgnored) { keep(kept) }
  }

  /// Replaces the writer's state with that of `opened`. No reader of this process uses the writer's snapshots.
  private func load(_ opened: Recovered) {
    let meta = opened.meta
    writer.names.update(meta.trees.map(\.name))
    (space, writer.published) = (opened.free, PublishedPages(opened.free))
    writer.reclaimer = Reclaimer()
    writer.checkpoints.reload(opened)
    writer.unsynced = UnsyncedState(recovered: opened.unsynced?.added)
    let snapshot = writer.snapshots.take()
    Snapshot.fill(snapshot, from: meta, limit: PageID(opened.free.pages), names: writer.names)
    show(snapshot, &writer)
    batch.catalog.invalidateHandles()
    if !mutant(.copiesKeptAcrossTurns) { batch.scratch.forgetPublished() }
    verified?.raiseNewest(to: meta.transaction)
    checkpointer.reload(durable: opened.checkpoint.transaction)
    growth.reset()
  }

  private func restart(from opened: Recovered) throws(DatabaseError) {
    if opened.isOtherMetaInvalid { try verifyFallbackCheckpoint() }
    writer.unsettled = opened.checkpoint
    // An invalid meta page may have been newer than the marked one.
    let isNewest = !opened.isOtherMetaInvalid || mutant(.olderMarkTrusted)
    try settleLocked(continuesRange: opened.meta.isClosedCleanly && isNewest)
  }

  /// Takes the listed pages that a reader still pins out of the free space.
  private func keep(_ listed: [FreedPage]) {
    findPinnedEpochs(&writer)
    for page in listed where Reclaimer.isHeld(page, epochs: writer.epochs.ascending) {
      let end = min(Int(page.first) + Int(page.count), space.pages)
      for run in space.takeAll(in: min(Int(page.first), end)..<end) {
        var part = page
        (part.first, part.count) = (PageID(run.lowerBound), UInt32(run.count))
        _ = writer.reclaimer.add(part, epochs: writer.epochs.ascending)
      }
    }
    _ = writer.reclaimer.takeUnlisted()
  }

  // MARK: The end of a turn

  /// Ends the turn unless it is reserved, an update is open, or updates are yet to be synced.
  func endTurnIfIdle(_ writer: inout Writer) {
    guard let turns, writer.turn.isHeld, writer.checkpoints.inFlight == nil, !needsSync(&writer) else { return }
    if writer.latch != nil, let exporter = writer.exporter, exporter.exportedTransaction > writer.checkpoints.durable {
      turns.lock.noteSyncFailed()
    }
    guard writer.turn.reservations == 0, writer.batchPhase == .closed || mutant(.turnEndsUnderOpenBatch) else { return }
    // A writer that adopted a marked checkpoint would write without clearing the mark. Without a handover it restarts.
    if writer.latch == nil, !writer.checkpoints.hasMarkedClose || mutant(.handoverAfterMark) {
      reclaim(&writer)
      publishStatistics(&writer)
      writer.turn.isListed = Handover(turns.participant).write(
        &writer.reclaimer, checkpoint: writer.checkpoints.number, continues: writer.turn.isListed)
    }
    if writer.latch == nil { writer.turn.left = marks(turns) }
    writer.turn.isHeld = false
    unlockTurn(turns)
  }

  private func unlockTurn(_ turns: WriterTurns) {
    turns.participant.databaseLock.unlock(byte: 0)
    turns.lock.release()
  }

  /// Under all locks.
  private func syncAndEndTurn() throws(DatabaseError) {
    defer { endTurnIfIdle(&writer) }
    try checkpointLocked()
  }

  /// Makes the updates of other processes durable, which this process can see as well as its own.
  func syncOtherWriters(upTo newest: UInt64 = .max, until end_ns: UInt64 = .max) throws(DatabaseError) {
    guard let turns, !mutant(.otherWritersNotSynced) else { return }
    if try turns.lock.awaitHoldersSync(upTo: newest, until: end_ns, path: path) || mutant(.killedWriterNotSynced) {
      return
    }
    // The writer has died. Its commits are complete in the cache, with their meta page, so they need no checkpoint.
    Forks.delay()
    defer { Forks.allow() }
    try checkpointer.lock.holding { () throws(DatabaseError) in
      try withWriter { (writer) throws(DatabaseError) in try writer.checkWritable() }
      do throws(DatabaseError) { try store.sync() } catch {
        // The kernel reports the error only once.
        withWriter { $0.fail(error) }
        throw error
      }
    }
  }

  /// As `sync`, but throws `timedOut` after waiting for another process for `patience_ns`.
  ///
  /// The first attempt passes 0 as `newest`, and receives the transaction to wait for. Later attempts keep that goal,
  /// because they might never catch up with a busy writer whose syncs take longer than `patience_ns`.
  package func sync(upTo newest: inout UInt64, patience_ns: UInt64) throws(DatabaseError) {
    try checkpoint()
    try pathWatch?.checkNameAfterSync()
    if newest == 0, let turns { newest = turns.lock.exportedTransaction }
    try syncOtherWriters(upTo: newest, until: monotonicNanoseconds() + patience_ns)
  }

  // MARK: Closing

  /// Marks the file as closed cleanly, if this writer takes turns and is the last participant. Under all locks, after
  /// the updates have been saved.
  ///
  /// Others stay excluded until `admitOthers`, because at process exit other threads may still write. After a failure
  /// the file has all its data, as after a crash.
  func markClose(_ turns: WriterTurns) {
    // At process exit, a thread that has already reserved the turn would write without clearing the mark.
    guard takeLastTurn(turns), writer.latch == nil, writer.turn.reservations == 0, !writer.checkpoints.hasMarkedClose,
      !mutant(.closeNotMarked), turns.participant.excludeOthers(), var work = try? begin(force: true)
    else { return }
    work.meta.isClosedCleanly = true
    try? finish(work)
  }

  /// Returns whether this process has the turn. A process that has only read does not take it, and so leaves the file
  /// unchanged.
  private func takeLastTurn(_ turns: WriterTurns) -> Bool {
    guard !writer.turn.isHeld else { return true }
    guard writer.turn.count > 0, writer.turn.reservations == 0, writer.latch == nil, turns.participant.isAlone else {
      return false
    }
    return (try? turns.lock.acquire(until: 0, path: path)) != nil && (try? beginTurn(turns)) != nil
  }

  /// Releases the turn at close, even if updates are not durable. Closing the file would release it too, but open
  /// snapshots may delay that for long. Under all locks.
  func giveUpTurn(_ turns: WriterTurns) {
    endTurnIfIdle(&writer)
    guard writer.turn.isHeld else { return }
    writer.turn.isHeld = false
    unlockTurn(turns)
  }
}
