// Lets a thread read without ever waiting for the disk. Instead, a read fails at the first page that is not in memory.
//
// Every read already tests a page's bit in `VerifiedPages` before it touches the page. A guarded view has its own bits,
// for the pages that were recently found in memory. So other readers pay nothing, and a hot page needs no system call.

import CNeedletail

/// Adjacent pages of the file.
package struct PageSpan: Sendable {
  let first: PageID
  package let count: Int
}

/// One thread uses it.
package final class ResidencyGuard {
  private let cache: PageCache
  private let verified: VerifiedPages
  private let resident: VerifiedPages
  /// One page of each word of `resident` that has a bit set.
  private var words: [PageID] = []
  /// Never cold, so that the reader requests nothing. Even a request can wait for a busy disk.
  private let meter: MissMeter
  /// The last pages that the latest view has lacked.
  package private(set) var missing: PageSpan?
  /// Saves the check of a page that has just been loaded, or that a read's fast path has just found missing.
  private var known: (page: PageID, isResident: Bool)?
  /// How many more pages the latest view marks as used.
  private var marks = 0
  private var isMostlyCached = false
  /// Whether a page has been missing since `forget`, and `PageCache.drops` at that time.
  private var (hasMissed, drops) = (false, 0)
  /// The pages that were found in memory so far.
  package private(set) var checks = 0
  /// Set for `withoutEvicting`, whose view reads missing pages after all. These are the ones that it has not dropped yet.
  fileprivate var borrowed: [Range<Int>]?

  /// Nil if the database is not on a disk, or does not verify its reads.
  package init?(_ view: SnapshotView) {
    guard let cache = view.meter.cache, let verified = view.verified,
      let resident = try? VerifiedPages(pages: 0, of: verified.capacity, newest: 0)
    else { return nil }
    (self.cache, self.verified, self.resident, meter) = (cache, verified, resident, MissMeter(nil))
    meter.attach(self)
  }

  deinit {
    resident.free()
    meter.free()
  }

  /// The same snapshot, whose reads throw `notInMemory`.
  package func guarded(_ view: SnapshotView) -> SnapshotView {
    if cache.drops != drops { forget() }
    (missing, marks, isMostlyCached) = (nil, 4, !cache.expectsMisses && !cache.checksByReading)
    return SnapshotView(
      snapshot: view.snapshot, base: view.base, shift: view.shift, pageSize: view.pageSize, verified: resident,
      meter: meter, fingers: nil)
  }

  /// Call it before a read that has failed is repeated.
  package func noteLoad(of pages: PageSpan?) { known = pages.map { ($0.first, true) } }

  /// Has all pages checked again. Until then, a read waits for a page that was evicted after its check.
  package func forget() {
    (known, hasMissed, drops) = (nil, false, cache.drops)
    for id in words { resident.clearWord(of: id) }
    words.removeAll(keepingCapacity: true)
  }

  /// Runs `read`, which verifies the pages, on an unguarded source if they are in memory.
  func admit(_ run: PageSpan, of source: PageSource, _ read: (PageSource) throws(DatabaseError) -> Void)
    throws(DatabaseError)
  {
    let (offset, bytes) = (source.address(run.first) - source.base, run.count << Int(source.shift))
    let isKnown = known?.page == run.first
    if !isKnown, admitRegion(of: run.first, source) { return try read(unguarded(source)) }
    let isResident = isKnown ? known?.isResident == true : cache.holds(source.base, offset: offset, count: bytes)
    if !isResident {
      guard borrowed != nil else {
        (missing, known, hasMissed) = (run, (run.first, false), true)
        throw .notInMemory
      }
      borrow(offset..<offset + bytes, of: source)
    }
    if !verified.contains(run.first) { cache.noteGuardedUse(pages: max(1, bytes / 4096)) }
    try read(unguarded(source))
    if !isKnown, verified.contains(run.first) { remember(run.first, of: source) }
  }

  private func unguarded(_ source: PageSource) -> PageSource {
    PageSource(
      base: source.base, shift: source.shift, pageSize: source.pageSize, limit: source.limit, verified: verified,
      scratch: nil)
  }

  /// If nearly all of the file is cached, one system call admits the verified pages of 2 MiB. Returns whether this page is
  /// among them.
  private func admitRegion(of id: PageID, _ source: PageSource) -> Bool {
    guard isMostlyCached, verified.contains(id), resident.isWordClear(of: id),
      (try? resident.cover(pages: UInt64(source.limit))) != nil
    else { return false }
    let (shift, count) = (Int(source.shift), WarmingPlan.regionBytes >> Int(source.shift))
    let pages = Int(id) / count * count..<min(Int(id) / count * count + count, Int(source.limit))
    // It takes as long as several checks of one page.
    checks += 8
    withCachedPages(source.address(PageID(pages.lowerBound)), pages.count << shift) { cached in
      // A large value has a bit only for its first page, so a missing page excludes the last verified one before it. The
      // pages beyond the region count as missing.
      var followsGap = true
      for first in stride(from: pages.lowerBound, to: pages.upperBound, by: 32).reversed() {
        let all = verified.pages(inWordOf: PageID(first))
        var missing = cached.missing(min(32, pages.upperBound - first), from: first - pages.lowerBound, shift: shift)
        if exchange(&followsGap, with: false) { missing |= 1 << 31 }
        var bits = all
        while missing != 0 {
          let before = all & (missing ^ (missing - 1))
          if before == 0 { followsGap = true } else { bits &= ~(1 << (31 - before.leadingZeroBitCount)) }
          missing &= missing - 1
        }
        guard bits != 0 else { continue }
        if resident.isWordClear(of: PageID(first)) { words.append(PageID(first)) }
        resident.insert(bits, inWordOf: PageID(first))
      }
    }
    return resident.contains(id)
  }

  private func borrow(_ bytes: Range<Int>, of source: PageSource) {
    // A cursor may still be at the latest pages.
    if borrowed?.count ?? 0 >= 128 { dropBorrowed(keeping: 8) }
    for offset in stride(from: bytes.lowerBound, to: bytes.upperBound, by: source.pageSize)
    where bytes.count == source.pageSize || !cache.holds(source.base, offset: offset, count: source.pageSize) {
      borrowed?.append(offset..<offset + source.pageSize)
    }
    cache.request(bytes)
  }

  fileprivate func dropBorrowed(keeping count: Int) {
    borrowed?.dropLast(count).forEach(cache.drop)
    borrowed = borrowed?.suffix(count)
  }

  /// Marking keeps branches and hot keys cached: see `MissMeter.noteUse`. While reads miss, other pages may soon be evicted.
  private func remember(_ id: PageID, of source: PageSource) {
    (checks, marks) = (checks + 1, isMostlyCached ? -1 : marks - 1)
    if marks >= 0 { cache.markAsUsed(source.address(id) - source.base) }
    guard marks >= 0 || !hasMissed || isMostlyCached, (try? resident.cover(pages: UInt64(source.limit))) != nil else {
      return
    }
    if resident.isWordClear(of: id) { words.append(id) }
    resident.insert(id)
  }
}

extension PageSource {
  var residency: ResidencyGuard? { meter?.residency?.takeUnretainedValue() }

  /// Whether a scan may touch pages before it needs them.
  @inline(__always) var touchesAhead: Bool { !isCold && _fastPath(meter?.residency == nil) }
}

extension SnapshotView {
  /// Whether the reader's recent reads have missed the page cache.
  package var isCold: Bool { @inline(__always) get { meter.isCold } }

  /// For background work that reads the whole database. If the file does not fit in memory, `read` gets one missing
  /// page at a time, which leaves the disk to other readers. Each is soon dropped again, so that theirs stay cached.
  package func withoutEvicting<Found, Failure>(_ read: (SnapshotView) throws(Failure) -> Found) throws(Failure) -> Found
  {
    guard meter.cache?.fits == false, let residency = ResidencyGuard(self) else { return try read(self) }
    residency.borrowed = []
    defer { residency.dropBorrowed(keeping: 0) }
    return try read(residency.guarded(self))
  }

  /// Makes the reader cold, for a read that is known to need the disk.
  package func expectMisses() { if meter.cache != nil { meter.expectMisses() } }

  /// Reads pages that a guarded view has lacked. They may have been freed since, and the file may have shrunk.
  package func load(_ spans: [PageSpan]) {
    var requests = PageRequests(source, mayReadRegions: false)
    let spans = spans.filter { Int($0.first) + $0.count <= source.limit }
    for span in spans { requests.add(span.first, count: span.count) }
    if !requests.finish(), meter.cache?.checksByReading == true, let last = spans.last {
      meter.report(pages: spans.reduce(0) { $0 + $1.count }, requests: spans.count, at: Int(last.first) << Int(shift))
    }
    let start = nt_rough_nanoseconds()
    for span in spans {
      meter.cache?.awaitPages(base, offset: Int(span.first) << Int(shift), count: span.count << Int(shift))
    }
    let took_ns = nt_rough_nanoseconds() &- start
    meter.noteWait(took_ns)
    if spans.count == 1 { meter.noteLatency(took_ns) }
  }
}
