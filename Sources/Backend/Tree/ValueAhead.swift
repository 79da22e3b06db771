// Fetches the overflow values that a scan is about to read. Each lies in pages of its own, so without this a scan waits for one cache
// miss or one disk read after the other. The leaf names them all, so they can be waited for together.

struct ValueAhead {
  /// Smaller than the window of leaves: submitting a disk read takes CPU time, during which a server's other clients wait.
  private var window = ReadAhead(windowMax: 32)
  /// The overflow value that was read last; nil after a seek.
  private var last: (leaf: UnsafeRawPointer, index: Int)?

  /// Receives what `touch` reads, so that the compiler keeps the loads.
  private var sum: UInt8 = 0

  /// The value of entry `index` is read next. Afterwards the disk has been asked for it, if that is necessary.
  @inline(__always)
  mutating func willRead(_ index: Int, of leaf: LeafPage, _ source: PageSource) {
    let previous = last
    last = (leaf.page, index)
    // One value after a seek is no scan yet.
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

  /// Loads the values' first cache lines; after prefetches, reading them still stalled. All addresses are computed first, so that the
  /// loads are close enough to each other for their TLB misses to overlap.
  @inline(never)
  private static func touch(_ entries: ClosedRange<Int>, of leaf: LeafPage, _ source: PageSource) -> UInt8 {
    var pages = InlineArray<32, UnsafeRawPointer>(repeating: leaf.page)
    let count = min(entries.count, pages.count)
    for i in 0..<count {
      guard let run = run(entries.lowerBound &+ i, of: leaf, source), run.first < source.limit else { continue }
      pages[i] = source.address(run.first)
    }
    return (0..<count).reduce(0) { $0 &+ pages[$1].load(as: UInt8.self) }
  }

  @inline(never)
  private static func request(_ entries: ClosedRange<Int>, of leaf: LeafPage, _ source: PageSource) {
    for index in entries {
      guard let run = run(index, of: leaf, source), let pages = source.pageCount(of: run) else { continue }
      source.readSoon(run.first, count: pages)
    }
  }

  /// Nil also for what is out of bounds: reading the value reports the corruption.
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
