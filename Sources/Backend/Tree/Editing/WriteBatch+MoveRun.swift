// Gives an entry's overflow run to a new entry of another tree, without copying the value.
//
// The reference keeps its transaction. That tells the `Reclaimer` which snapshots and checkpoints reach the run, and the
// older ones reach it through its first entry.

extension PageGeometry {
  /// Whether such an entry has an overflow run that holds exactly its value. A long key's run also holds part of the key.
  @inline(__always) package func hasMovableRun(keyLength: Int, valueLength: Int) -> Bool {
    runPages(keyLength: keyLength, valueLength: valueLength) > 0 && keyLength <= keyMax
  }
}

extension WriteBatch {
  /// Moves the value of `key` to `newKey` in `target`, as cheaply as `putLast` adds a small one. The entry must satisfy
  /// `hasMovableRun`, and `newKey` must fit in a page.
  ///
  /// `key` is left with zeros in place of the reference, so replacing or deleting it frees nothing. `edit` can do that while `place` is still
  /// valid. The run has no owner meanwhile, so any error from then on fails the batch.
  package func moveRun(
    of key: UnsafeRawBufferPointer, in tree: TreeID, at place: EntryPosition? = nil, to newKey: UnsafeRawBufferPointer,
    in target: TreeID, edit: () throws(DatabaseError) -> Void = {}
  ) throws(DatabaseError) {
    try checkOpen(tree)
    try checkOpen(target)
    precondition(1...geometry.keyMax ~= key.count && 1...geometry.keyMax ~= newKey.count)
    var run = try takeRun(tree, key, at: place)
    if mutant(.movedRunReborn) { run.born = transaction }
    do throws(DatabaseError) {
      try edit()
      guard !mutant(.movedRunLeaked) else { return try put(target, newKey, source.overflowValue(run)) }
      try run.withStored { (stored) throws(DatabaseError) in try putLast(target, newKey, stored) }
    } catch {
      if !mutant(.failedMoveIgnored) { fail(error) }
      throw error
    }
  }

  private func takeRun(
    _ tree: TreeID, _ key: UnsafeRawBufferPointer, at known: EntryPosition?
  ) throws(DatabaseError) -> OverflowReference {
    guard let place = known?.generation == descent.generation ? known : try findEntry(tree, key), place.isFound else {
      throw .corrupt(page: catalog.roots[Int(tree.raw)].page, reason: .order)
    }
    changed()
    let leaf = LeafEditor(place.page, pageSize: geometry.pageSize)
    guard let run = leaf.view.overflow(at: leaf.view.recordOffset(place.index, count: leaf.view.count)) else {
      throw source.boundsError(place.page)
    }
    let isReplaced = withUnsafeBytes(of: InlineArray<5, UInt32>(repeating: 0)) { zeros in
      mutant(.movedRunFreed)
        || leaf.replaceInPlace(at: place.index, value: StoredValue(bytes: zeros, isOverflow: false))
    }
    precondition(isReplaced)
    return run
  }
}
