// Brings the overflow values that a warm scan is about to read into the CPU cache. Each has its own pages, so a scan
// would otherwise wait for one cache miss after another. The leaf lists them all, so the waits can overlap.

import CNeedletail

struct ValueAhead {
  /// The leaf whose values have been loaded, and the first entry that has not, counted in the scan's direction.
  private var page: UnsafeRawPointer?
  private var end = 0
  /// The size of the last group. It doubles up to 32, and the next group is due when a quarter remains.
  private var window = 2

  /// Called before the value of entry `index` is read. `direction` is 1 or -1.
  @inline(__always)
  mutating func willRead(_ index: Int, of leaf: LeafPage, direction: Int, withEnds: Bool, _ source: PageSource) {
    let count = leaf.count
    let position = direction > 0 ? index : count &- 1 &- index
    if leaf.page != page || end < position { (page, end) = (leaf.page, position) }
    guard end < count, 4 &* (end &- position) <= window else { return }
    window = min(2 &* window, 32)
    let first = exchange(&end, with: min(end &+ window, count))
    Self.touch(direction > 0 ? first..<end : count &- end..<count &- first, of: leaf, withEnds: withEnds, source)
  }

  /// Loads each value's first cache line. It uses real loads, because reads still stalled after prefetch instructions.
  /// All addresses are computed first, so that the loads are close enough for their TLB misses to overlap.
  @inline(never) private static func touch(
    _ entries: Range<Int>, of leaf: LeafPage, withEnds: Bool, _ source: PageSource
  ) {
    var pages = InlineArray<32, UnsafeRawPointer>(repeating: leaf.page)
    let count = min(entries.count, pages.count)
    for i in 0..<count {
      guard let run = source.run(entries.lowerBound &+ i, of: leaf) else { continue }
      pages[i] = source.address(run.first)
      nt_prefetch(pages[i] + (withEnds ? run.length &- 1 : 0))
    }
    let start = source.meter?.shouldTime(reads: count) == true ? nt_rough_nanoseconds() : nil
    for i in 0..<count { nt_touch(pages[i]) }
    if let start { source.meter?.endTiming(start, reads: count, at: nil) }
  }
}
