// Walks ahead of a cursor from leaf to leaf, and reads only the branches. It ends at corruption, which the cursor
// reports when it gets there.

import CDescent

struct LeafWalk {
  private let source: PageSource
  private var path: InlineArray<24, nt_path_step>
  /// The number of branches in `path`. Without any, there is nothing to walk.
  private let depth: Int
  /// 1 or -1.
  let direction: Int

  init(_ source: PageSource, path: InlineArray<24, nt_path_step>, depth: Int, direction: Int) {
    (self.source, self.path, self.depth, self.direction) = (source.unmetered, path, depth, direction)
  }

  var leafID: PageID { branch(depth - 1).child(path[depth - 1].index) }
  var leafEntries: Int { Int(truncatingIfNeeded: branch(depth - 1).liveCount(path[depth - 1].index)) }

  /// Waits for the leaf.
  var leaf: LeafPage? {
    guard let page = try? source.child(branch(depth - 1), path[depth - 1].index, level: 0) else { return nil }
    return LeafPage(page).isWellFormed(pageSize: source.pageSize) ? LeafPage(page) : nil
  }

  /// Moves on by that many leaves. Returns false if there are fewer. Submits the requests before it waits for a branch.
  mutating func skip(_ leaves: Int, _ requests: inout PageRequests) -> Bool {
    guard depth > 0 else { return false }
    var left = leaves
    while left > remaining(depth - 1) {
      left -= remaining(depth - 1) + 1
      requests.submit()
      guard enterNextBranch() else { return false }
    }
    path[depth - 1].index += direction * left
    return true
  }

  /// Requests the branches that about that many further leaves need.
  func requestBranches(within leaves: Int, _ requests: inout PageRequests) {
    var pages = leaves
    for step in (0..<depth - 1).reversed() {
      guard pages > remaining(step + 1) else { return }
      pages = (pages - remaining(step + 1)) / max(16, branch(step + 1).count) + 1
      for distance in 0..<min(pages, remaining(step)) {
        requests.add(branch(step).child(path[step].index + direction * (distance + 1)))
      }
    }
  }

  private func branch(_ step: Int) -> BranchPage { BranchPage(path[step].page) }

  /// The children beyond the chosen one.
  private func remaining(_ step: Int) -> Int {
    direction > 0 ? branch(step).count - path[step].index : path[step].index
  }

  private mutating func enterNextBranch() -> Bool {
    guard let turn = (0..<depth - 1).last(where: { remaining($0) > 0 }) else { return false }
    path[turn].index += direction
    for step in turn..<depth - 1 {
      guard let page = try? source.child(branch(step), path[step].index, level: depth - step - 1),
        BranchPage(page).isWellFormed(pageSize: source.pageSize)
      else { return false }
      path[step + 1] = nt_path_step(page: page, index: direction > 0 ? 0 : BranchPage(page).count)
    }
    return true
  }
}
