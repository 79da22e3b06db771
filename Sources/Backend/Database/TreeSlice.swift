// A named tree without lifetime checks, for callers in other languages.

/// The entries of one named tree, whether it has its own root or shares one. Trivial, and valid as long as its view.
package struct TreeSlice {
  let view: TreeView
  /// As in `TreePlace`.
  let share: UInt32

  package func get(_ key: UnsafeRawBufferPointer) throws(DatabaseError) -> UnsafeRawBufferPointer? {
    _fastPath(share == 0) ? try view.get(key) : try getShared(key)
  }

  @inline(never)
  private func getShared(_ key: UnsafeRawBufferPointer) throws(DatabaseError) -> UnsafeRawBufferPointer? {
    try withSharedKey(share, key) { (key) throws(DatabaseError) in try view.get(key) }
  }

  /// As `TreeView.get(_:into:)`.
  package func get(
    _ keys: UnsafeBufferPointer<UnsafeRawBufferPointer>, into values: UnsafeMutablePointer<UnsafeRawBufferPointer?>
  ) throws(DatabaseError) {
    guard share != 0 else { return try view.get(keys, into: values) }
    var stored = KeyList()
    for key in keys { try withSharedKey(share, key) { (key) throws(DatabaseError) in stored.append(key.bytes) } }
    try stored.withKeys { (first, keys) throws(DatabaseError) in try view.get(keys, into: values + first) }
  }

  package func count() throws(DatabaseError) -> UInt64 {
    share == 0 ? view.count : UInt64(try view.ranks(ofShare: share).count)
  }

  package func cursor() -> EntryCursor { EntryCursor(view, share: share, isShared: share != 0) }

  /// O(pages). If the tree shares its root, all figures but `entries` include the other trees.
  package func statistics() throws(DatabaseError) -> TreeStatistics {
    var statistics = TreeStatistics()
    statistics.entries = try count()
    guard statistics.entries > 0, view.root.page != 0 else { return statistics }
    statistics.levels = Int(view.root.level) + 1
    try statistics.add(view.source, try view.source.root(view.root), level: Int(view.root.level))
    return statistics
  }
}

extension SnapshotView {
  /// A tree without entries.
  package var emptySlice: TreeSlice { TreeSlice(view: tree(TreeID(.max)), share: 0) }

  package func slice(named name: String) throws(DatabaseError) -> TreeSlice? {
    if let id = tree(named: name) { return TreeSlice(view: tree(id), share: 0) }
    guard let shared = sharedTree, let share = try shared.share(named: name) else { return nil }
    return TreeSlice(view: shared, share: share)
  }

  /// Includes the trees that share a root.
  package func allTreeNames() throws(DatabaseError) -> [String] {
    try treeNames.prefix(namedTreesMax).filter { !$0.isEmpty } + (sharedTree?.sharedNames() ?? [])
  }
}
