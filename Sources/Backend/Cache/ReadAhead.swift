// Read-ahead for the scans of a cold reader.
//
// The kernel's read-ahead follows the file's order, which updates make differ from the keys' order. A scan instead
// requests the next leaves from their parents, and the next overflow values from their leaves.

/// How far to read ahead, in pages. It grows with what the scan has used, so a short scan wastes few reads.
struct ScanWindow {
  private var used = 0
  /// The pages that have been requested and not used.
  var ahead = 0
  /// After an eviction: the size that the window was cut to, and `used` at that time. It regrows slowly, so that scans
  /// that compete for memory settle on their shares.
  private var cut: (size: Int, used: Int)?

  private var size: Int {
    // Each round waits for the disk's latency, so the window first grows by more than the scan has used. From 128 pages
    // on, a round takes about as long as that latency, and the window is half of what has been used.
    let grown = max(min(used + used / 2, 128), used / 2)
    // After a cut, it regains a page for every 16 that are used.
    return min(grown, cut.map { $0.size + (used - $0.used) / 16 } ?? .max, PageSource.windowPagesMax)
  }

  /// Whether the scan is long enough, and has the memory, to read megabytes more than its window.
  var allowsRegions: Bool { size >= (cut == nil ? 256 : PageSource.windowPagesMax) }

  /// The pages to request now. It waits until half of the window is used, so that adjacent pages share a request.
  func wanted(within sizes: ClosedRange<Int>) -> Int {
    let size = min(max(sizes.lowerBound, size), sizes.upperBound)
    return 2 * ahead <= size ? size - ahead : 0
  }

  mutating func use(_ pages: Int) { (used, ahead) = (used + pages, max(0, ahead - pages)) }

  /// Requested pages were evicted or skipped.
  mutating func shrink() { (cut, ahead) = ((max(32, size / 2), used), 0) }
}

struct ReadAhead {
  /// 1 or -1. With 0, the other fields are stale.
  var direction = 0
  private var leaves = ScanWindow()
  private var values = ScanWindow()
  /// A position: the number of leaves since the seek, and of entries since the scan entered the leaf.
  private typealias Place = (leaf: Int, entry: Int)
  /// The first entry whose value has not been requested, and the entry that was read last.
  private var (front, last): (Place, Place) = ((0, 0), (-1, 0))

  private mutating func follow(_ scanDirection: Int) {
    guard direction != scanDirection else { return }
    self = ReadAhead()
    direction = scanDirection
  }

  /// The scan enters a leaf that has been requested elsewhere.
  mutating func skipLeaf(_ direction: Int) {
    follow(direction)
    leaves.use(1)
  }

  /// Called before the scan enters the leaf at which `walk` begins. `rest`: see `RequestedScan`.
  mutating func willEnterLeaf(_ walk: consuming LeafWalk, rest: inout Int32, _ source: PageSource) {
    follow(walk.direction)
    if rest <= 0, leaves.ahead == 0 { rest = .max }
    let (id, wanted) = (walk.leafID, leaves.wanted(within: source.scanWindows))
    if wanted > 0, rest > 0 {
      var requests = PageRequests(source, mayReadRegions: leaves.allowsRegions)
      var left = walk.skip(leaves.ahead, &requests) ? wanted : 0
      // The branches go first, because the next requests will have to wait for them. In a streak they arrive with their
      // regions.
      if left > 0, !leaves.allowsRegions || source.meter?.isInStreak == false {
        walk.requestBranches(within: 2 * wanted, &requests)
      }
      while left > 0, rest > 0 {
        requests.add(walk.leafID)
        rest &-= Int32(clamping: walk.leafEntries)
        left = left > 1 && walk.skip(1, &requests) ? left - 1 : 0
      }
      requests.finish()
      leaves.ahead += wanted - left
    }
    leaves.use(1)
    if source.probe(id) == .missed { leaves.shrink() }
  }

  /// Called before the scan reads the overflow value at `index` of `leaf`, which is the scan's leaf of that `number`.
  mutating func willReadValue(
    _ index: Int, of leaf: LeafPage, number: Int, _ walk: consuming LeafWalk, rest: inout Int32, _ source: PageSource
  ) {
    follow(walk.direction)
    let here = (leaf: number, entry: direction > 0 ? index : leaf.count - 1 - index)
    guard exchange(&last, with: here) != here, let run = source.run(index, of: leaf) else { return }
    if front <= here {
      if values.ahead > 0 { values.shrink() }
      if rest <= 0 { rest = .max }
      front = here
    }
    // A window of one value would leave the disk idle while the caller reads it.
    let sizes = source.scanWindows
    let wanted = values.wanted(within: min(max(sizes.lowerBound, 2 * run.pages), sizes.upperBound)...sizes.upperBound)
    if wanted > 0 { requestValues(wanted, from: leaf, number: number, walk, rest: &rest, source) }
    values.use(min(run.pages, source.windowPages))
    if run.pages > source.windowPages { return source.probeOrRequest(run: run.first, pages: run.pages) }
    guard source.probe(run.first) == .missed else { return }
    source.request(run.first, count: run.pages)
    values.shrink()
    front = here
  }

  private mutating func requestValues(
    _ pages: Int, from current: LeafPage, number: Int, _ walk: consuming LeafWalk, rest: inout Int32,
    _ source: PageSource
  ) {
    var requests = PageRequests(source, mayReadRegions: values.allowsRegions)
    defer { requests.finish() }
    let goal = values.ahead + pages
    var walked = number
    // The farther half of the requested leaves is probably still on its way.
    while front.leaf - number <= leaves.ahead / 2 {
      guard front.leaf == number || walk.skip(front.leaf - walked, &requests),
        let leaf = front.leaf == number ? current : walk.leaf
      else { return }
      walked = front.leaf
      while front.entry < leaf.count {
        guard values.ahead < goal, rest > 0 else { return }
        if let run = source.run(direction > 0 ? front.entry : leaf.count - 1 - front.entry, of: leaf) {
          requests.add(run.first, count: min(run.pages, source.windowPages))
          values.ahead += min(run.pages, source.windowPages)
        }
        (front.entry, rest) = (front.entry + 1, rest - 1)
      }
      front = (front.leaf + 1, 0)
    }
  }
}
