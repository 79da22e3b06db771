// Prefetches for upcoming edits. A random edit of a large tree stalls on a low branch, and then on the leaf, which it
// copies in full. When the keys are known in advance, the branch misses overlap, and each leaf is fetched while the
// previous one's checksum is verified.

import CNeedletail

/// The published leaves that the next edits are expected to need, in order. A wrong prediction costs only some loads.
struct ExpectedLeaves {
  fileprivate(set) var pages: [PageID] = []
  private var next = 0

  mutating func removeAll() {
    pages.removeAll(keepingCapacity: true)
    next = 0
  }

  /// Returns the leaf expected after `id`, which is being copied.
  mutating func page(after id: PageID) -> PageID? {
    // Some leaves are skipped, because their edits were rejected or an edit of a neighbour has copied them.
    for i in next..<min(next + 4, pages.count) where pages[i] == id {
      next = i + 1
      return next < pages.count ? pages[next] : nil
    }
    return nil
  }
}

extension WriteBatch {
  /// The number of interleaved lookups: enough to keep the memory busy.
  private static var prefetchMax: Int { 16 }

  /// Whether the writer's recent reads have missed the page cache.
  package var isCold: Bool { source.isCold }

  /// Starts loading the pages that edits of `keys` will need. Useful for about 16 keys just before their edits, if the
  /// tree is larger than the CPU caches.
  package func prefetch(_ tree: TreeID, _ keys: UnsafeBufferPointer<UnsafeRawBufferPointer>) {
    guard isOpen, Int(tree.raw) < catalog.roots.count, catalog.roots[Int(tree.raw)].level > 0 else { return }
    let root = catalog.roots[Int(tree.raw)]
    if source.isCold { TreeView(source: source, root: root).request(keys, valuePages: 0) }
    expected.removeAll()
    withUnsafeTemporaryAllocation(of: PageID.self, capacity: Self.prefetchMax) { pages in
      for first in stride(from: 0, to: keys.count, by: Self.prefetchMax) {
        let some = UnsafeBufferPointer(rebasing: keys[first..<min(first + Self.prefetchMax, keys.count)])
        for i in 0..<some.count { pages[i] = root.page }
        for level in stride(from: Int(root.level), to: 0, by: -1) { step(level, some, pages) }
        for id in pages[..<some.count] where id != 0 && id < limit && id != expected.pages.last {
          expected.pages.append(id)
        }
      }
    }
  }

  /// Requests the leaves with which these edits will probably merge or share entries. Waits for the keys' own leaves.
  package func requestNeighbours(_ tree: TreeID, of edits: [(key: UnsafeRawBufferPointer, isDeletion: Bool)]) {
    guard let view = try? view(tree), view.root.page != 0, view.root.level < depthLimit else { return }
    var requests = PageRequests(source, mayReadRegions: false)
    defer { requests.finish() }
    for (key, isDeletion) in edits where key.count <= source.keyMax {
      guard let leaf = view.walk(from: key, 1)?.leaf, leaf.count > 0 else { continue }
      let weight = leaf.weight(pageSize: geometry.pageSize) / leaf.count * (leaf.count + (isDeletion ? -1 : 1))
      guard isDeletion ? 3 * weight < geometry.capacity : weight > geometry.capacity,
        (try? view.contains(key)) == isDeletion
      else { continue }
      for direction in [-1, 1] {
        guard var walk = view.walk(from: key, direction), walk.skip(1, &requests) else { continue }
        if isDeletion || 8 * walk.leafEntries <= 7 * leaf.count { requests.add(walk.leafID) }
      }
    }
  }

  /// Advances each lookup from its page of `level` to the child. On any anomaly the lookup ends as page 0, and the edit
  /// itself reports the error.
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
      guard let index = branch.checkedChildIndex(key, keys[i].count, pageSize: geometry.pageSize) else { continue }
      let child = branch.child(index)
      guard let start = child < limit ? source.address(child) : child & dirtyBit != 0 ? scratch.page(child) : nil else {
        continue
      }
      pages[i] = child
      for line in 0..<3 { nt_prefetch(start + 64 * line) }
    }
  }

  /// The checksum of a published page that is about to be copied. Prefetches `next` or the next expected leaf
  /// meanwhile.
  func checksum(of header: PageHeader, next: PageID?) -> UInt32 {
    let id = next ?? (header.level == 0 ? expected.page(after: header.id) : nil)
    let next = id.flatMap { $0 < limit ? source.address($0) : nil }
    return header.checksum(pageSize: geometry.pageSize, fetching: next, scratch.upcoming)
  }
}
