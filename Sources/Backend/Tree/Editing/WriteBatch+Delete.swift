// Deleting entries.

extension WriteBatch {
  /// Removes `key`. Returns false if it was absent. O(log n). Does not read its value.
  package func delete(_ tree: TreeID, _ key: UnsafeRawBufferPointer) throws(DatabaseError) -> Bool {
    try checkOpen(tree)
    if _slowPath(key.count > geometry.keyMax) { return try deleteLong(tree, key) }
    guard !key.isEmpty, let place = try findEntry(tree, key) else { return false }
    try discardOverflow(LeafPage(place.page), place.index)
    remove(tree, key, at: place)
    return true
  }

  /// Removes the entry with that stored key. The caller has freed its overflow run, or taken it over.
  @inline(__always) func remove(_ tree: TreeID, _ key: UnsafeRawBufferPointer, at place: EntryPosition) {
    let leaf = LeafEditor(place.page, pageSize: geometry.pageSize)
    leaf.remove(at: place.index)
    addLive(tree, -1)
    changed()
    descent.forgetInsert()
    descent.lastEdit = (place.index, isRemoval: true)
    guard isUnderfull(leaf.page) else { return }
    // A queue or a stack is about to empty this leaf, so refilling it would be wasted.
    let isAtEnd = place.index == 0 ? descent.isLeftmost : place.index == leaf.view.count && descent.isRightmost
    if leaf.view.count == 0 || !isAtEnd { rebalance(tree, leaf.page, step: depth, key) }
  }
}
