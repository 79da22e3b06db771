// Chooses the dirty pages that a spill writes.
//
// The sweep passes through the trees in key order, and each spill continues where the last one ended. So neighbouring
// leaves get neighbouring pages, and a hot page is written once for each pass. A branch leaves only after all of its
// children, because a page in the file cannot refer to a scratch page.

struct SpillSweep {
  private var tree: Int
  /// The next child at each level. Edits shift the children, which only changes the order of the choices.
  private var hand = InlineArray<24, Int>(repeating: 0)

  init(tree: Int = 0) { self.tree = tree }

  /// Adds dirty pages to `chosen` until there is one for each of `numbers`, and updates the references to them.
  mutating func assign(
    _ numbers: ArraySlice<PageID>, _ scratch: ScratchPages, _ catalog: inout TreeCatalog, _ chosen: inout [PageID]
  ) {
    // The first pass may begin in the middle. The second one reaches every dirty page.
    for _ in 0..<2 * catalog.roots.count where chosen.count < numbers.count {
      tree %= catalog.roots.count
      let root = catalog.roots[tree]
      if root.page & dirtyBit != 0, let number = visit(root.page, numbers, scratch, &chosen) {
        catalog.moveRoot(of: TreeID(UInt8(tree)), to: number, level: root.level)
      }
      if chosen.count < numbers.count { (tree, hand) = (tree + 1, InlineArray(repeating: 0)) }
    }
    precondition(chosen.count == numbers.count)
  }

  /// Returns the page's number if it is chosen.
  private mutating func visit(
    _ id: PageID, _ numbers: ArraySlice<PageID>, _ scratch: ScratchPages, _ chosen: inout [PageID]
  ) -> PageID? {
    let branch = BranchEditor(scratch[id], pageSize: scratch.pageSize)
    let level = branch.view.level
    if level > 0 {
      var isClean = hand[level] == 0 || mutant(.branchSpilledBeforeChildren)
      while hand[level] <= branch.view.count {
        let child = branch.view.child(hand[level])
        if child & dirtyBit != 0 {
          if let number = visit(child, numbers, scratch, &chosen) {
            branch.adopt(hand[level], as: number, scratch[child])
          } else {
            isClean = false
          }
          if chosen.count == numbers.count { return nil }
        }
        hand[level] += 1
      }
      hand[level] = 0
      guard isClean else { return nil }
    }
    chosen.append(id)
    return numbers[chosen.count - 1]
  }
}
