// Closing makes the published updates durable. The file itself is closed when the last snapshot ends.
//
// Closing is safe with active readers, because it publishes a final snapshot without trees. A reader that pins later
// reads nothing from the file. A reader that pinned earlier keeps the file open and locked until it unpins
// (`ReaderHandle.unpin`):
//
//   closing thread                    reader
//   1 isClosing = true                1 slot = idle
//   2 barrier                         2 barrier
//   3 read all slots                  3 isClosing?
//
// As in `ReaderTable`, at least one of the two sees the other's store.

import NeedletailSystem
import Synchronization

extension Database {
  /// Makes all published updates durable and closes the file.
  ///
  /// Releasing the last reference has the same effect, and a second call does nothing. A normal process exit also makes
  /// the published updates durable. After a signal they are in the file too, but not yet safe from a power failure.
  ///
  /// Open snapshots stay valid and keep the file locked until they end. All other calls throw `closed` afterwards. If
  /// the final sync fails, the error goes to `DatabaseOptions.closeFailed`. Call `sync` first to have it thrown.
  public func close() { if let error = closeReturningError() { options.closeFailed(error) } }

  /// As `close`, but returns the error instead of passing it to `DatabaseOptions.closeFailed`.
  package func closeReturningError() -> DatabaseError? {
    // A forked child must not modify its parent's file.
    guard home.isHere else {
      readers.participant?.detach()
      closeStores()
      return nil
    }
    guard !role.isMine else { return .insideUpdate }
    // Take the role first, so that syncs continue while this waits for an open update.
    return role.holding {
      backgroundSync?.stop()
      return withAllLocks(closeLocked)
    }
  }

  private func closeLocked() -> DatabaseError? {
    guard !writer.isClosed else { return nil }
    let failure = savesAtClose ? save() : nil
    if let turns { giveUpTurn(turns) }
    readers.participant?.admitOthers()
    writer.isClosed = true
    let last = writer.snapshots.take()
    Snapshot.fill(last, transaction: writer.newestTransaction + 1, limit: 0, roots: [], names: TreeNames([]))
    show(last, &writer)
    readers.isClosing = true
    publishStatistics(&writer)
    closeFile()
    return failure
  }

  /// Runs a final checkpoint, and marks a clean close. Under all locks, so that nothing is published meanwhile. An
  /// error means that the last updates may be lost.
  func save() -> DatabaseError? {
    if let error = savePublished() { return error }
    if writer.unsettled == nil, let turns { markClose(turns) }
    return nil
  }

  /// Under the checkpoint lock.
  func savePublished() -> DatabaseError? {
    guard withWriter({ !$0.isClosed && $0.unsettled == nil && $0.newestTransaction != $0.checkpoints.durable }) else {
      return nil
    }
    do throws(DatabaseError) { try checkpointLocked() } catch { return error }
    return nil
  }

  /// Called when a snapshot of a closed database has ended.
  func closeFileIfUnpinned() {
    withWriter { _ in closeFile() }
  }

  /// Closes the file unless a reader still uses it. Under the writer lock.
  private func closeFile() {
    // A pin of the final, empty snapshot does not keep the file open. In a follower every pin does: its readers never
    // pin the final snapshot, whose number may equal that of a real snapshot.
    guard readers.pinned().allSatisfy({ $0 == visibleTransaction && !mode.follows }) else { return }
    readers.follower?.releaseBlocks()
    readers.participant?.detach()
    closeStores()
  }

  private func closeStores() {
    readers.follower?.closeStore()
    store.close()
  }

  /// Closes the database and frees its memory, for `deinit`. No reader remains, because readers retain the database.
  func free() {
    OpenDatabases.remove(self)
    close()
    readers.database = nil
    readers.participant?.detach()
    closeStores()
    writer.snapshots.free()
    tables.free()
  }
}
