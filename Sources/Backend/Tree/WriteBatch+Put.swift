// Inserting and replacing entries.

import Glibc

/// Where a key is or belongs, in a leaf that the batch has taken up.
package struct EntryPlace {
  fileprivate let id: PageID
  fileprivate let page: UnsafeMutableRawPointer
  fileprivate let index: Int
  fileprivate let isFound: Bool
  fileprivate let descent: UInt64
}

extension WriteBatch {
  /// `get` of a key that is put next, with its place: that saves the put its descent, unless another edit comes between. It counts as an
  /// edit for all that was read before.
  package func locate(
    _ tree: TreeID, _ key: UnsafeRawBufferPointer
  ) throws(DatabaseError) -> (value: UnsafeRawBufferPointer?, place: EntryPlace?) {
    try checkOpen(tree)
    guard key.count >= 1, key.count <= geometry.keyMax, roots[Int(tree.raw)].page != 0 else {
      return (try get(tree, key), nil)
    }
    changed()
    try admit(tree, key)
    let place = try find(tree, key)
    return (place.isFound ? try source.value(of: LeafPage(place.page), place.index) : nil, place)
  }

  private func find(_ tree: TreeID, _ key: UnsafeRawBufferPointer) throws(DatabaseError) -> EntryPlace {
    // Nobody gives an empty key.
    let bytes = key.baseAddress.unsafelyUnwrapped
    let (id, page) = try descend(tree, bytes, key.count)
    let (index, isFound) = LeafPage(page).search(bytes, key.count, pageSize: geometry.pageSize)
    return EntryPlace(id: id, page: page, index: index, isFound: isFound, descent: descents)
  }

  /// Sets `key` to `value`. O(log n) page copies at most, none where the batch has touched the path before.
  ///
  /// Throws `keyLength`, `valueLength`, `noSpace` (a large value found no room), `corrupt`.
  package func put(
    _ tree: TreeID, _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer, at place: EntryPlace? = nil
  ) throws(DatabaseError) {
    try checkOpen(tree)
    guard key.count >= 1 else { throw .keyLength(0, maximum: longKeyMax) }
    if _fastPath(key.count <= geometry.keyMax) {
      try putStored(tree, key, value, at: place)
    } else {
      try putLong(tree, key, value)
    }
  }

  /// An entry as pages hold it.
  func putStored(
    _ tree: TreeID, _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer, at place: EntryPlace? = nil
  ) throws(DatabaseError) {
    // 16 bytes for an overflow reference, as two words on the stack.
    var reference: (UInt64, UInt64) = (0, 0)
    try withUnsafeMutableBytes(of: &reference) { (buffer) throws(DatabaseError) in
      // A tuple of two words has an address.
      let memory = buffer.baseAddress.unsafelyUnwrapped
      let stored = try store(value, keyLength: key.count, tree: tree, reference: memory)
      do throws(DatabaseError) {
        try insert(tree, key, stored, at: place)
      } catch {
        undo(stored)
        throw error
      }
    }
    changed()
  }

  func insert(
    _ tree: TreeID, _ whole: UnsafeRawBufferPointer, _ value: StoredValue, at located: EntryPlace? = nil
  ) throws(DatabaseError) {
    // Nobody gives an empty key.
    let key = whole.baseAddress.unsafelyUnwrapped
    let length = whole.count
    var known = located?.descent == descents || mutant(.stalePlaceUsed) ? located : nil
    descents &+= 1
    if known == nil {
      if roots[Int(tree.raw)].page == 0 { plant(tree, key, length) }
      try admit(tree, whole)
    }
    var hasRedistributed = false
    while true {
      let place = if let place = known.take() { place } else { try find(tree, whole) }
      let (id, index) = (place.id, place.index)
      let leaf = LeafEditor(place.page, pageSize: geometry.pageSize)
      if place.isFound {
        try discardOverflow(leaf.view, index)
        if leaf.replaceInPlace(at: index, value: value) { return }
        leaf.remove(at: index)
        addLive(tree, -1)
      }
      if makeRoom(leaf, length - leaf.view.prefixLength, value) {
        let prefix = leaf.view.prefixLength
        let rest = length - prefix
        leaf.insert(
          at: index, head: keyHead(key, prefix, length), rest: rest, tail: key + (length - max(0, rest - 8)),
          value: value)
        addLive(tree, +1)
        lastInsert = (id, index)
        return
      }
      if !hasRedistributed, !isAppend(leaf, id, index), redistribute(leaf, index, whole, value) {
        hasRedistributed = true
        continue
      }
      // Each split leaves fewer entries beside the new one, and two entries always fit: this ends.
      splitLeaf(tree, leaf, id, at: splitPoint(leaf, id, index), newKey: whole)
    }
  }

  /// First entry of a tree: a leaf whose prefix is the whole key, as far as prefixes go.
  private func plant(_ tree: TreeID, _ key: UnsafeRawPointer, _ length: Int) {
    let (id, page) = newPage(tree: tree, level: 0)
    let prefix = min(length, geometry.prefixMax)
    _ = LeafBuilder(page, pageSize: geometry.pageSize, count: 0, prefix: key, prefixLength: prefix)
    roots[Int(tree.raw)] = TreeRoot(page: id, level: 0, live: 0)
  }

  /// Down to the leaf for `key`, every page on the way made writable and noted in `path`.
  func descend(
    _ tree: TreeID, _ key: UnsafeRawPointer, _ length: Int
  ) throws(DatabaseError) -> (PageID, UnsafeMutableRawPointer) {
    let slot = Int(tree.raw)
    depth = Int(roots[slot].level)
    // Room for the root that one split may add.
    guard depth < depthLimit - 1 else { throw .corrupt(page: roots[slot].page, reason: .depth) }
    var (id, page) = try writableRoot(tree)
    for step in 0..<depth {
      let branch = BranchPage(UnsafeRawPointer(page))
      guard branch.prefixLength <= length else { throw source.damaged(UnsafeRawPointer(page)) }
      path[step] = PathStep(page: page, index: branch.childIndex(key, length, pageSize: geometry.pageSize))
      (id, page) = try writableChild(step)
    }
    guard PageHeader(UnsafeRawPointer(page)).prefixLength <= length else {
      throw source.damaged(UnsafeRawPointer(page))
    }
    return (id, page)
  }

  /// One entry more or less under every branch of `path`, and in the tree.
  func addLive(_ tree: TreeID, _ delta: Int64) { addLive(tree, delta, along: path, depth: depth) }

  func addLive(_ tree: TreeID, _ delta: Int64, along path: UnsafePointer<PathStep>, depth: Int) {
    for step in 0..<depth where !mutant(.countsInLowestBranchOnly) || step == depth - 1 {
      BranchEditor(path[step].page, pageSize: geometry.pageSize).addLiveCount(path[step].index, delta)
    }
    roots[Int(tree.raw)].live &+= UInt64(bitPattern: delta)
  }

  private func makeRoom(_ leaf: LeafEditor, _ rest: Int, _ value: StoredValue) -> Bool {
    let needed = leafEntryOverhead + max(0, rest - 8) + value.bytes.count
    if leaf.free >= needed { return true }
    if leaf.freeAfterRewrite < needed { return false }
    rewrite(leaf, prefixLength: leaf.view.prefixLength)
    return true
  }

  /// Lays a leaf out anew, without garbage, with a prefix of its own prefix.
  func rewrite(_ leaf: LeafEditor, prefixLength: Int) {
    memcpy(pageBuffer, leaf.page, geometry.pageSize)
    let old = LeafPage(UnsafeRawPointer(pageBuffer))
    reformat(leaf.page)
    var builder = LeafBuilder(
      leaf.page, pageSize: geometry.pageSize, count: old.count, prefix: old.prefix, prefixLength: prefixLength)
    builder.append(old, from: 0, to: old.count, buffer: entryBuffer)
  }
}
