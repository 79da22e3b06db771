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
  var readsValues = true
  /// The server runs dozens of scans at once, and counts the range of one that stops early.
  var isServed = true

  package init(lower: UnsafeRawBufferPointer, upper: UnsafeRawBufferPointer?, descends: Bool, entriesMax: Int) {
    (start, end, direction) = descends ? (upper, lower, -1) : (lower, upper, 1)
    self.entriesMax = entriesMax
  }

  fileprivate func isBeyond(_ key: UnsafeRawBufferPointer) -> Bool {
    end.map { key.lexicographicallyPrecedes($0) == (direction < 0) } ?? false
  }
}

/// How much of a scan `Cursor.request` has covered.
struct RequestedScan {
  /// How many of the next leaves and large values need no read-ahead.
  var (leaves, values): (Int32, Int32) = (0, 0)
  /// The entries of the scan whose leaves, and whose values, are left to the read-ahead. It stops after them, unless the
  /// scan goes on.
  var rest: (leaves: Int32, values: Int32) = (0, 0)
}

extension MemoryLimit {
  /// The most bytes that one read loads before it uses them. Dozens of reads may do so at the same time.
  package static var loadBytes: Int { Int(min(max(bytes / 128, 128 << 10), PageSource.windowBytesMax)) }
}

extension Cursor {
  package var isCold: Bool { @inline(__always) get { tree.source.isCold } }

  /// Call it before the scan's seek. The read-ahead takes over where the scan is too long for one request.
  @inline(never) package mutating func request(_ extent: ScanExtent) {
    guard tree.root.page != 0, tree.root.level < depthLimit else { return }
    var requests = PageRequests(tree.source, mayReadRegions: false)
    defer { requests.finish() }
    let room = extent.isServed ? max(2, MemoryLimit.loadBytes >> Int(tree.source.shift)) : tree.source.windowPages
    let (leaves, rest) = tree.requestLeaves(extent, pagesMax: room, &requests)
    requests.submit()
    // The first leaf does not count. So a scan that needs one leaf more than expected reads only that.
    requested = RequestedScan()
    (requested.leaves, requested.rest.leaves) = (Int32(leaves), Int32(clamping: rest))
    guard extent.readsValues else { return }
    var scout = Cursor(tree)
    scout.requested = requested
    guard let found = try? scout.requestValues(extent, pagesMax: room - leaves, &requests) else { return }
    (requested.values, requested.rest.values) = (Int32(found.values), Int32(clamping: found.rest))
  }

  /// Returns their number, and that of the entries after them. The first entry beyond the end is included, because
  /// scans read it.
  private mutating func requestValues(_ extent: ScanExtent, pagesMax: Int, _ requests: inout PageRequests)
    throws(DatabaseError) -> (values: Int, rest: Int)
  {
    var (values, room, entries) = (0, pagesMax, extent.entriesMax)
    if let start = extent.start { try seek(start) }
    if extent.direction < 0 { _ = try isValid ? previous() : last() }
    while isValid, room > 0 {
      if let run = tree.source.run(position.index, of: leaf) {
        // Read-ahead does not see the value at which a seek lands.
        guard run.pages <= room else { return (values, scanDirection == 0 ? entries - 1 : entries) }
        requests.add(run.first, count: run.pages)
        (values, room) = (values + abs(scanDirection), room - run.pages)
      }
      entries -= 1
      guard entries > 0, requested.leaves > 0, !extent.isBeyond(try storedKey) else { break }
      _ = try step(extent.direction)
    }
    return (values, entries)
  }
}

extension EntryCursor {
  /// Mutating, because a borrow would copy the whole cursor.
  package var isCold: Bool { @inline(__always) mutating get { cursor.isCold } }

  /// `Cursor.request` for at most `limit` keys from `lower` (inclusive) to `upper` (exclusive, or nil for no bound).
  @inline(never) package mutating func request(
    from lower: UnsafeRawBufferPointer, to upper: UnsafeRawBufferPointer?, descends: Bool, limit: Int, readsValues: Bool
  ) {
    // The requests for an inverted range would never meet its end.
    guard limit > 0, upper.map({ compareKeys(lower, $0) < 0 }) ?? true else { return }
    func request(_ lower: UnsafeRawBufferPointer, _ upper: UnsafeRawBufferPointer?) {
      var extent = ScanExtent(lower: lower, upper: upper, descends: descends, entriesMax: limit)
      (extent.readsValues, extent.isServed) = (readsValues, false)
      cursor.request(extent)
    }
    guard isPacked else { return request(lower, upper) }
    try? withPackedKey(packedID, lower) { (lower) throws(DatabaseError) in
      try withPackedKey(upper == nil ? packedID + 1 : packedID, upper ?? noKey) { request(lower, $0) }
    }
  }

  /// Returns to the usual read-ahead, for a cursor that leaves the scan that it has requested.
  package mutating func forgetRequest() { cursor.requested = RequestedScan() }
}

extension TreeView {
  /// Returns the number of leaves from the scan's first one on, and that of the entries after them.
  fileprivate func requestLeaves(_ extent: ScanExtent, pagesMax: Int, _ requests: inout PageRequests) -> (
    leaves: Int, rest: Int
  ) {
    guard var walk = walk(from: extent.start, extent.direction) else { return (1, 0) }
    let last = self.walk(from: extent.end, -extent.direction)?.leafID
    var (leaves, entries) = (1, extent.entriesMax - 1)
    // Where the scan begins in its first leaf is unknown. A leaf that it is unlikely to reach is left out.
    let likely = walk.leafEntries / 4
    requests.add(walk.leafID)
    while walk.leafID != last, entries > likely, leaves < pagesMax, walk.skip(1, &requests) {
      requests.add(walk.leafID)
      (leaves, entries) = (leaves + 1, entries - walk.leafEntries)
    }
    if let last, extent.end != nil, extent.isServed { requests.add(last) }
    return (leaves, entries)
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
