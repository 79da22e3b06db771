// The trees that a read uses: those of a pinned snapshot, or those of an open batch, including its edits.
import NeedletailBackend
import NeedletailSystem

/// Trivial; valid as long as the snapshot is pinned, or until the batch's next edit.
struct StoreState {
  let current: TreeView
  let graveyard: TreeView
  let log: TreeView
  let leases: TreeView
  let meta: TreeView
  /// The newest revision that the trees hold.
  let revision: UInt64
  let compacted: UInt64
  /// True if the trees are those of a write batch, so that the read is part of applying a command.
  let isBatch: Bool
  var budget: ReadBudget
  /// Set only for a snapshot.
  var appliedIndex: UInt64 = 0
}

extension StoreState {
  func wasCompacted() throws(MVCCError) -> Bool {
    if compacted > 0 { return true }
    return try meta.wasCompactedToZero()
  }

  func hasLease(_ id: Int64) throws(MVCCError) -> Bool {
    var name = OutBuffer()
    defer { name.free() }
    LeaseName.build(id, in: &name)
    return try leases.find(name.bytes) != nil
  }
}

extension Store {
  /// Also true after a compaction to revision 0.
  package func wasCompacted(_ view: SnapshotView) throws(MVCCError) -> Bool { try state(view).wasCompacted() }

  @inline(__always)
  func state(_ view: SnapshotView, _ budget: ReadBudget = .unlimited) -> StoreState {
    StoreState(
      current: view.tree(current), graveyard: view.tree(graveyard), log: view.tree(log),
      leases: view.tree(lease), meta: view.tree(meta),
      revision: view.word(StoreWord.revision), compacted: view.word(StoreWord.compactedRevision),
      isBatch: false, budget: budget, appliedIndex: view.word(StoreWord.appliedIndex))
  }
}
