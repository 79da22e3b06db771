// Inserting and replacing entries.

import Glibc

extension WriteBatch {
  /// `get` for a key that is put next. The returned position saves the put its descent, unless another edit intervenes.
  /// Like an edit, this invalidates earlier reads.
  package func locate(
    _ tree: TreeID, _ key: UnsafeRawBufferPointer
  ) throws(DatabaseError) -> (value: UnsafeRawBufferPointer?, place: EntryPosition?) {
    try checkOpen(tree)
    guard key.count >= 1, key.count <= geometry.keyMax, catalog.roots[Int(tree.raw)].page != 0 else {
      return (try get(tree, key), nil)
    }
    changed()
    let place = try find(tree, key, isLikely: true)
    return (place.isFound ? try source.value(of: LeafPage(place.page), place.index) : nil, place)
  }

  /// Sets `key` to `value`. Copies O(log n) pages, or none if the path is already dirty.
  ///
  /// Throws `keyLength`, `valueLength`, `noSpace` (for an overflow value), `corrupt`, or `outOfMemory`.
  package func put(
    _ tree: TreeID, _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer, at place: EntryPosition? = nil
  ) throws(DatabaseError) {
    try checkOpen(tree)
    guard key.count >= 1 else { throw .keyLength(0, maximum: longKeyMax) }
    if _fastPath(key.count <= geometry.keyMax) {
      try putStored(tree, key, value, at: place)
    } else {
      try putLong(tree, key, value)
    }
  }

  /// Puts an entry in its stored form (see `LongKeys`).
  func putStored(
    _ tree: TreeID, _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer, at place: EntryPosition? = nil
  ) throws(DatabaseError) {
    if _fastPath(isInline(keyLength: key.count, valueLength: value.count)) {
      try insert(tree, key, StoredValue(bytes: value, isOverflow: false), at: place)
      return changed()
    }
    try putInRun(tree, key, length: value.count, at: place) {
      // A value that is too long for a leaf has an address.
      $0.copyMemory(from: value.baseAddress.unsafelyUnwrapped, byteCount: value.count)
    }
  }

  /// Puts an entry whose value `fill` writes into an overflow run. It runs before the edit moves or frees anything.
  @inline(never) func putInRun(
    _ tree: TreeID, _ key: UnsafeRawBufferPointer, length: Int, at place: EntryPosition? = nil,
    fill: (UnsafeMutableRawPointer) -> Void
  ) throws(DatabaseError) {
    let run = try storeInRun(length: length, fill: fill)
    do throws(DatabaseError) {
      try run.withStored { (stored) throws(DatabaseError) in try insert(tree, key, stored, at: place) }
    } catch {
      _ = releaseScratch(run)
      throw error
    }
    changed()
  }

  func insert(
    _ tree: TreeID, _ whole: UnsafeRawBufferPointer, _ value: StoredValue, at located: EntryPosition? = nil
  ) throws(DatabaseError) {
    // Callers never pass an empty key.
    let key = whole.baseAddress.unsafelyUnwrapped
    let length = whole.count
    var known = located?.generation == descent.generation || mutant(.stalePlaceUsed) ? located : nil
    descent.noteEdit()
    if catalog.roots[Int(tree.raw)].page == 0 { try makeRootLeaf(tree, key, length) }
    var hasRedistributed = false
    while true {
      let place = if let place = known.take() { place } else { try find(tree, whole) }
      let (id, index) = (place.id, place.index)
      let leaf = LeafEditor(place.page, pageSize: geometry.pageSize)
      descent.lastEdit = (index, isRemoval: false)
      if place.isFound {
        try discardOverflow(leaf.view, index)
        if leaf.replaceInPlace(at: index, value: value) || leaf.replaceByMoving(at: index, value: value) { return }
        leaf.remove(at: index)
        addLive(tree, -1)
      }
      if makeSpace(leaf, length - leaf.view.prefixLength, value) {
        leaf.insert(at: index, key, length, value: value, isCached: exchange(&descent.lastCopy, with: 0) == id)
        addLive(tree, +1)
        descent.noteInsert(leaf: id, index: index)
        return
      }
      descent.forgetLeaf()
      if !hasRedistributed, !isPrepend(leaf, index),
        isAppend(leaf, id, index) || leaf.followsNewestRecord(index)
          ? fillPredecessor(of: leaf) : redistribute(leaf, index, whole, value)
      {
        hasRedistributed = true
        continue
      }
      // This terminates, because each split leaves fewer entries beside the new one, and two entries always fit.
      try splitLeaf(tree, leaf, id, at: splitPoint(leaf, id, index), newKey: whole)
    }
  }

  /// Creates the root leaf of an empty tree. Its prefix is the first key, up to `prefixMax` bytes.
  private func makeRootLeaf(_ tree: TreeID, _ key: UnsafeRawPointer, _ length: Int) throws(DatabaseError) {
    try reservePages(1)
    let (id, page) = newPage(tree: tree, level: 0)
    let prefix = min(length, geometry.prefixMax)
    _ = LeafBuilder(page, pageSize: geometry.pageSize, count: 0, prefix: key, prefixLength: prefix)
    catalog.setRoot(of: tree, TreeRoot(page: id, level: 0, live: 0))
  }

  /// Adds `delta` to the entry counts of the tree and of every branch in `path`.
  func addLive(_ tree: TreeID, _ delta: Int64) { addLive(tree, delta, along: path, depth: depth) }

  func addLive(_ tree: TreeID, _ delta: Int64, along path: UnsafePointer<PathStep>, depth: Int) {
    for step in 0..<depth where !mutant(.countsInLowestBranchOnly) || step == depth - 1 {
      BranchEditor(path[step].page, pageSize: geometry.pageSize).addLiveCount(path[step].index, delta)
    }
    catalog.addLive(tree, delta)
  }

  private func makeSpace(_ leaf: LeafEditor, _ rest: Int, _ value: StoredValue) -> Bool {
    let needed = leafEntryOverhead + rest + value.bytes.count
    if leaf.free >= needed { return true }
    if leaf.freeAfterRewrite < needed { return false }
    rewrite(leaf, prefixLength: leaf.view.prefixLength)
    return true
  }

  /// Rebuilds a leaf without garbage, with a prefix of the same or a shorter length.
  func rewrite(_ leaf: LeafEditor, prefixLength: Int) {
    memcpy(buffers.page, leaf.page, geometry.pageSize)
    let old = LeafPage(UnsafeRawPointer(buffers.page))
    reformat(leaf.page)
    var builder = LeafBuilder(
      leaf.page, pageSize: geometry.pageSize, count: old.count, prefix: old.prefix, prefixLength: prefixLength)
    builder.append(old, from: 0, to: old.count)
  }
}
