// Private memory for the dirty pages of a batch. A page gets its number only at publication, so pages that are freed
// within the batch cost nothing, and the others can be contiguous. A large batch bounds this memory by spilling
// (`Database.spill`).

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
  /// The latest spill, and the memory of its pages. That memory is reused after the next spill.
  @exclusivity(unchecked) private(set) var spillWrite: SpillWrite?
  @exclusivity(unchecked) private var spilledSlabs: [UnsafeMutableRawPointer] = []
  @exclusivity(unchecked) private var spilledOverflows: [PageID: OverflowRun] = [:]
  /// The number of pages in the file.
  @exclusivity(unchecked) var fileLimit: PageID = 0
  @exclusivity(unchecked) private var inUse: [Bool] = []
  @exclusivity(unchecked) private var unused: [Int] = []
  @exclusivity(unchecked) private var used = 0
  /// The pages at indexes from `used` to below this count still hold what the last published batch wrote. `number` has
  /// their page numbers.
  @exclusivity(unchecked) private var publishedCount = 0
  /// Overflow runs. They are numbered at once, because leaves refer to them by number.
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
    for run in spilledOverflows.values { run.memory.deallocate() }
    for slab in slabs + spilledSlabs { slab.deallocate() }
    table.deallocate()
  }

  /// Returns a page with undefined contents.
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

  /// The page that `allocate` returns next, if its memory still holds the published page `id` from the previous batch.
  /// That page then needs no copy and no checksum. This is common, because small batches mostly edit the same pages in
  /// the same order.
  @inline(__always) func upcomingCopy(of id: PageID) -> UnsafeRawPointer? {
    used < publishedCount && number[used] == id && unused.isEmpty ? UnsafeRawPointer(table[used]) : nil
  }

  /// Called when another writer may have reused the page numbers of the last batch.
  func forgetPublished() { publishedCount = 0 }

  /// The likely address of the second page to be allocated from now, for a prefetch.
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

  /// Removes the page from the batch.
  func release(_ id: PageID) {
    let index = Int(id & ~dirtyBit)
    assert(inUse[index])
    inUse[index] = false
    unused.append(index)
  }

  @inline(__always) subscript(_ id: PageID) -> UnsafeMutableRawPointer { table[Int(id & ~dirtyBit)] }

  /// Returns nil if this batch has no such page.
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
    (overflows[first] ?? spilledOverflows[first]).map {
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
  /// The number of pages in memory, including overflow pages.
  var pages: Int { liveCount + overflowPages }

  /// Numbers the pages in order of first use, updates the references between them and sets their checksums. Calls
  /// `body` with each page in that order.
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

  /// Hands all pages over to a spill. The previous spill must have completed.
  func beginSpill(_ spillWrite: SpillWrite) {
    for run in spilledOverflows.values { run.memory.deallocate() }
    spilledOverflows = overflows
    overflows = [:]
    let free = spilledSlabs
    spilledSlabs = slabs
    slabs = []
    capacity = 0
    for slab in free { add(slab: slab) }
    self.spillWrite = spillWrite
    forgetPages()
  }

  /// Waits until the spilled pages are in the file, and frees their memory.
  func awaitSpill() throws(DatabaseError) {
    try spillWrite?.awaitWrite()
    forgetSpill()
  }

  private func forgetSpill() {
    for run in spilledOverflows.values { run.memory.deallocate() }
    spilledOverflows = [:]
    for slab in spilledSlabs { slab.deallocate() }
    spilledSlabs = []
    spillWrite = nil
  }

  /// Discards all pages, and keeps some memory for the next batch. `isPublished`: the pages are in the published
  /// snapshot.
  func reset(isPublished: Bool) {
    if used > 0 {
      publishedCount = isPublished || mutant(.abandonedPagesReused) ? min(used, number.count, Self.slabPages) : 0
    }
    if !overflows.isEmpty {
      for run in overflows.values { run.memory.deallocate() }
      overflows.removeAll(keepingCapacity: true)
    }
    if spillWrite != nil { forgetSpill() }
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
