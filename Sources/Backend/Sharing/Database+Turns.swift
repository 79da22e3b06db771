// Writers that take turns: the writer's role belongs to an update, not to an open.
//
// A database that takes turns always reads as a `Follower`. An update first takes the turn (`TurnLock`), and the turn
// ends when all of its updates are durable. The next turn begins in one of three ways:
//
//   resume    no other writer has had the role meanwhile, so the free space in memory is still valid
//   adopt     another writer has ended its turn: load its checkpoint, and keep the pages that its `Handover` lists
//             for readers
//   restart   anything else: as a shared writer opens after a crash, with a new range of transactions

import NeedletailThreads
import Synchronization

/// The objects that a database needs to take turns, in addition to `TurnState`.
final class WriterTurns {
  let participant: Participant
  let store: FilePageStore
  let lock: TurnLock
  let background: BackgroundSync
  /// One thread at a time takes the turn. Taken before the checkpoint lock.
  let taking = Lock()

  init(_ participant: Participant, _ store: FilePageStore) {
    (self.participant, self.store, lock) = (participant, store, TurnLock(participant))
    background = BackgroundSync(lock)
  }
}

/// Under the writer lock.
struct TurnState {
  var isHeld = false
  /// The number of running shrinks, and of threads that have reserved the turn and not yet begun their update. The turn
  /// does not end while this is nonzero.
  var reservations = 0
  var hasWritten = false
  var hasSyncThread = false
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

  private func marks(_ turns: WriterTurns, _ writer: inout Writer) -> FileMarks {
    let memory = turns.participant.memory
    var bitmaps = SIMD4<UInt64>()
    for area in 0...1 {
      let header = PageHeader(store.base + writer.free.layout.bitmapPage(group: 0, area: area) * geometry.pageSize)
      (bitmaps[2 * area], bitmaps[2 * area + 1]) = (header.transaction, UInt64(header.crc))
    }
    return FileMarks(turns: memory[.turnsTaken].relaxed, current: memory[.current].relaxed, bitmaps: bitmaps)
  }

  // MARK: Updates

  /// Takes the turn for an update. Called under the writer lock, which is released during the wait and stays released
  /// if this throws.
  @inline(never) func enterTurn(_ turns: WriterTurns, until end_ns: UInt64) throws(DatabaseError) {
    if !writer.turn.isHeld || turns.lock.isWanted {
      writerLock.unlock()
      try reserveTurn(turns, until: end_ns)
      writerLock.lock()
      writer.turn.reservations -= 1
    }
    turns.lock.noteUpdate(isOpen: true)
  }

  /// Under the writer lock, after an update. `syncs`: the caller is about to make it durable.
  @inline(never) func leaveTurn(_ turns: WriterTurns, syncs: Bool) {
    guard home.isHere else { return }
    turns.lock.noteUpdate(isOpen: false)
    endTurnIfIdle(&writer)
    if !syncs { scheduleSync(turns, &writer) }
  }

  /// Takes the turn and increments `reservations`. The turn is kept until the caller decrements that count.
  func reserveTurn(_ turns: WriterTurns, until end_ns: UInt64) throws(DatabaseError) {
    turns.taking.lock()
    defer { turns.taking.unlock() }
    let (isHeld, mayOvertake) = try withBothLocks { () throws(DatabaseError) in
      if writer.isClosed { throw .closed }
      if let cause = writer.latch { throw .latched(cause: cause) }
      // If the turn is given up below for a waiting process, do not take it back ahead of that process.
      let mayOvertake = !writer.turn.isHeld
      // Give the turn up if another process waits. Back-to-back updates would otherwise keep it indefinitely.
      if writer.turn.isHeld, turns.lock.isWanted, writer.turn.reservations == 0 { try syncAndEndTurn() }
      // Count the reservation before waiting for the turn, so that the exit handler leaves the turn alone.
      writer.turn.reservations += 1
      return (writer.turn.isHeld, mayOvertake)
    }
    guard !isHeld else { return }
    do throws(DatabaseError) {
      try turns.lock.acquire(until: end_ns, path: path, mayOvertake: mayOvertake)
      try withBothLocks { () throws(DatabaseError) in try beginTurn(turns) }
    } catch {
      withWriter { $0.turn.reservations -= 1 }
      throw error
    }
  }

  private func withBothLocks<R>(_ body: () throws(DatabaseError) -> R) throws(DatabaseError) -> R {
    checkpointer.lock.lock()
    defer { checkpointer.lock.unlock() }
    writerLock.lock()
    defer { writerLock.unlock() }
    return try body()
  }

  // MARK: The start of a turn

  /// Called under the checkpoint and writer locks, after acquiring `TurnLock`. Releases `TurnLock` if it throws.
  private func beginTurn(_ turns: WriterTurns) throws(DatabaseError) {
    let (participant, memory) = (turns.participant, turns.participant.memory)
    do throws(DatabaseError) {
      if writer.isClosed { throw .closed }
      // Locking byte 0 fails if an immutable open, or a writer that does not take turns, holds it.
      do { try Participant.lockWriter(on: participant.databaseLock) } catch { throw DatabaseError(error, path: path) }
      let left = writer.turn.left.take()
      let resumes = left != nil && (left == marks(turns, &writer) || mutant(.turnAlwaysResumed))
      memory[.turnsTaken].pointee.wrappingAdd(1, ordering: .sequentiallyConsistent)
      if !resumes { try reload(turns) }
      (writer.turn.isHeld, writer.turn.hasWritten) = (true, true)
    } catch {
      writer.unsettled = nil
      participant.admitOthers()
      unlockTurn(turns)
      throw error
    }
  }

  private func reload(_ turns: WriterTurns) throws(DatabaseError) {
    let (participant, memory) = (turns.participant, turns.participant.memory)
    participant.checkPath()
    if participant.isReplaced { throw .replaced }
    try turns.store.followOtherWriter()
    let opened = try Self.recover(store, path: path, beside: memory)
    let exporter = writer.exporter.take() ?? Exporter(participant, follower: readers.follower)
    load(opened)
    let kept = opened.sharedSlots == [true, true] ? Handover(participant).keptPages(at: opened.meta) : nil
    writer.turn.isListed = kept != nil
    guard let kept else { return try restart(from: opened, participant) }
    // Make the size durable if an earlier writer has grown the file since the checkpoint.
    if store.size > opened.meta.pages << geometry.shift { try store.restateSize() }
    if memory[.releasesFlock].relaxed == 0 { writer.sharedFormat.endHold() }
    writer.free.raiseUsedEnd(to: memory.exported.usedEnd)
    memory.writerProcess.recordThisProcess()
    writer.exporter = exporter
    if !mutant(.handoverIgnored) { keep(kept) }
  }

  /// Replaces the writer's state with that of `opened`. No reader of this process uses the writer's snapshots.
  private func load(_ opened: Recovered) {
    let meta = opened.meta
    writer.names.update(meta.trees.map(\.name))
    (writer.free, writer.reclaimer, writer.version) = (opened.free, Reclaimer(), meta.version)
    writer.checkpoints.reload(meta, slot: opened.slot)
    writer.sharedFormat = SharedFormat(opened, isShared: true)
    let snapshot = writer.snapshots.take()
    Snapshot.fill(snapshot, from: meta, limit: PageID(opened.free.pages), names: writer.names)
    show(snapshot, &writer)
    batch.catalog.invalidateHandles()
    if !mutant(.copiesKeptAcrossTurns) { batch.scratch.forgetPublished() }
    verified?.raiseNewest(to: meta.transaction)
    checkpointer.reload(durable: meta.transaction)
    growth.reset()
  }

  private func restart(from opened: Recovered, _ participant: Participant) throws(DatabaseError) {
    if opened.isOtherMetaInvalid { try verifyFallbackCheckpoint() }
    if opened.sharedSlots != [true, true] { _ = participant.excludeOthers(ifAlone: false) }
    writer.unsettled = opened.meta
    try settleLocked()
    participant.admitOthers()
  }

  /// Takes the listed pages that a reader still pins out of the free space.
  private func keep(_ listed: [FreedPage]) {
    findPinnedEpochs(&writer)
    for page in listed where Reclaimer.isHeld(page, epochs: writer.epochs) {
      let end = min(Int(page.first) + Int(page.count), writer.free.pages)
      for run in writer.free.takeAll(in: min(Int(page.first), end)..<end) {
        var part = page
        (part.first, part.count) = (PageID(run.lowerBound), UInt32(run.count))
        _ = writer.reclaimer.add(part, epochs: writer.epochs)
      }
    }
    _ = writer.reclaimer.takeUnlisted()
  }

  // MARK: The end of a turn

  /// Ends the turn if it is not reserved and all updates are durable. A latched writer ends it without durability,
  /// because nothing more can be synced. No update may be open.
  func endTurnIfIdle(_ writer: inout Writer) {
    guard let turns, writer.turn.isHeld, writer.turn.reservations == 0 else { return }
    let isDurable =
      readers.current.pointee.transaction.load(ordering: .relaxed) == writer.checkpoints.durable
      && !writer.checkpoints.hasOldFormat
    guard writer.checkpoints.inFlight == nil, isDurable || writer.latch != nil else { return }
    if writer.latch == nil, writer.sharedFormat.isShared {
      reclaim(&writer)
      publishStatistics(&writer)
      writer.turn.isListed = Handover(turns.participant).write(
        &writer.reclaimer, checkpoint: writer.checkpoints.number, continues: writer.turn.isListed)
    }
    if writer.latch == nil { writer.turn.left = marks(turns, &writer) }
    writer.turn.isHeld = false
    unlockTurn(turns)
  }

  private func unlockTurn(_ turns: WriterTurns) {
    // Release the `flock` that the check for programs of earlier releases has taken again. See `Database+Format`.
    if turns.participant.memory[.releasesFlock].relaxed != 0 { turns.participant.databaseLock.releaseFlock() }
    turns.participant.unlockWriter()
    turns.lock.release()
  }

  /// Under both locks.
  private func syncAndEndTurn() throws(DatabaseError) {
    defer { endTurnIfIdle(&writer) }
    if let work = try begin() { try finish(work) }
    try replaceOldFormat()
  }

  /// Starts the background sync thread if the turn is held. If no thread can be started, the next update tries again.
  func scheduleSync(_ turns: WriterTurns, _ writer: inout Writer) {
    guard writer.turn.isHeld else { return }
    turns.lock.noteUnsynced()
    guard !writer.turn.hasSyncThread else { return }
    writer.turn.hasSyncThread = turns.background.start()
  }

  /// Makes the updates of other processes durable, which this process can see as well as its own.
  func syncOtherWriters(_ turns: WriterTurns) throws(DatabaseError) {
    guard turns.lock.isUnsynced else { return }
    turns.taking.lock()
    defer { turns.taking.unlock() }
    if !withWriter({ $0.turn.isHeld }) { try turns.lock.awaitUnsyncedTurn(path: path) }
  }

  /// Runs a checkpoint for the background thread. Returns false if that thread is no longer needed. If an error latches
  /// the writer, the next update reports it.
  func syncInBackground() -> Bool {
    try? checkpoint()
    return withWriter { writer in
      endTurnIfIdle(&writer)
      writer.turn.hasSyncThread = writer.turn.isHeld && !writer.isClosed
      return writer.turn.hasSyncThread
    }
  }

  // MARK: Closing

  /// Takes the turn at close, because restoring the unshared format needs it. Returns whether this process has the
  /// turn. A process that has only read does not take it, and so leaves the file unchanged. Under both locks.
  func takeLastTurn(_ turns: WriterTurns) -> Bool {
    guard !writer.turn.isHeld else { return true }
    guard writer.turn.hasWritten, writer.turn.reservations == 0, writer.latch == nil, turns.participant.isAlone else {
      return false
    }
    return (try? turns.lock.acquire(until: 0, path: path)) != nil && (try? beginTurn(turns)) != nil
  }

  /// Releases the turn at close, even if updates are not durable. Closing the file would release it too, but open
  /// snapshots may delay that for long. Under both locks.
  func giveUpTurn(_ turns: WriterTurns) {
    endTurnIfIdle(&writer)
    guard writer.turn.isHeld else { return }
    writer.turn.isHeld = false
    unlockTurn(turns)
  }
}
