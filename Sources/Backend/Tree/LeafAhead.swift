// Brings the leaves that a scan is about to read into the CPU cache. They follow each other in key order and not in memory, so the
// hardware cannot predict them, and each begins with a TLB miss.
//
// The header of a leaf is requested three leaves early. While the scan is in the leaf before it, its records are requested in key order,
// about one at each step: all at once would fill the CPU's miss buffers and stall. A record's offset is not trusted, only prefetched.
import CNeedletail

struct LeafAhead {
  private static var distance: Int { 3 }
  /// The most cache lines that are prefetched for one record. The hardware prefetcher handles the rest of a longer one.
  private static var linesMax: Int { 8 }

  /// True from a seek until the first step. Prefetching waits for that step, because many seeks are followed by none.
  var isAfterSeek = false
  /// The next leaf, the slot of its next record to request, and how many remain.
  private var page: UnsafeRawPointer
  private var slot: UnsafeRawPointer
  private var remaining = 0
  private var slotStride = 2
  private var recordsPerStep = 1
  /// The average distance from a record's first byte to its last, capped at `linesMax` cache lines.
  private var recordSpan = 0

  init(_ anywhere: UnsafeRawPointer) { (page, slot) = (anywhere, anywhere) }

  @inline(__always) mutating func step() {
    var count = min(remaining, recordsPerStep)
    remaining &-= count
    while count > 0 {
      let record = page + slot.u16(0)
      var offset = 0
      repeat {
        nt_prefetch(record + offset)
        offset &+= 64
      } while offset < recordSpan
      nt_prefetch(record + recordSpan)
      slot += slotStride
      count &-= 1
    }
  }

  /// Called at the first step after a seek. Prefetches the next records of the current leaf, which the seek has not
  /// requested. Returns the number of steps until the scan leaves this leaf.
  mutating func begin(in leaf: LeafPage, at index: Int, _ direction: Int) -> Int {
    (isAfterSeek, remaining) = (false, 0)
    let count = leaf.count
    let steps = direction > 0 ? count &- 1 &- index : index
    for step in 0..<min(16, max(0, steps)) {
      nt_prefetch(leaf.page + leaf.recordOffset(index &+ direction &* (step &+ 1), count: count))
    }
    return steps &+ 1
  }

  /// Prepares the prefetching of the leaves after `child`, in which the scan will take `steps` steps. `isFirst`: no
  /// header of the branch's further children has been requested yet.
  mutating func enter(
    child: Int, of branch: BranchPage, _ direction: Int, steps: Int, isFirst: Bool, _ source: PageSource
  ) {
    func id(_ leaves: Int) -> PageID {
      let index = child &+ direction &* leaves
      return index >= 0 && index <= branch.count ? branch.child(index) : .max
    }
    remaining = 0
    if isFirst { source.prefetchHeader(id(2)) }
    source.prefetchHeader(id(Self.distance))
    guard id(1) < source.limit else { return }
    let leaf = LeafPage(source.address(id(1)))
    let count = leaf.count
    guard count > 0, steps > 0, leaf.isWellFormed(pageSize: source.pageSize) else { return }
    for offset in stride(from: 192, to: min(leaf.lower, 2 << 10), by: 64) { nt_prefetch(leaf.page + offset) }
    (page, remaining, slotStride) = (leaf.page, count, 2 &* direction)
    slot = page + LeafPage.slotOffset(direction > 0 ? 0 : count &- 1, count: count)
    recordsPerStep = min((count &+ steps &- 1) / steps, 8)
    recordSpan = min(max(0, source.pageSize &- leaf.header.upper) / count, 64 &* Self.linesMax) &- 1
  }
}

extension PageSource {
  /// The lines of a page that a search reads first.
  @inline(__always) func prefetchHeader(_ id: PageID) {
    guard id < limit else { return }
    for line in 0..<3 { nt_prefetch(address(id) + line &* 64) }
  }
}
