// Private memory for the pages of a batch until they are published. A page gets its number only at publication, so that
// pages which come and go inside a batch cost nothing and the numbers of the rest can be contiguous. A batch that grows large
// goes to the file in parts, to which nothing refers before it is published (`Database.spill`): so its memory has a bound.

import Glibc

/// Used by the writer only. A reference is the page's index here with `dirtyBit` set.
final class ScratchPages {
  struct OverflowRun {
    var memory: UnsafeMutableRawPointer
    var pages: Int
    var valueLength: Int
  }

  private let pageSize: Int
  @exclusivity(unchecked) private var table: UnsafeMutablePointer<UnsafeMutableRawPointer>
  @exclusivity(unchecked) private var capacity = 0
  @exclusivity(unchecked) private var slabs: [UnsafeMutableRawPointer] = []
  /// Pages that are being written, or were last, and the memory that they are in. Others get it when the next ones go.
  @exclusivity(unchecked) private(set) var flight: PageFlight?
  @exclusivity(unchecked) private var away: [UnsafeMutableRawPointer] = []
  @exclusivity(unchecked) private var overflowsAway: [PageID: OverflowRun] = [:]
  /// Pages that the file has.
  @exclusivity(unchecked) var fileLimit: PageID = 0
  @exclusivity(unchecked) private var inUse: [Bool] = []
  @exclusivity(unchecked) private var unused: [Int] = []
  @exclusivity(unchecked) private var used = 0
  /// The first pages hold what the latest published batch wrote, as far as `used` has not reached them. See `number`.
  @exclusivity(unchecked) private var publishedCount = 0
  /// Values in runs of pages, which do have their numbers already: a leaf refers to them by number.
  @exclusivity(unchecked) private(set) var overflows: [PageID: OverflowRun] = [:]
  @exclusivity(unchecked) private var overflowPages = 0

  private static let slabPages = 64
  /// Every batch uses the first pages, so they need no prefetch.
  private static let cachedPages = 8
  /// Memory kept between batches.
  private static let keptBytes = 64 << 20

  init(pageSize: Int) {
    self.pageSize = pageSize
    table = .allocate(capacity: 1)
  }

  deinit {
    for run in overflows.values { run.memory.deallocate() }
    for run in overflowsAway.values { run.memory.deallocate() }
    for slab in slabs + away { slab.deallocate() }
    table.deallocate()
  }

  /// A page of undefined contents.
  func allocate() -> PageID {
    if let index = unused.popLast() {
      inUse[index] = true
      return PageID(index) | dirtyBit
    }
    if used == capacity { addSlab() }
    if used < inUse.count { inUse[used] = true } else { inUse.append(true) }
    used += 1
    return PageID(used - 1) | dirtyBit
  }

  /// The next page, if its memory still holds the published page `id` from the previous batch. Small batches mostly edit the
  /// same pages in the same order, and such a page needs no copy and no checksum.
  @inline(__always) func upcomingCopy(of id: PageID) -> UnsafeRawPointer? {
    used < publishedCount && number[used] == id && unused.isEmpty ? UnsafeRawPointer(table[used]) : nil
  }

  /// Where the page after the next one is likely to be.
  var upcoming: UnsafeRawPointer? {
    used > Self.cachedPages && used + 1 < capacity ? UnsafeRawPointer(table[used + 1]) : nil
  }

  private func addSlab() {
    add(slab: .allocate(byteCount: pageSize * Self.slabPages, alignment: 4096))
  }

  private func add(slab: UnsafeMutableRawPointer) {
    slabs.append(slab)
    let grown = UnsafeMutablePointer<UnsafeMutableRawPointer>.allocate(capacity: capacity + Self.slabPages)
    grown.update(from: table, count: capacity)
    table.deallocate()
    table = grown
    for i in 0..<Self.slabPages { (table + capacity + i).initialize(to: slab + i * pageSize) }
    capacity += Self.slabPages
  }

  /// The page is no longer part of the batch.
  func release(_ id: PageID) {
    let index = Int(id & ~dirtyBit)
    assert(inUse[index])
    inUse[index] = false
    unused.append(index)
  }

  @inline(__always) subscript(_ id: PageID) -> UnsafeMutableRawPointer { table[Int(id & ~dirtyBit)] }

  /// The page behind a reference, or nil for one this batch never gave out.
  func page(_ id: PageID) -> UnsafeRawPointer? {
    let index = Int(id & ~dirtyBit)
    return index < used && inUse[index] ? UnsafeRawPointer(table[index]) : nil
  }

  // MARK: Overflow runs

  func addOverflow(_ first: PageID, _ run: OverflowRun) {
    overflows[first] = run
    overflowPages += run.pages
  }

  func overflowValue(_ first: PageID) -> UnsafeRawBufferPointer? {
    (overflows[first] ?? overflowsAway[first]).map {
      UnsafeRawBufferPointer(start: $0.memory + headerSize, count: $0.valueLength)
    }
  }

  func removeOverflow(_ first: PageID) -> OverflowRun? {
    guard let run = overflows.removeValue(forKey: first) else { return nil }
    run.memory.deallocate()
    overflowPages -= run.pages
    return run
  }

  // MARK: Publication

  var liveCount: Int { used - unused.count }
  /// Pages in memory, those of values among them.
  var pages: Int { liveCount + overflowPages }

  /// Gives each page its number, in the order of first use, and mends the references between them.
  /// `body` is called with each page in ascending order of number.
  func seal(numbers: [PageID], body: (PageID, UnsafeMutableRawPointer) -> Void) {
    assert(numbers.count == liveCount)
    publishedCount = 0
    if number.count < used { number += repeatElement(0, count: used - number.count) }
    number.withUnsafeMutableBufferPointer { [used, table, pageSize] number in
      var next = 0
      for index in 0..<used {
        number[index] = inUse[index] ? numbers[next] : 0
        if number[index] != 0 { next += 1 }
      }
      for index in 0..<used where number[index] != 0 {
        let page = table[index]
        MutablePageHeader(page).setID(number[index])
        if PageHeader(page).level > 0 {
          BranchEditor(page, pageSize: pageSize).renumberScratchChildren { number[Int($0 & ~dirtyBit)] }
        }
        let next = used > Self.cachedPages && index + 1 < used ? table[index + 1] : nil
        MutablePageHeader(page).seal(pageSize: pageSize, fetching: next)
        body(number[index], page)
      }
    }
  }
  /// Numbers given by the last `seal`, by index.
  @exclusivity(unchecked) private var number: [PageID] = []
  func numberAfterSeal(_ id: PageID) -> PageID { id & dirtyBit != 0 ? number[Int(id & ~dirtyBit)] : id }

  /// All pages are on their way to the file, after those before have landed.
  func depart(_ flight: PageFlight) {
    for run in overflowsAway.values { run.memory.deallocate() }
    overflowsAway = overflows
    overflows = [:]
    let free = away
    away = slabs
    slabs = []
    capacity = 0
    for slab in free { add(slab: slab) }
    self.flight = flight
    forgetPages()
  }

  /// Waits until the departed pages are in the file, and frees their memory.
  func awaitFlight() throws(DatabaseError) {
    try flight?.land()
    forgetFlight()
  }

  private func forgetFlight() {
    for run in overflowsAway.values { run.memory.deallocate() }
    overflowsAway = [:]
    for slab in away { slab.deallocate() }
    away = []
    flight = nil
  }

  /// Forgets all pages; keeps some of the memory for the next batch. `isPublished`: they are in the published snapshot.
  func reset(isPublished: Bool) {
    if used > 0 {
      publishedCount = isPublished || mutant(.abandonedPagesReused) ? min(used, number.count, Self.slabPages) : 0
    }
    if !overflows.isEmpty {
      for run in overflows.values { run.memory.deallocate() }
      overflows.removeAll(keepingCapacity: true)
    }
    if flight != nil { forgetFlight() }
    forgetPages()
    let kept = max(1, Self.keptBytes / (pageSize * Self.slabPages))
    while slabs.count > kept {
      slabs.removeLast().deallocate()
      capacity -= Self.slabPages
    }
  }

  private func forgetPages() {
    overflowPages = 0
    if !unused.isEmpty { unused.removeAll(keepingCapacity: true) }
    used = 0
  }
}
