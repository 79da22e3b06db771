// A published state of the database: its trees with their names, and the user words, immutable once published.

import Synchronization

/// The number of user words, which are committed atomically with the data (applied index, revision and so on).
let wordsMax = 8
typealias UserWords = InlineArray<8, UInt64>

/// Snapshots are recycled through a pool and never freed while the database is open, because a reader may load
/// `transaction` from a recycled one before it notices that the published pointer has changed (see `ReaderTable`). All
/// other fields are read only under a pin.
struct Snapshot: ~Copyable {
  let transaction: Atomic<UInt64>
  /// The address of the file's mapping at publication.
  var base: UnsafeRawPointer?
  /// The number of pages in the file. 0 in the final snapshot of a closed database, and in one that carries `failure`.
  var limit: PageID = 0
  var treeCount = 0
  var words: UserWords
  var roots: InlineArray<49, TreeRoot>
  var labels: InlineArray<49, TreeLabel>
  /// The value of `TreeNames.naming` when `labels` was filled. Labels rarely change, and are copied only after a
  /// change.
  var naming = 0
  /// Why a reader got no snapshot.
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
  /// Counts the changes of `list`. It starts at 1, so that it differs from the 0 of a snapshot that has no labels yet.
  private(set) var naming = 1

  init(_ list: [String]) { self.list = list }

  /// Finds a tree that has its own root.
  @inline(__always) static func tree(named name: String, in list: [String]) -> TreeID? {
    guard !name.isEmpty else { return nil }
    return list.prefix(namedTreesMax).firstIndex { isSameName($0, name) }.map { TreeID(UInt8($0)) }
  }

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
  /// Retired snapshots whose transaction is pinned.
  private var pinned: [UInt64: [SnapshotPointer]] = [:]
  private var all: [SnapshotPointer] = []

  mutating func take() -> SnapshotPointer {
    if let snapshot = idle.popLast() { return snapshot }
    let snapshot = SnapshotPointer.allocate(capacity: 1)
    snapshot.initialize(to: Snapshot())
    all.append(snapshot)
    return snapshot
  }

  /// Takes a snapshot that is no longer published, but may still be pinned.
  mutating func retire(_ snapshot: SnapshotPointer) { retired.append(snapshot) }

  /// Makes the newly retired snapshots reusable, at once or when their epoch ends.
  mutating func recycle(isPinned: (UInt64) -> Bool) {
    while let snapshot = retired.popLast() {
      let epoch = snapshot.pointee.transaction.load(ordering: .relaxed)
      if isPinned(epoch) { pinned[epoch, default: []].append(snapshot) } else { idle.append(snapshot) }
    }
  }

  mutating func noteEnded(_ epoch: UInt64) { if let ended = pinned.removeValue(forKey: epoch) { idle += ended } }

  mutating func free() {
    for snapshot in all {
      snapshot.deinitialize(count: 1)
      snapshot.deallocate()
    }
    self = SnapshotPool()
  }
}

/// A pinned snapshot as its reader sees it. Trivial; valid until the reader unpins.
package struct SnapshotView {
  let snapshot: SnapshotPointer
  let base: UnsafeRawPointer
  let shift: UInt64
  let pageSize: Int
  var verified: VerifiedPages?
  let meter: MissMeter
  var fingers: Fingers?

  /// The same snapshot, for several threads at once.
  package var concurrent: SnapshotView {
    var view = self
    view.fingers = nil
    return view
  }

  package var checksEntries: Bool { verified?.checks == .entries }

  /// The fingers go, because their leaves may have passed fewer checks.
  package mutating func checkEntries() { (verified, fingers) = (verified?.with(.entries), nil) }

  /// 0 if the pin has failed: `checkOpen` has the error.
  package var transaction: UInt64 { snapshot.pointee.transaction.load(ordering: .relaxed) }
  package func word(_ i: Int) -> UInt64 { snapshot.pointee.words[i] }

  /// Throws if the pin found no snapshot: the database is closed, was replaced, or cannot be mapped.
  @inline(__always) package func checkOpen() throws(DatabaseError) {
    if _slowPath(snapshot.pointee.limit == 0) { throw snapshot.pointee.failure ?? .closed }
  }

  /// The tree of that name, if this snapshot has it. No lock, no allocation.
  package func tree(named name: String) -> TreeID? { name.withNameBytes { tree(named: $0) } }

  func tree(named name: UnsafeRawBufferPointer) -> TreeID? {
    guard let label = TreeLabel(name) else { return nil }
    for i in 0..<min(snapshot.pointee.treeCount, namedTreesMax) where snapshot.pointee.labels[i] == label {
      return TreeID(UInt8(i))
    }
    return nil
  }

  /// The entries of a tree. Unlike its view, this reads no page.
  package func count(_ id: TreeID) -> UInt64 { Int(id.raw) < treesMax ? snapshot.pointee.roots[Int(id.raw)].live : 0 }

  /// Names of all trees, in the order of their ids; empty where one was dropped.
  package var treeNames: [String] { (0..<snapshot.pointee.treeCount).map { snapshot.pointee.labels[$0].name } }

  /// The container of the packed trees, if there is one.
  var containerTree: TreeView? {
    snapshot.pointee.treeCount > namedTreesMax ? tree(NeedletailBackend.containerTree) : nil
  }

  @inline(__always) var source: PageSource {
    PageSource(
      base: base, shift: shift, pageSize: pageSize, limit: snapshot.pointee.limit, verified: verified, scratch: nil,
      meter: meter)
  }

  package func tree(_ id: TreeID) -> TreeView { tree(id, packedID: 0) }

  @inline(__always) func tree(_ id: TreeID, packedID: UInt32) -> TreeView {
    TreeView(
      source: source,
      root: Int(id.raw) < treesMax ? snapshot.pointee.roots[Int(id.raw)] : .empty,
      finger: fingers?.finger(of: id, packedID: packedID), id: id)
  }
}

extension Snapshot {
  /// Assigns field by field: a late reader may load the transaction of a recycled snapshot meanwhile (see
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
      words: meta.words, names: names)
  }

  /// Makes a snapshot without trees that carries an error.
  static func fail(_ snapshot: SnapshotPointer, with error: DatabaseError) {
    fill(snapshot, transaction: 0, limit: 0, roots: [], names: TreeNames([]))
    (snapshot.pointee.naming, snapshot.pointee.failure) = (0, error)
    // An empty tree's view needs an address, but reads nothing.
    snapshot.pointee.base = UnsafeRawPointer(snapshot)
  }

  var rootList: [TreeRoot] { (0..<treeCount).map { roots[$0] } }
  var wordList: [UInt64] { (0..<wordsMax).map { words[$0] } }
}
