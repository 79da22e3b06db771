// Starts the disk reads of pages that a cold reader is about to need, so that they overlap.
//
// A request is only advice, and never changes a result. It goes to the mapping of a pinned snapshot or an open batch,
// which stays in place, and pages beyond the file are ignored.

import CNeedletail

/// Merges adjacent pages into one request. `finish` must be called.
struct PageRequests {
  private let source: PageSource
  private let mayReadRegions: Bool
  /// The pages that have been added but not submitted.
  private var run = 0..<0
  /// From the first submission. Nil until then.
  private var before: (reads: ThreadReads, time_ns: Int)?
  private var (runs, calls, lastOffset) = (0, 0, 0)
  /// The bytes that have been submitted.
  private var bytes = 0

  init(_ source: PageSource, mayReadRegions: Bool = true) {
    (self.source, self.mayReadRegions) = (source, mayReadRegions)
  }

  mutating func add(_ first: PageID, count: Int = 1) {
    let pages = Int(first)..<Int(first) + count
    guard pages.upperBound <= source.fileLimit else { return }
    if pages.lowerBound > run.upperBound || pages.upperBound < run.lowerBound { submit() }
    run = run.isEmpty ? pages : min(run.lowerBound, pages.lowerBound)..<max(run.upperBound, pages.upperBound)
  }

  /// Must precede a read of an added page.
  mutating func submit() {
    guard !run.isEmpty else { return }
    let range = run.lowerBound << Int(source.shift)..<run.upperBound << Int(source.shift)
    run = 0..<0
    if before == nil { before = (ThreadReads(), nt_rough_nanoseconds()) }
    if mayReadRegions, source.meter?.readInRegions(range) == true { return }
    calls += requestPages(source.base + range.lowerBound, range.count)
    (runs, bytes, lastOffset) = (runs + 1, bytes + range.count, range.lowerBound)
  }

  /// Tells the meter whether the requests were needed, and returns that. Call it before waiting for the pages, because
  /// warming adds its own requests behind them. More pages may be added afterwards.
  @discardableResult mutating func finish() -> Bool {
    submit()
    guard let before, let meter = source.meter else { return false }
    defer { self = PageRequests(source, mayReadRegions: mayReadRegions) }
    return meter.account(
      since: before.reads, reads: runs, pages: max(runs, bytes / 4096), at: lastOffset,
      took_ns: nt_rough_nanoseconds() &- before.time_ns, calls: calls)
  }
}

extension PageSource {
  /// Whether this reader's recent reads have missed the page cache.
  @inline(__always) var isCold: Bool { _slowPath(meter?.isCold == true) }

  /// For reads of pages that have been requested.
  var unmetered: PageSource {
    var source = self
    source.meter = nil
    return source
  }

  static var windowBytesMax: UInt64 { 4 << 20 }
  static var windowPagesMax: Int { 1024 }

  /// The most pages that a scan or a batch requests ahead. More could be evicted before they are used.
  var windowPages: Int {
    max(8, min(Self.windowPagesMax, Int(min(Self.windowBytesMax, MemoryLimit.bytes / 16) >> shift)))
  }

  /// A scan's first window wastes no more CPU time than one more wait for the disk would take.
  var scanWindows: ClosedRange<Int> { min(8, max(3, (meter?.latency_ns ?? 0) / MissPolicy.page_ns))...windowPages }

  /// The most pages of values that one call requests for its caller.
  var valuePagesMax: Int { max(1, Int((MemoryLimit.bytes / 4) >> shift)) }

  /// Lets the meter sample the read of a page.
  @inline(__always) func observe(_ id: PageID) { if meter?.shouldTime(reads: 1) == true { probe(id) } }

  @inline(__always) @discardableResult func probe(_ id: PageID) -> MissMeter.Outcome {
    guard let meter, id < limit else { return .fast }
    return meter.probe(base, offset: address(id) - base)
  }

  /// Called before a run in the file is read. Without a request, each of its pages would wait for the disk in turn. That would
  /// take so long for a long run that most of those are timed.
  @inline(__always) func willRead(run first: PageID, pages: Int) {
    if meter?.shouldTime(reads: pages < 64 ? 1 : pages) == true { probeOrRequest(run: first, pages: pages) }
  }

  @inline(never) func probeOrRequest(run first: PageID, pages: Int) {
    if pages == 1, isCold, verified?.contains(first) == false { requestEarly(first) }
    if !isCold || pages == 1 { probe(first) }
    // Any part may have been evicted. A few slow pages in a row make the reader cold.
    var page = pages - 1
    while !isCold, page > 0 { page -= probe(first + PageID(page)) == .fast ? max(256, pages / 16) : 1 }
    guard isCold, pages > 1 else { return }
    request(first, count: min(pages, valuePagesMax))
    if pages > valuePagesMax { meter?.cache?.allowReadAhead() }
  }

  /// Returns whether the pages have missed.
  @discardableResult func request(_ first: PageID, count: Int, mayReadRegions: Bool = true) -> Bool {
    var requests = PageRequests(self, mayReadRegions: mayReadRegions)
    requests.add(first, count: count)
    guard requests.finish() else { return false }
    meter?.readAhead(afterMissOf: Int(first) << Int(shift)..<(Int(first) + count) << Int(shift))
    return true
  }

  /// Requests a page before its read if the warming wants that. A scan may have requested it already, and must keep its streak.
  @discardableResult private func requestEarly(_ id: PageID) -> Bool {
    meter?.reportsEarly == true && request(id, count: 1, mayReadRegions: false)
  }

  /// Waits for a page at a cold reader's first use, and counts that use for the warming. Returns whether it has missed.
  @inline(never) func awaitFirstUse(of id: PageID, isBranch: Bool) -> Bool {
    let isRequested = requestEarly(id)
    let outcome = probe(id)
    if isBranch, !isRequested, outcome == .fast { meter?.noteCachedBranch() } else { noteFirstUse(pages: 1) }
    return isRequested || outcome == .missed
  }

  func noteFirstUse(pages: Int) { meter?.noteFirstUse(pages: max(1, pages << Int(shift) / 4096)) }

  /// Child `i` is a branch that has missed. Branches are few, but cause half of the early misses, so its siblings follow.
  func requestSiblings(of i: Int, in parent: BranchPage) {
    guard let meter, case let count = meter.branches, count > 0 else { return }
    let first = i / count * count
    for sibling in first..<min(first + count, parent.count + 1) where sibling != i && parent.child(sibling) < limit {
      if verified?.contains(parent.child(sibling)) == false { requestPages(address(parent.child(sibling)), pageSize) }
    }
    meter.disregardReads()
  }

  /// Runs reads that wait for requested pages, and that nothing else times.
  @inline(__always) func waiting<R, E>(_ read: () throws(E) -> R) throws(E) -> R {
    let start = isCold ? nt_rough_nanoseconds() : nil
    defer { if let start { meter?.noteWait(nt_rough_nanoseconds() &- start) } }
    return try read()
  }

  /// For a walk of a subtree, before it enters the first of `children`. `requested`: where the walk's requests in this
  /// branch have ended.
  @inline(__always) func willWalk(_ children: Range<Int>, of branch: BranchPage, requested: inout Int) {
    guard isCold, children.lowerBound >= requested else { return observe(branch.child(children.lowerBound)) }
    requested = min(children.upperBound, children.lowerBound + windowPages)
    var requests = PageRequests(self)
    for i in children.lowerBound..<requested { requests.add(branch.child(i)) }
    requests.finish()
  }

  /// The pages of an entry's overflow run, if it has one in the file. Reading the value reports corruption.
  @inline(__always) func run(_ index: Int, of leaf: LeafPage) -> (first: PageID, pages: Int, length: Int)? {
    let record = leaf.recordOffset(index, count: leaf.count)
    guard leaf.isRecordInside(record, pageSize: pageSize), let run = leaf.overflow(at: record),
      let pages = try? run.checkedPages(shift: shift, limit: limit)
    else { return nil }
    return (run.first, pages, run.length)
  }
}
