// Prefetches the overflow values that a scan is about to read. Each has its own pages, so a scan would otherwise wait
// for one cache miss or disk read after another. The leaf lists them all, so the waits can overlap.

import CNeedletail

struct ValueAhead {
  /// This window is smaller than the one for leaves, because submitting a disk read takes CPU time, during which a
  /// server's other clients wait.
  private var window = ReadAhead(windowMax: 32)
  /// The overflow value that was read last; nil after a seek.
  private var last: (leaf: UnsafeRawPointer, index: Int)?

  /// Receives what `touch` reads, so that the compiler keeps the loads.
  private var sum: UInt8 = 0

  /// Called before the value of entry `index` is read. Starts its disk read if necessary.
  @inline(__always)
  mutating func willRead(_ index: Int, of leaf: LeafPage, _ source: PageSource) {
    let previous = last
    last = (leaf.page, index)
    // A single value after a seek is not yet a scan.
    guard let previous else {
      if source.isLargerThanMemory { Self.request(index...index, of: leaf, source) }
      return
    }
    let isForward = previous.leaf == leaf.page ? index >= previous.index : 2 * index < leaf.count
    guard let wanted = window.next(at: index, of: leaf.page, last: leaf.count - 1, isForward: isForward) else { return }
    if source.isLargerThanMemory {
      Self.request(wanted, of: leaf, source)
    } else {
      sum &+= Self.touch(wanted, of: leaf, source)
    }
  }

  /// Loads each value's first cache line. It uses real loads, because reads still stalled after prefetch instructions.
  /// All addresses are computed first, so that the loads are close enough for their TLB misses to overlap.
  @inline(never)
  private static func touch(_ entries: ClosedRange<Int>, of leaf: LeafPage, _ source: PageSource) -> UInt8 {
    var pages = InlineArray<32, UnsafeRawPointer>(repeating: leaf.page)
    let count = min(entries.count, pages.count)
    for i in 0..<count {
      guard let run = run(entries.lowerBound &+ i, of: leaf, source), run.first < source.limit else { continue }
      pages[i] = source.address(run.first)
      nt_prefetch(pages[i] + (headerSize &+ Int(UInt32(truncatingIfNeeded: run.length)) &- 1))
    }
    return (0..<count).reduce(0) { $0 &+ pages[$1].load(as: UInt8.self) }
  }

  @inline(never)
  private static func request(_ entries: ClosedRange<Int>, of leaf: LeafPage, _ source: PageSource) {
    for index in entries {
      guard let run = run(index, of: leaf, source), let pages = source.pageCount(of: run) else { continue }
      source.startReading(run.first, count: pages)
    }
  }

  /// The entry's overflow run, or nil. An out-of-bounds record also gives nil, because reading the value reports it.
  @inline(__always)
  private static func run(_ index: Int, of leaf: LeafPage, _ source: PageSource) -> OverflowReference? {
    let record = leaf.recordOffset(index, count: leaf.count)
    return leaf.isRecordInside(record, pageSize: source.pageSize) ? leaf.overflow(at: record) : nil
  }
}

extension PageSource {
  /// Nil if the run does not lie in the file.
  func pageCount(of run: OverflowReference) -> Int? {
    guard run.length <= UInt64(Int32.max) else { return nil }
    let pages = pages(of: run)
    return UInt64(run.first) &+ pages <= UInt64(limit) ? Int(pages) : nil
  }
}
