// Brings the leaf that a scan reads next into the CPU cache. Leaves follow each other in key order and not in memory, so
// the hardware cannot predict them, and each begins with a TLB miss.
//
// Each step in the current leaf requests its share of the next one: all at once would fill the CPU's miss buffers and
// stall.
import CNeedletail

@usableFromInline struct LeafAhead {
  /// The most that a step requests. Many callers read little of a larger record, and the hardware follows the others.
  @inlinable static var shareMax: Int { 512 }

  /// The first byte that has not been requested.
  @usableFromInline var next: UnsafeRawPointer
  /// The bytes that a step requests.
  @usableFromInline var share = 0
  /// A leaf with larger records is requested by its slots, whose offsets are not trusted.
  @usableFromInline var large: (page: UnsafeRawPointer, slots: UnsafePointer<UInt16>, last: Int)?

  /// Requests nothing new.
  init(_ anywhere: UnsafeRawPointer) { next = anywhere }

  /// Spreads the leaf over that many steps. `mayRead`: reading its header will not wait for the disk.
  @inline(__always) init(_ leaf: LeafPage, pageSize: Int, steps: Int, mayRead: () -> Bool) {
    next = leaf.page
    share = Int(UInt32(truncatingIfNeeded: pageSize) / UInt32(truncatingIfNeeded: max(1, steps)))
    guard share > Self.shareMax else { return }
    share = Self.shareMax
    guard mayRead(), leaf.count > 0, leaf.isWellFormed(pageSize: pageSize) else { return }
    let slots = leaf.page + LeafPage.slotOffset(0, count: leaf.count)
    large = (leaf.page, slots.assumingMemoryBound(to: UInt16.self), leaf.count &- 1)
  }

  /// The scan has reached that index of the current leaf.
  @inlinable @inline(__always) mutating func step(_ index: Int) {
    if _slowPath(share > 128) {
      if let large { next = large.page + Int(large.slots[min(index, large.last)]) }
      var line = next
      next += share
      repeat {
        nt_prefetch(line)
        line += 64
      } while line <= next
    } else {
      nt_prefetch_far(next)
      nt_prefetch_far(next + 64)
      next += share
    }
  }

  /// `step` for a reader that may take the entries of the current leaf in any order.
  @inline(__always) func request(shareOf index: Int) {
    var one = self
    one.next += index &* share
    one.step(index)
  }

  /// The scan has passed that many entries without a step. One that passes many reads little of the next leaf, except
  /// for the arrays at its start.
  @inline(__always) mutating func skip(_ entries: Int) {
    var line = next
    next += min(entries &* share, 2 &* Self.shareMax)
    while line < next {
      nt_prefetch(line)
      line += 64
    }
  }
}

extension LeafPage {
  /// Prefetches where the next 12 records from `index` on begin and end. Their offsets are not trusted. Near the leaf's
  /// end it takes earlier ones too, because a loop of varying length costs more.
  @inline(__always) func prefetchRecords(from index: Int, _ direction: Int, pageSize: Int) {
    let (count, some) = (count, min(count, 12))
    let first = direction > 0 ? min(index, count &- some) : max(index, some &- 1)
    func record(_ step: Int) -> UnsafeRawPointer { page + recordOffset(first &+ direction &* step, count: count) }
    guard count &* 128 < pageSize || count < 12 else {
      // The hardware fetches the line beside each, which mostly covers a small record.
      for step in 0..<12 { nt_prefetch(record(step)) }
      return
    }
    let length = Int(UInt32(truncatingIfNeeded: pageSize &- header.upper) / UInt32(truncatingIfNeeded: max(1, count)))
    for step in 0..<some {
      nt_prefetch(record(step))
      nt_prefetch(record(step) + (length &- 1))
    }
  }
}

extension PageSource {
  /// The lines of a page that a search reads first.
  @inline(__always) func prefetchHeader(_ id: PageID) {
    guard id < limit else { return }
    for line in 0..<4 { nt_prefetch(address(id) + line &* 64) }
  }
}
