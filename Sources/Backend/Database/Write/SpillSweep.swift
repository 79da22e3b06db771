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

  /// Seals dirty pages until the next spill has one for each of `numbers`, and updates the references to them.
  mutating func seal(_ numbers: ArraySlice<PageID>, _ scratch: ScratchPages, _ catalog: inout TreeCatalog) {
    // The first pass may begin in the middle. The second one reaches every dirty page.
    for _ in 0..<2 * catalog.roots.count where scratch.spilledCount < numbers.count {
      tree %= catalog.roots.count
      let root = catalog.roots[tree]
      if root.page & dirtyBit != 0, let sealed = visit(root.page, numbers, scratch, fetching: nil) {
        catalog.moveRoot(of: TreeID(UInt8(tree)), to: sealed.id, checksum: sealed.crc, level: root.level)
      }
      if scratch.spilledCount < numbers.count { (tree, hand) = (tree + 1, InlineArray(repeating: 0)) }
    }
    precondition(scratch.spilledCount == numbers.count)
  }

  /// Returns the page if it has been chosen and sealed.
  private mutating func visit(
    _ id: PageID, _ numbers: ArraySlice<PageID>, _ scratch: ScratchPages, fetching next: UnsafeRawPointer?
  ) -> PageHeader? {
    let branch = BranchEditor(scratch[id], pageSize: scratch.pageSize)
    let level = branch.view.level
    if level > 0 {
      var isClean = hand[level] == 0 || mutant(.branchSpilledBeforeChildren)
      while hand[level] <= branch.view.count {
        let child = branch.view.child(hand[level])
        if child & dirtyBit != 0 {
          let next = (hand[level]..<branch.view.count).lazy.map { branch.view.child($0 + 1) }.first { $0 >= dirtyBit }
          if let sealed = visit(child, numbers, scratch, fetching: next.map { UnsafeRawPointer(scratch[$0]) }) {
            branch.adopt(hand[level], sealed)
          } else {
            isClean = false
          }
          if scratch.spilledCount == numbers.count { return nil }
        }
        hand[level] += 1
      }
      hand[level] = 0
      guard isClean else { return nil }
    }
    return scratch.seal(spilling: id, as: numbers[scratch.spilledCount], fetching: next)
  }
}
