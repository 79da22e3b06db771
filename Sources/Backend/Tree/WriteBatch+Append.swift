// Loading sorted input: entries that go behind all others, without a descent for each.

import CNeedletail
import Glibc

/// The tree's last leaf, and with `WriteBatch.appendPath` the way to it. Any descent in that tree makes it void.
struct AppendPosition {
  var tree: TreeID
  var id: PageID
  var page: UnsafeMutableRawPointer
}

extension WriteBatch {
  /// Adds an entry behind all others of the tree. O(1) amortised; pages are left full, as no later key comes between.
  ///
  /// Throws `unsorted` where `key` is not greater than the tree's last key, and what `put` throws.
  package func append(
    _ tree: TreeID, _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer
  ) throws(DatabaseError) {
    var isBehind = false
    if let position = appendPosition, position.tree == tree {
      switch append(at: position, key, value) {
      case .done: return
      case .isBehind: isBehind = true
      case .isNotBehind: throw .unsorted
      case .unknown: break
      }
    }
    if !isBehind {
      let view = try view(tree)
      guard try view.rank(key) == view.count, try view.get(key) == nil else { throw .unsorted }
    }
    try putNotingEnd(tree, key, value)
  }

  /// `put`, as cheap as `append` where the key is greater than all.
  package func putLast(
    _ tree: TreeID, _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer
  ) throws(DatabaseError) {
    if let position = appendPosition, position.tree == tree, append(at: position, key, value) == .done { return }
    try putNotingEnd(tree, key, value)
  }

  private func putNotingEnd(
    _ tree: TreeID, _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer
  ) throws(DatabaseError) {
    try put(tree, key, value)
    // The put's last descent ended at the leaf that has the entry.
    guard isRightmost else { return }
    let id = depth == 0 ? roots[Int(tree.raw)].page : BranchPage(path[depth - 1].page).child(path[depth - 1].index)
    appendPath.update(from: path, count: depth)
    appendPosition = AppendPosition(tree: tree, id: id, page: scratch[id])
  }

  private enum Attempt {
    case done
    /// Nothing was done: the key is greater than all, but its entry does not go into the last leaf as that is.
    case isBehind
    case isNotBehind
    case unknown
  }

  private func append(
    at position: AppendPosition, _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer
  ) -> Attempt {
    let leaf = LeafEditor(position.page, pageSize: geometry.pageSize)
    let prefix = leaf.view.prefixLength
    let length = key.count
    let n = leaf.view.count
    guard n > 0, let bytes = key.baseAddress, length >= max(1, prefix), length <= geometry.keyMax,
      equalBytes(leaf.view.prefix, bytes, prefix)
    else { return .unknown }
    let head = keyHead(bytes, prefix, length)
    let last = leaf.view.head(n - 1)
    guard
      mutant(.appendsUnsorted) || head > last
        || head == last
          && leaf.view.compare(n - 1, bytes, length, prefix: prefix, count: n, pageSize: geometry.pageSize) > 0
    else { return .isNotBehind }
    let rest = length - prefix
    let tail = max(0, rest - 8)
    guard leafEntryOverhead + length + value.count <= geometry.entryMax,
      leaf.free >= leafEntryOverhead + tail + value.count
    else { return .isBehind }
    leaf.insert(
      at: n, head: head, rest: rest, tail: bytes + (length - tail), value: StoredValue(bytes: value, isOverflow: false))
    addLive(position.tree, +1, along: appendPath, depth: Int(roots[Int(position.tree.raw)].level))
    lastInsert = (position.id, n)
    changed()
    return .done
  }
}
