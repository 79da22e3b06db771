// Closing: first what was published becomes durable, then the file goes, when the last snapshot has.
//
// Why it is safe to close under readers: closing publishes a last snapshot that has no trees. Who pins from then on reads
// nothing of the file. Who pinned before keeps the file open and locked, and lets go of it with the pin (`letGo`):
//
//   closing thread                    reader
//   1 isClosing = true                1 slot = idle
//   2 barrier                         2 barrier
//   3 read all slots                  3 isClosing?
//
// As with pins and publications (`ReaderTable`), one of the two sees the other.

import Synchronization

extension Database {
  /// Makes all published updates durable and closes the file.
  ///
  /// Releasing the last reference has the same effect, and a second call does nothing. A normal process exit also makes
  /// the published updates durable; termination by a signal does not.
  ///
  /// Open snapshots stay valid and keep the file locked until they end. All other calls throw `closed` afterwards. If
  /// the final sync fails, the error goes to `DatabaseOptions.closeFailed`. Call `sync` first to have it thrown.
  public func close() { close(reporting: closeFailed) }

  /// As `close`, but returns the error instead of passing it to `DatabaseOptions.closeFailed`.
  package func closeReturningError() -> DatabaseError? {
    var failure: DatabaseError?
    close { failure = $0 }
    return failure
  }

  private func close(reporting closeFailed: (DatabaseError) -> Void) {
    // A child that goes must leave its parent's file alone.
    guard home.isHere else {
      readers.participant?.detach()
      return store.close()
    }
    guard !writerLock.isMine else { return closeFailed(.inUse(path: path)) }
    checkpointLock.lock()
    defer { checkpointLock.unlock() }
    writerLock.lock()
    defer { writerLock.unlock() }
    guard !writer.isClosed else { return }
    if savesAtClose, let error = save() { closeFailed(error) }
    readers.participant?.admitOthers()
    writer.isClosed = true
    let last = writer.snapshots.take()
    Snapshot.fill(last, transaction: publishedTransaction + 1, limit: 0, roots: [], names: TreeNames([]))
    show(last, &writer)
    readers.isClosing = true
    noteStatistics(&writer)
    closeFile()
  }

  /// Under both locks, so that nothing can be published meanwhile. Returns why the last updates are lost, if they are.
  func save() -> DatabaseError? {
    guard writer.unsettled == nil else { return nil }
    if publishedTransaction != writer.durable {
      do throws(DatabaseError) {
        if let work = try begin() { try finish(work) }
        try replaceOldFormat()
      } catch {
        return error
      }
    }
    endSharing()
    return nil
  }

  /// A snapshot of a closed database has ended.
  package func letGo() {
    withWriter { _ in closeFile() }
  }

  /// Under the writer lock: closes the file unless somebody still reads it.
  private func closeFile() {
    // A follower's readers never pin the last snapshot, and its number may be that of a real one.
    guard readers.pinned().allSatisfy({ $0 == publishedTransaction && readers.follower == nil }) else { return }
    readers.follower?.releaseBlocks()
    readers.participant?.detach()
    store.close()
  }

  private var publishedTransaction: UInt64 { readers.current.pointee.transaction.load(ordering: .relaxed) }

  /// Nobody is left: readers hold the database.
  func free() {
    OpenDatabases.remove(self)
    close()
    readers.participant?.detach()
    store.close()
    writer.snapshots.free()
    verified?.free()
    hints?.free()
  }
}
