// A published state of the database: its trees with their names, and the user words, immutable once published.

import Synchronization

/// Words of a database that its user sets in the same commit as data (applied index, revision, …).
let wordsMax = 8
typealias UserWords = InlineArray<8, UInt64>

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
  var words: UserWords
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
    for i in retired.indices.reversed() where !epochs.contains(retired[i].pointee.transaction.load(ordering: .relaxed))
    {
      retired.swapAt(i, retired.count - 1)
      idle.append(retired.removeLast())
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

extension Snapshot {
  /// Field by field: a reader that comes late may look at the transaction of a recycled snapshot meanwhile (see
  /// `ReaderTable`), so the writer must not access the whole value.
  static func fill(
    _ snapshot: SnapshotPointer, transaction: UInt64, limit: PageID, roots: [TreeRoot],
    words: UserWords = UserWords(repeating: 0), names: TreeNames
  ) {
    snapshot.pointee.limit = limit
    // The roots after `treeCount` are always empty.
    for i in 0..<max(roots.count, snapshot.pointee.treeCount) {
      snapshot.pointee.roots[i] = i < roots.count ? roots[i] : .empty
    }
    snapshot.pointee.treeCount = roots.count
    snapshot.pointee.words = words
    if snapshot.pointee.naming != names.naming {
      for (i, name) in names.list.enumerated() { snapshot.pointee.labels[i] = TreeLabel(name) ?? .none }
      snapshot.pointee.naming = names.naming
    }
    snapshot.pointee.transaction.store(transaction, ordering: .relaxed)
  }

  static func fill(_ snapshot: SnapshotPointer, from meta: Meta, limit: PageID, names: TreeNames) {
    fill(
      snapshot, transaction: meta.transaction, limit: limit, roots: meta.trees.map { $0.root },
      words: UserWords { $0 < meta.words.count ? meta.words[$0] : 0 }, names: names)
  }

  var rootList: [TreeRoot] { (0..<treeCount).map { roots[$0] } }
  var wordList: [UInt64] { (0..<wordsMax).map { words[$0] } }
}
