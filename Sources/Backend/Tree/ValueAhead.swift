// Fetches the overflow values that a scan is about to read. Each lies in pages of its own, so without this a scan waits for one cache
// miss or one disk read after the other. The leaf names them all, so they can be waited for together.
import CNeedletail

struct ValueAhead {
  /// Smaller than the window of leaves: submitting a disk read takes CPU time, during which a server's other clients wait.
  private var window = ReadAhead(windowMax: 32)
  /// The overflow value that was read last; nil after a seek.
  private var last: (leaf: UnsafeRawPointer, index: Int)?

  /// The value of entry `index` is read next. Afterwards the disk has been asked for it, if that is necessary.
  mutating func willRead(_ index: Int, of leaf: LeafPage, _ source: PageSource) {
    defer { last = (leaf.page, index) }
    // One value after a seek is no scan yet.
    guard let last else { return Self.fetch(index...index, of: leaf, source) }
    let isForward = last.leaf == leaf.page ? index >= last.index : 2 * index < leaf.count
    guard let wanted = window.next(at: index, of: leaf.page, last: leaf.count - 1, isForward: isForward) else { return }
    Self.fetch(wanted, of: leaf, source)
  }

  /// Skips what is out of bounds: reading the value reports the corruption.
  private static func fetch(_ entries: ClosedRange<Int>, of leaf: LeafPage, _ source: PageSource) {
    let readsDisk = source.isLargerThanMemory
    for index in entries {
      let record = leaf.recordOffset(index, count: leaf.count)
      guard leaf.isRecordInside(record, pageSize: source.pageSize), leaf.isOverflow(record) else { continue }
      let run = OverflowReference(leaf.page + record + 4 + leaf.tailLength(record))
      guard let pages = source.pageCount(of: run) else { continue }
      if readsDisk { source.readSoon(run.first, count: pages) }
      // Both ends: a reader that skips the bulk of the value still reads what a record keeps before and after it.
      let start = source.address(run.first)
      nt_prefetch(start)
      nt_prefetch(start + headerSize + Int(run.length) - 1)
    }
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
