// Reads one region of a database file into the page cache, as a huge page if those are requested.
//
// It faults the region in through a mapping of its own. `readahead` would create small folios, and with the advice for
// huge pages on the database's mapping, every miss would read 2 MiB.

import CNeedletail
import Glibc
import Synchronization

/// Any number of threads may use it.
struct FileWarmer: ~Copyable {
  private static var regionBytes: Int { WarmingPlan.regionBytes }
  /// MADV_POPULATE_READ, since Linux 5.14. Unlike a load, it fails without a signal if the file has shrunk.
  private static var populate: Int32 { 22 }
  /// MADV_COLLAPSE, which copies small folios into a huge one, even if other processes have mapped them. Few kernels do
  /// that for files.
  private static var collapse: Int32 { 25 }

  let descriptor: Int32
  let hugePages: Bool
  /// To a process that could not write the file, `mincore` reports every page as cached.
  private let mayWriteFile: Bool
  /// Whether a read has created a huge page, so that reading a cached region again is worthwhile.
  private let hasMadeHugePage = Atomic(false)
  /// The kernel's answer to `canMergePieces`: 0 until it is known, then 1 or -1.
  private let collapses = Atomic<Int8>(0)

  init(descriptor: Int32, hugePages: Bool, mayWriteFile: Bool) {
    (self.descriptor, self.hugePages, self.mayWriteFile) = (descriptor, hugePages, mayWriteFile)
  }

  /// Whether `cachedBytes` works on the calling thread.
  var seesCache: Bool { mayWriteFile && nt_may_call(NT_CALL_MINCORE) != 0 }

  /// Whether a region that is read in small pieces ends up as it would have otherwise. Without MADV_COLLAPSE, a huge page
  /// needs a second read, which fails while a busy reader keeps mapping the small pages again.
  var canMergePieces: Bool {
    guard hugePages else { return true }
    if collapses.load(ordering: .relaxed) == 0, let mapping = map(0) {
      // For less than a huge page, the kernel only checks whether it could.
      collapses.store(madvise(mapping.address, 4096, Self.collapse) == 0 ? 1 : -1, ordering: .relaxed)
      mapping.unmap()
    }
    return collapses.load(ordering: .relaxed) == 1
  }

  /// Replaces `cachedBytes`, but starts reading the page if it is missing.
  func probe(_ offset: Int) -> Bool { nt_reads_without_waiting(descriptor, offset) != 0 }

  /// Reads `count` bytes of the step's region. `unmap` removes the region's pages from the process's other mappings.
  func warm(_ step: WarmingPlan.Step, count: Int, unmap: () -> Void) {
    let offset = step.region * Self.regionBytes
    guard count > 0, let mapping = map(offset) else { return }
    defer { mapping.unmap() }
    let (start, isForGood) = (mapping.address, step.kind != .scan)
    if step.kind == .whole, !canMergePieces { awaitReads(start, offset: offset, count: count) }
    // A probe would put a small folio in the way of the huge one.
    let cached = seesCache ? cachedBytes(start, count) : nil
    if cached == count, !(hugePages && isForGood) { return }
    // Without this advice, the kernel would read beyond the region, in ever larger folios.
    madvise(start, Self.regionBytes, MADV_RANDOM)
    // Dropping dirty pages would start their writeback, which checkpoints pace.
    let canBeHuge =
      hugePages && count == Self.regionBytes && (cached == 0 || nt_has_dirty(descriptor, offset, count) != 1)
      && madvise(start, count, MADV_HUGEPAGE) == 0
    let keeps = !canBeHuge || step.kind == .pieces || cached ?? 0 > count / 2
    if keeps, cached != count { requestPages(start, count) }
    // A scan must not drop a region that may be cached in full.
    if !keeps, cached.map({ $0 > 0 }) ?? isForGood { dropSmallFolios(offset, unmap) }
    let isHuge = fill(start, offset: offset, count: count)
    guard canBeHuge else { return }
    if isHuge, !keeps { hasMadeHugePage.store(true, ordering: .relaxed) }
    if !isHuge, isForGood, !collapse(start), hasMadeHugePage.load(ordering: .relaxed) {
      nt_unmap_pages(start, count)
      dropSmallFolios(offset, unmap)
      if !fill(start, offset: offset, count: count) { _ = collapse(start) }
    }
    // A page table that is left from small folios would keep a reader from mapping the huge page as one.
    if cached != 0, isForGood { unmap() }
  }

  /// A page that a reader has requested cannot be dropped until it has arrived, and would spoil the huge page.
  private func awaitReads(_ start: UnsafeRawPointer, offset: Int, count: Int) {
    for _ in 0..<100 where seesCache {
      guard nt_present_pages(descriptor, offset, count) * Int(getpagesize()) > cachedBytes(start, count) else { return }
      usleep(200)
    }
  }

  /// Whether much of the region is known to be missing from the cache.
  func isEvicted(_ region: Int, count: Int) -> Bool {
    let offset = region * Self.regionBytes
    guard count > 0 else { return false }
    guard seesCache else { return !probe(offset + count / 4) && !probe(offset + count / 4 * 3) }
    guard let mapping = map(offset) else { return false }
    defer { mapping.unmap() }
    return cachedBytes(mapping.address, count) < count / 2
  }

  /// Fails with EAGAIN while a reader's system call or page fault holds one of the pages.
  private func collapse(_ start: UnsafeMutableRawPointer) -> Bool {
    for _ in 0..<4 {
      if madvise(start, Self.regionBytes, Self.collapse) == 0 { return true }
      guard errno == EAGAIN else { break }
    }
    // Some kernels merge a file's pages only until a writer opens it.
    _ = collapses.compareExchange(expected: 1, desired: 0, ordering: .relaxed)
    return false
  }

  private func map(_ offset: Int) -> FileMapping? {
    try? FileMapping(descriptor, capacity: UInt64(Self.regionBytes), writable: false, offset: offset)
  }

  /// One small folio keeps its region from becoming a huge page. The kernel drops only folios that are not mapped,
  /// and that lie wholly inside the range. So a call for each half spares a huge page.
  private func dropSmallFolios(_ offset: Int, _ unmap: () -> Void) {
    unmap()
    let half = Self.regionBytes / 2
    for i in 0..<2 { posix_fadvise(descriptor, offset + i * half, half, POSIX_FADV_DONTNEED) }
  }

  /// Returns whether the bytes are one huge page, which takes one fault instead of dozens.
  private func fill(_ start: UnsafeMutableRawPointer, offset: Int, count: Int) -> Bool {
    let before = ThreadReads()
    return awaitPages(start, offset: offset, count: count) && ThreadReads().faults - before.faults <= 2
  }

  /// Waits until the bytes are cached. Returns whether they are also mapped at `start`.
  @discardableResult func awaitPages(_ start: UnsafeMutableRawPointer, offset: Int, count: Int) -> Bool {
    if madvise(start, count, Self.populate) == 0 { return true }
    withUnsafeTemporaryAllocation(byteCount: min(count, requestBytesMax), alignment: 1) { buffer in
      for position in stride(from: offset, to: offset + count, by: buffer.count) {
        // A part that cannot be read stays cold. The read that needs it reports the error.
        _ = pread(descriptor, buffer.baseAddress, buffer.count, position)
      }
    }
    return false
  }
}
