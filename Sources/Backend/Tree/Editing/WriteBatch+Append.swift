// Loading sorted input: appends entries without a descent for each.

import Glibc

extension WriteBatch {
  /// Adds an entry after the tree's last key, and leaves pages full. Amortised O(1).
  ///
  /// Throws `unsorted` if `key` is not greater than the last key, and the errors of `put`.
  package func append(
    _ tree: TreeID, _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer
  ) throws(DatabaseError) {
    var isAfterLast = false
    if let position = descent.appendPosition, position.tree == tree {
      switch append(at: position, key, value) {
      case .done: return
      case .isAfterLast: isAfterLast = true
      case .isNotAfterLast: throw .unsorted
      case .unknown: break
      }
    }
    if !isAfterLast {
      let view = try view(tree)
      guard try view.rank(key) == view.count, try view.get(key) == nil else { throw .unsorted }
    }
    try putAndSaveAppendPosition(tree, key, value)
  }

  /// `put`, but as cheap as `append` if the key is greater than all others.
  package func putLast(
    _ tree: TreeID, _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer
  ) throws(DatabaseError) {
    if let position = descent.appendPosition, position.tree == tree, append(at: position, key, value) == .done {
      return
    }
    try putAndSaveAppendPosition(tree, key, value)
  }

  /// The same for an entry in its stored form.
  func putLast(_ tree: TreeID, _ key: UnsafeRawBufferPointer, _ value: StoredValue) throws(DatabaseError) {
    if let position = descent.appendPosition, position.tree == tree,
      append(at: position, key, value.bytes, isOverflow: value.isOverflow) == .done
    {
      return
    }
    try insert(tree, key, value)
    changed()
    if descent.isRightmost { descent.saveAppendPosition() }
  }

  private func putAndSaveAppendPosition(
    _ tree: TreeID, _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer
  ) throws(DatabaseError) {
    try put(tree, key, value)
    // The put's last descent ended at the leaf that has the entry.
    if descent.isRightmost { descent.saveAppendPosition() }
  }

  private enum Attempt {
    case done
    /// The key is greater than all others, but its entry does not fit in the last leaf. Nothing has changed.
    case isAfterLast
    case isNotAfterLast
    case unknown
  }

  private func append(
    at position: WritableLeaf, _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer, isOverflow: Bool = false
  ) -> Attempt {
    let leaf = LeafEditor(position.page, pageSize: geometry.pageSize)
    let prefix = leaf.view.prefixLength
    let length = key.count
    let n = leaf.view.count
    guard n > 0, let bytes = key.baseAddress, 1...geometry.keyMax ~= length, leaf.view.hasPrefix(of: bytes, length)
    else {
      return .unknown
    }
    guard leaf.view.compare(bytes, length, to: n - 1, pageSize: geometry.pageSize).order > 0 || mutant(.appendsUnsorted)
    else { return .isNotAfterLast }
    guard isInline(keyLength: length, valueLength: value.count),
      leaf.free >= leafEntryOverhead + length - prefix + value.count
    else { return .isAfterLast }
    leaf.insert(at: n, bytes, length, value: StoredValue(bytes: value, isOverflow: isOverflow))
    addLive(position.tree, +1, along: descent.appendPath, depth: Int(catalog.roots[Int(position.tree.raw)].level))
    descent.noteInsert(leaf: position.id, index: n)
    changed()
    return .done
  }
}
