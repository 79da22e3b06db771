// The trees that a transaction has found by name. Entries outlive the transaction, so the next one on the same snapshot
// finds them.

import NeedletailBackend

/// Direct-mapped by the handle's number. It grows while handles displace each other, so its size follows the trees in
/// use and not all that were ever opened. Trivial: its owner calls `free`.
struct TreeCache {
  struct Entry {
    var tree: TreePointer?
    /// The ID of the snapshot for which the tree's slice is valid. A write transaction never sets it, because every
    /// edit invalidates the slice.
    var transaction = UInt64.max
    /// A write transaction caches `place`, which is valid while `OpenWrite.treeSlotGeneration` equals this value.
    var version: UInt64 = 0
    var place: TreePlace?
    /// Nil for a plain tree.
    var compressed: CompressedPointer?
    /// Takes the place of `transaction` for a compressed tree, so that the usual get misses the entry.
    var compressedIn = UInt64.max
  }

  let entries: UnsafeMutablePointer<Entry>
  /// Not initialized before its entry is.
  let slices: UnsafeMutablePointer<TreeSlice>
  /// A power of two.
  private let capacity: Int
  private var displaced = 0

  init(capacity: Int = 8) {
    self.capacity = capacity
    entries = .allocate(capacity: capacity)
    entries.initialize(repeating: Entry(), count: capacity)
    slices = .allocate(capacity: capacity)
  }

  func free() {
    entries.deallocate()
    slices.deallocate()
  }

  func removeAll() { entries.update(repeating: Entry(), count: capacity) }

  @inline(__always) func index(of tree: TreePointer) -> Int { tree.pointee.number & (capacity &- 1) }

  /// Returns the index of an empty entry for the tree. Earlier indexes and slices become invalid.
  mutating func claim(for tree: TreePointer) -> Int {
    if let other = entries[index(of: tree)].tree, other != tree { displaced += 1 }
    if displaced > capacity {
      free()
      self = TreeCache(capacity: 2 * capacity)
    }
    entries[index(of: tree)] = Entry(tree: tree)
    return index(of: tree)
  }
}
