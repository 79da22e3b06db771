// The path of a batch's last descent, and the cached positions that let an edit skip the descent.

struct PathStep {
  var page: UnsafeMutableRawPointer
  var index: Int
}

/// A tree's last leaf. Any descent in that tree invalidates it.
struct AppendPosition {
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
  /// The position of the next `append`, and the branches above it.
  private(set) var appendPosition: AppendPosition?
  let appendPath = UnsafeMutablePointer<PathStep>.allocate(capacity: depthLimit)
  /// The leaf and index of the last insertion. They reveal ascending keys in the middle of a tree, for which a leaf
  /// splits as it does for an append.
  private(set) var lastInsert: (leaf: PageID, index: Int) = (0, -1)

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
    generation &+= 1
    if appendPosition?.tree == tree, !mutant(.appendPositionKept) { appendPosition = nil }
  }

  /// Pages have changed without a descent.
  @inline(__always) mutating func forgetPositions() {
    appendPosition = nil
    generation &+= 1
  }

  @inline(__always) mutating func noteInsert(leaf: PageID, index: Int) { lastInsert = (leaf, index) }

  @inline(__always) mutating func forgetInsert() { lastInsert = (0, -1) }

  /// `path` must lead to the position's leaf.
  @inline(__always) mutating func saveAppendPosition(_ position: AppendPosition) {
    assert(isRightmost)
    appendPath.update(from: path, count: depth)
    appendPosition = position
  }

  /// Whether `path` leads to the tree's last leaf.
  @inline(__always) var isRightmost: Bool {
    for step in 0..<depth where path[step].index < BranchPage(UnsafeRawPointer(path[step].page)).count { return false }
    return true
  }
}
