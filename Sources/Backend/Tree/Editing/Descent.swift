// The path of a batch's last descent, and the cached positions that let an edit skip the descent.

struct PathStep {
  var page: UnsafeMutableRawPointer
  var index: Int
}

/// A leaf in scratch memory.
struct WritableLeaf {
  var tree: TreeID
  var id: PageID
  var page: UnsafeMutableRawPointer
}

/// Trivial. Its owner calls `free`.
struct Descent {
  /// The branches from the root to the leaf, all of them scratch pages.
  let path = UnsafeMutablePointer<PathStep>.allocate(capacity: depthLimit)
  private(set) var depth = 0
  /// Changes whenever `path` or its pages may have changed.
  private(set) var generation: UInt64 = 0
  /// The leaf at the end of `path`, while `path` is valid. Edits in key order find their entries there.
  private(set) var leaf: WritableLeaf?
  /// The index in `leaf` of the entry that was last put, or of the successor of the one that was last removed.
  var lastEdit = (index: 0, isRemoval: false)
  /// A tree's last leaf, and the branches above it, for the next `append`. Any other edit of that tree invalidates it.
  private(set) var appendPosition: WritableLeaf?
  let appendPath = UnsafeMutablePointer<PathStep>.allocate(capacity: depthLimit)
  /// The leaf and index of the last insertion. They reveal ascending keys in the middle of a tree, for which a leaf
  /// splits as it does for an append.
  private(set) var lastInsert: (leaf: PageID, index: Int) = (0, -1)

  /// The page that was copied last, until the next insertion. It is in the CPU cache.
  var lastCopy: PageID = 0

  func free() {
    path.deallocate()
    appendPath.deallocate()
  }

  /// The caller then fills `path`.
  @inline(__always) mutating func setDepth(_ rootLevel: Int32) {
    assert(rootLevel >= 0)
    depth = Int(rootLevel)
  }

  /// Invalidates the result of `WriteBatch.locate`.
  @inline(__always) mutating func noteEdit() { generation &+= 1 }

  @inline(__always) mutating func enter(_ tree: TreeID) {
    leaf = nil
    stay(in: tree)
  }

  /// An edit reuses `path`.
  @inline(__always) mutating func stay(in tree: TreeID) {
    generation &+= 1
    if appendPosition?.tree == tree, !mutant(.appendPositionKept) { appendPosition = nil }
  }

  @inline(__always) mutating func arrive(at leaf: WritableLeaf) { self.leaf = leaf }

  /// `path` no longer leads to `leaf`.
  @inline(__always) mutating func forgetLeaf() {
    leaf = nil
    generation &+= 1
  }

  /// Pages have changed without a descent.
  @inline(__always) mutating func forgetPositions() {
    appendPosition = nil
    forgetLeaf()
  }

  @inline(__always) mutating func noteInsert(leaf: PageID, index: Int) { lastInsert = (leaf, index) }

  @inline(__always) mutating func forgetInsert() { lastInsert = (0, -1) }

  /// `leaf` must be the tree's last.
  @inline(__always) mutating func saveAppendPosition() {
    assert(isRightmost)
    appendPath.update(from: path, count: depth)
    appendPosition = leaf
  }

  /// Whether `path` leads to the tree's first leaf.
  @inline(__always) var isLeftmost: Bool {
    for step in 0..<depth where path[step].index > 0 { return false }
    return true
  }

  /// Whether `path` leads to the tree's last leaf.
  @inline(__always) var isRightmost: Bool {
    for step in 0..<depth where path[step].index < BranchPage(UnsafeRawPointer(path[step].page)).count { return false }
    return true
  }
}
