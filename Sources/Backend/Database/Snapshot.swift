// A published state of the database: its trees with their names, and the user words, immutable once published.

import Synchronization

/// Words of a database that its user sets in the same commit as data (applied index, revision, …).
let wordsMax = 8

/// Snapshots live in a pool and are recycled, never unmapped: a reader may look at one that has just been recycled
/// before it notices that the published pointer moved on (see `ReaderTable`). `transaction` is atomic for that one
/// look; all else is read only by who has pinned the snapshot.
struct Snapshot: ~Copyable {
  let transaction: Atomic<UInt64>
  /// Where the file was mapped when this was published.
  var base: UnsafeRawPointer?
  /// Pages in the file; 0 in a snapshot that only says that the database is closed, or that carries `failure`.
  var limit: PageID = 0
  var treeCount = 0
  var words: InlineArray<8, UInt64>
  var roots: InlineArray<49, TreeRoot>
  var labels: InlineArray<49, TreeLabel>
  /// Which `TreeNames` the labels are of: they rarely change, and are copied only then.
  var naming = 0
  /// Why a reader of a shared database got no snapshot.
  var failure: DatabaseError?

  init() {
    transaction = Atomic(0)
    words = InlineArray(repeating: 0)
    roots = InlineArray(repeating: .empty)
    labels = InlineArray(repeating: .none)
  }
}

/// The names of all trees, in the order of their ids.
struct TreeNames {
  private(set) var list: [String]
  /// Counts the changes. 0 is a new snapshot's.
  private(set) var naming = 1

  init(_ list: [String]) { self.list = list }

  mutating func update(_ list: [String]) {
    self.list = list
    naming += 1
  }
}

typealias SnapshotPointer = UnsafeMutablePointer<Snapshot>

/// The snapshots not in use. Touched by the writer only.
struct SnapshotPool {
  private var idle: [SnapshotPointer] = []
  private var retired: [SnapshotPointer] = []
  private var all: [SnapshotPointer] = []

  mutating func take() -> SnapshotPointer {
    if let snapshot = idle.popLast() { return snapshot }
    let snapshot = SnapshotPointer.allocate(capacity: 1)
    snapshot.initialize(to: Snapshot())
    all.append(snapshot)
    return snapshot
  }

  /// No longer published; readers may still have it pinned.
  mutating func retire(_ snapshot: SnapshotPointer) { retired.append(snapshot) }

  /// Makes retired snapshots idle that no epoch in `epochs` (ascending) holds.
  mutating func recycle(epochs: [UInt64]) {
    retired.removeAll { snapshot in
      let transaction = snapshot.pointee.transaction.load(ordering: .relaxed)
      if epochs.contains(transaction) { return false }
      idle.append(snapshot)
      return true
    }
  }

  mutating func free() {
    for snapshot in all {
      snapshot.deinitialize(count: 1)
      snapshot.deallocate()
    }
    all = []
    idle = []
    retired = []
  }
}

/// A pinned snapshot as its reader sees it. Trivial; valid until the reader unpins.
package struct SnapshotView {
  let snapshot: SnapshotPointer
  let base: UnsafeRawPointer
  let shift: UInt64
  let pageSize: Int
  let verified: VerifiedPages?
  let hints: RecordHints?

  /// 0 if the pin of a shared database has failed: `checkOpen` has the error.
  package var transaction: UInt64 { snapshot.pointee.transaction.load(ordering: .relaxed) }
  package func word(_ i: Int) -> UInt64 { snapshot.pointee.words[i] }

  /// Throws if the pin found no snapshot: the database is closed, or it is shared and was replaced or cannot be mapped.
  @inline(__always) package func checkOpen() throws(DatabaseError) {
    if _slowPath(snapshot.pointee.limit == 0) { throw snapshot.pointee.failure ?? .closed }
  }

  /// The tree of that name, if this snapshot has it. No lock, no allocation.
  package func tree(named name: String) -> TreeID? {
    guard let label = TreeLabel(name) else { return nil }
    for i in 0..<min(snapshot.pointee.treeCount, namedTreesMax) where snapshot.pointee.labels[i] == label {
      return TreeID(UInt8(i))
    }
    return nil
  }

  /// Names of all trees, in the order of their ids; empty where one was dropped.
  package var treeNames: [String] { (0..<snapshot.pointee.treeCount).map { snapshot.pointee.labels[$0].name } }

  /// The tree that further ones share, where there are any.
  var sharedTree: TreeView? {
    snapshot.pointee.treeCount > namedTreesMax ? tree(NeedletailBackend.sharedTree) : nil
  }

  package func tree(_ id: TreeID) -> TreeView {
    TreeView(
      source: PageSource(
        base: base, shift: shift, pageSize: pageSize, limit: snapshot.pointee.limit, verified: verified,
        scratch: nil, hints: hints),
      root: Int(id.raw) < treesMax ? snapshot.pointee.roots[Int(id.raw)] : .empty)
  }
}
