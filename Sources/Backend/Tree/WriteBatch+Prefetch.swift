// Fetching what edits to come will touch. An edit at a random place of a large tree waits for memory: for a branch above the
// leaves, then for the leaf, of which it copies every line. Edits known beforehand wait for their branches together, and each leaf
// arrives while the checksum of the one before is compared.

import CNeedletail

/// The published leaves that the next edits are said to need, in their order. A guess: a wrong one costs some loads.
struct ExpectedLeaves {
  fileprivate(set) var pages: [PageID] = []
  private var next = 0

  mutating func removeAll() {
    pages.removeAll(keepingCapacity: true)
    next = 0
  }

  /// `id` is being taken up.
  mutating func page(after id: PageID) -> PageID? {
    // Some are left out: their edits were refused, or a neighbour's has taken them up.
    for i in next..<min(next + 4, pages.count) where pages[i] == id {
      next = i + 1
      return next < pages.count ? pages[next] : nil
    }
    return nil
  }
}

extension WriteBatch {
  /// Lookups in flight at once: as many as keep the memory busy.
  private static var prefetchMax: Int { 16 }

  /// Begins to load the pages that edits of `keys` will need; says nothing about whether the keys are there. Worth while
  /// for some 16 keys right before their edits, where the tree is larger than the processor's caches.
  package func prefetch(_ tree: TreeID, _ keys: UnsafeBufferPointer<UnsafeRawBufferPointer>) {
    guard isOpen, Int(tree.raw) < roots.count, roots[Int(tree.raw)].level > 0 else { return }
    let root = roots[Int(tree.raw)]
    let isLarge = source.isLargerThanMemory
    expected.removeAll()
    withUnsafeTemporaryAllocation(of: PageID.self, capacity: Self.prefetchMax) { pages in
      for first in stride(from: 0, to: keys.count, by: Self.prefetchMax) {
        let some = UnsafeBufferPointer(rebasing: keys[first..<min(first + Self.prefetchMax, keys.count)])
        for i in 0..<some.count { pages[i] = root.page }
        for level in stride(from: Int(root.level), to: 0, by: -1) { step(level, some, pages) }
        for id in pages[..<some.count] where id != 0 && id < limit && id != expected.pages.last {
          expected.pages.append(id)
          if isLarge { source.readSoon(id, count: 1) }
        }
      }
    }
  }

  /// From the pages of `level` to their children, one level below. A lookup ends, as page 0, where anything is not
  /// as it should be: the edit itself will say what.
  private func step(
    _ level: Int, _ keys: UnsafeBufferPointer<UnsafeRawBufferPointer>, _ pages: UnsafeMutableBufferPointer<PageID>
  ) {
    let source = source
    for i in 0..<keys.count where pages[i] != 0 {
      let id = pages[i]
      pages[i] = 0
      guard let key = keys[i].baseAddress,
        let page = id & dirtyBit != 0 ? scratch.page(id) : try? source.page(id, level: level),
        PageHeader(page).level == level
      else { continue }
      let branch = BranchPage(page)
      guard branch.isSearchable(pageSize: geometry.pageSize), branch.prefixLength <= keys[i].count else { continue }
      let child = branch.child(branch.childIndex(key, keys[i].count, pageSize: geometry.pageSize))
      guard let start = child < limit ? source.address(child) : child & dirtyBit != 0 ? scratch.page(child) : nil else {
        continue
      }
      pages[i] = child
      for line in 0..<3 { nt_prefetch(start + 64 * line) }
    }
  }

  /// Of a published page that is about to be copied.
  func checksum(of header: PageHeader) -> UInt32 {
    let next = header.level == 0 ? expected.page(after: header.id).map { source.address($0) } : nil
    return header.checksum(pageSize: geometry.pageSize, fetching: next, scratch.upcoming)
  }
}
