// When readers see a commit. The next update and the next checkpoint always build on the newest snapshot. Readers get it
// only when every durable commit in it has been synced, so a crash never undoes a durable commit that someone has read.
//
// The visible snapshot therefore advances at a commit, unless a durable one is pending, and at the end of a checkpoint.

import Synchronization

/// The newest snapshot, while readers must not see it.
struct HiddenSnapshot {
  let export: Export
  /// The newest durable commit. It has not been synced yet.
  let awaited: UInt64
}

/// A commit that has ended its turn. `Database.complete` does its waiting.
package struct PendingCommit {
  let transaction: UInt64
  let durability: Durability
  /// The newest durable commit up to this one that had not been synced.
  let awaited: UInt64?

  var mustWait: Bool { durability == .durable || awaited != nil }
}

extension Database {
  /// Under the writer lock.
  var visibleTransaction: UInt64 { readers.current.pointee.transaction.load(ordering: .relaxed) }

  /// Makes a filled snapshot the newest one. Under the writer lock.
  func show(_ snapshot: SnapshotPointer, _ writer: inout Writer, afterSync: Bool = false) {
    let old = exchange(&writer.newest, with: snapshot)
    if old.pointee.base != store.base {
      writer.lastWithOldMapping = old.pointee.transaction.load(ordering: .relaxed)
    }
    snapshot.pointee.base = store.base
    writer.published.follow(pages: space.pages, layout: space.layout)
    writer.snapshots.retire(old)
    let export = Export(snapshot, &space)
    let earlier = writer.isClosed || mutant(.publishedOvertakesDurable) ? nil : writer.hidden?.awaited
    guard let awaited = afterSync && !mutant(.visibleBeforeSync) ? export.transaction : earlier else {
      return reveal(export, &writer)
    }
    writer.hidden = HiddenSnapshot(export: export, awaited: awaited)
  }

  /// Called when a checkpoint has made `work` durable. Under the writer lock.
  func reveal(after work: PendingCheckpoint, _ writer: inout Writer) {
    guard let hidden = writer.hidden else { return }
    let isComplete = hidden.awaited <= work.meta.transaction || mutant(.newestSnapshotRevealed)
    if let export = isComplete ? hidden.export : work.export { reveal(export, &writer) }
  }

  @inline(__always) private func reveal(_ export: Export, _ writer: inout Writer) {
    if export.snapshot == writer.newest { writer.hidden = nil }
    readers.publish(export.snapshot)
    writer.needsBarrier = true
    // Do not export the empty snapshot of `close`, because other processes keep reading the last state.
    guard let exporter = writer.exporter, !writer.isClosed else { return }
    // Another process may see the snapshot and call `sync` at once.
    if export.transaction != writer.checkpoints.durable { turns?.lock.noteUnsynced() }
    exporter.export(export)
  }

  /// Returns when the commit is visible, and synced if it is to be durable. Throws the errors of `sync`, except `noSpace`.
  package func complete(_ commit: PendingCommit) throws(DatabaseError) {
    do throws(DatabaseError) {
      if commit.durability == .durable {
        try makeDurable(commit.transaction)
        try pathWatch?.checkName()
      } else if let awaited = commit.awaited {
        try makeDurable(awaited)
        // A later durable commit keeps this one hidden if that checkpoint has contained neither.
        if withWriter({ _ in visibleTransaction < commit.transaction }) { try makeDurable(commit.transaction) }
      }
    } catch .noSpace {
      // `noSpace` promises a rollback, but a later checkpoint will save this commit. A caller must not repeat it.
      throw .noSpaceToSync
    }
  }
}
