// A scan whose pages may be on disk, and whose end or length is known. It requests exactly its leaves, and then its large
// values. `ReadAhead` would wait for the disk several times while its window grows, and read beyond the end.
//
// This only loads pages. The scan itself reports any corruption.

import CDescent

/// What a scan is going to read.
package struct ScanExtent {
  /// Where the scan begins and ends. Nil for that end of the tree.
  let start: UnsafeRawBufferPointer?
  let end: UnsafeRawBufferPointer?
  let direction: Int
  let entriesMax: Int

  package init(lower: UnsafeRawBufferPointer, upper: UnsafeRawBufferPointer?, descends: Bool, entriesMax: Int) {
    (start, end, direction) = descends ? (upper, lower, -1) : (lower, upper, 1)
    self.entriesMax = entriesMax
  }

  fileprivate func isBeyond(_ key: UnsafeRawBufferPointer) -> Bool {
    end.map { key.lexicographicallyPrecedes($0) == (direction < 0) } ?? false
  }
}

extension MemoryLimit {
  /// The most bytes that one read loads before it uses them. Dozens of reads may do so at the same time.
  package static var loadBytes: Int { Int(min(max(bytes / 128, 128 << 10), PageSource.windowBytesMax)) }
}

extension Cursor {
  package var isCold: Bool { @inline(__always) get { tree.source.isCold } }

  /// Call it before the scan's seek. The usual read-ahead takes over after `MemoryLimit.loadBytes`.
  @inline(never) package mutating func request(_ extent: ScanExtent) {
    guard tree.root.page != 0, tree.root.level < depthLimit else { return }
    var requests = PageRequests(tree.source, mayReadRegions: false)
    defer { requests.finish() }
    let room = max(2, MemoryLimit.loadBytes >> Int(tree.source.shift))
    let leaves = tree.requestLeaves(extent, pagesMax: room, &requests)
    requests.submit()
    // The first leaf does not count. So a scan that needs one leaf more than expected reads only that.
    requested.leaves = Int32(leaves)
    var scout = Cursor(tree)
    scout.requested = requested
    requested.values = Int32((try? scout.requestValues(extent, pagesMax: room - leaves, &requests)) ?? 0)
  }

  /// Returns their number. The first entry beyond the end is included, because scans read it.
  private mutating func requestValues(_ extent: ScanExtent, pagesMax: Int, _ requests: inout PageRequests)
    throws(DatabaseError) -> Int
  {
    var (values, room, entries) = (0, pagesMax, extent.entriesMax)
    if let start = extent.start { try seek(start) }
    if extent.direction < 0 { _ = try isValid ? previous() : last() }
    while isValid, room > 0 {
      if let run = tree.source.run(position.index, of: leaf) {
        guard run.pages <= room else { break }
        requests.add(run.first, count: run.pages)
        // Read-ahead does not see the value at which a seek lands.
        (values, room) = (values + abs(scanDirection), room - run.pages)
      }
      entries -= 1
      guard entries > 0, requested.leaves > 0, !extent.isBeyond(try storedKey) else { break }
      _ = try step(extent.direction)
    }
    return values
  }
}

extension TreeView {
  /// Returns the number of leaves from the scan's first one on.
  fileprivate func requestLeaves(_ extent: ScanExtent, pagesMax: Int, _ requests: inout PageRequests) -> Int {
    guard var walk = walk(from: extent.start, extent.direction) else { return 1 }
    let last = self.walk(from: extent.end, -extent.direction)?.leafID
    var (leaves, entries) = (1, extent.entriesMax - 1)
    // Where the scan begins in its first leaf is unknown. A leaf that it is unlikely to reach is left out.
    let likely = walk.leafEntries / 4
    requests.add(walk.leafID)
    while walk.leafID != last, entries > likely, leaves < pagesMax, walk.skip(1, &requests) {
      requests.add(walk.leafID)
      (leaves, entries) = (leaves + 1, entries - walk.leafEntries)
    }
    // A range that stops early is then counted.
    if let last, extent.end != nil { requests.add(last) }
    return leaves
  }

  /// Waits for the branches above the key's leaf. Without a key, the walk covers the whole tree.
  func walk(from key: UnsafeRawBufferPointer?, _ direction: Int) -> LeafWalk? {
    let (source, depth) = (source.unmetered, Int(root.level))
    guard depth > 0, var page = try? source.root(root), let prefix = try? treePrefix(page) else { return nil }
    let side = key.map { $0.isEmpty ? -1 : compareToPrefix($0, prefix) } ?? -direction
    var path = InlineArray<24, nt_path_step>(repeating: nt_path_step(page: page, index: 0))
    for step in 0..<depth {
      let branch = BranchPage(page)
      let chosen =
        if side == 0, let key, let bytes = key.baseAddress {
          branch.checkedChildIndex(bytes, min(key.count, source.keyMax), pageSize: source.pageSize)
        } else {
          branch.isWellFormed(pageSize: source.pageSize) ? (side < 0 ? 0 : branch.count) : nil
        }
      guard let index = chosen else { return nil }
      path[step] = nt_path_step(page: page, index: index)
      guard let child = step + 1 < depth ? try? source.child(branch, index, level: depth - step - 1) : page else {
        return nil
      }
      page = child
    }
    return LeafWalk(source, path: path, depth: depth, direction: direction)
  }
}
