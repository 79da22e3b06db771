// Keeps deletions possible on a full disk, although an edit writes copies of pages before the originals are free.
//
// An update that enlarges the database must leave a reserve of free pages, which only other updates may use. Replaced
// pages become free only after a checkpoint. If the file cannot grow, a checkpoint therefore precedes the next update.

import Synchronization

extension Database {
  /// The reserve: enough pages to edit both ends of a range in the deepest tree.
  func spare(for snapshot: SnapshotPointer) -> Int {
    let level = (0..<snapshot.pointee.treeCount).reduce(0) { max($0, Int(snapshot.pointee.roots[$1].level)) }
    return mutant(.lastPagesGiven) ? 0 : 2 * (level + 3)
  }

  /// Before an update: if the file is full and the durable checkpoint holds a significant number of pages, frees them
  /// with a new checkpoint.
  func checkpointIfFull() {
    guard growth.isFull, home.isHere, !role.isMine else { return }
    let helps = withRole { writer in
      guard writer.latch == nil, !writer.isClosed, writer.unsettled == nil else { return false }
      reclaim(&writer)
      let held = writer.reclaimer.pages(heldBy: writer.checkpoints.durable)
      return held > 0 && space.available < max(held, 2 * spare(for: writer.newest))
    }
    // Ignore a failed checkpoint. If the cause also affects the update, the update reports it.
    if helps { try? checkpoint() }
  }
}
