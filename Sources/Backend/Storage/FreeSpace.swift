// The page allocator.
//
// A page is in one of four states:
//   live      published, and not replaced by the open batch                  (bit in `live`)
//   held      spilled by the open batch, which is not published yet          (bit in `held`)
//   pending   no longer reachable, but a reader or a checkpoint may need it  (in no bitmap; the reclaimer holds it)
//   reusable  free                                                           (bit in `reusable`)
// Meta pages and bitmap pages are in none of them. `FileLayout` has their positions.

/// An open batch uses it without a lock. While no batch is open, the writer lock guards it.
struct FreeSpace {
  let geometry: PageGeometry
  private(set) var layout: FileLayout
  private(set) var pages: Int
  private(set) var live = Bitmap()
  private var reusable = Bitmap()
  private(set) var regions: Regions
  private(set) var runs = FreeRuns()
  private var held = Bitmap()
  private(set) var livePages = 0
  private(set) var reusablePages = 0
  private(set) var heldPages = 0
  /// Only pages below this are allocated. It equals `pages`, except during a shrink.
  private(set) var allowed = 0
  /// The number of reusable pages from `allowed` on.
  private var forbiddenPages = 0
  /// No snapshot has used a page from here on.
  private(set) var usedEnd = 0
  /// Whether no pages have been allocated since a checkpoint began.
  private var isAfterCheckpoint = false
  /// Whether the region being filled had adjacent pages for the last two small durable commits.
  private var hadAdjacent = (last: false, before: false)
  var available: Int { reusablePages - forbiddenPages }

  init(geometry: PageGeometry, pages: Int, firstWide: Int? = nil) {
    self.geometry = geometry
    layout = FileLayout(pageSize: geometry.pageSize, firstWide: firstWide)
    regions = Regions(length: max(1, Int(DirtyFolios.size) / geometry.pageSize))
    self.pages = 0
    extend(to: pages)
  }

  // MARK: Layout

  var groupPages: Int { layout.groupPages }
  var groups: Int { layout.groups(pages: pages) }

  /// Makes all future groups wide, so that they can hold values of any length.
  mutating func widen() {
    if layout.firstWide == nil { layout.firstWide = groups }
  }

  /// Undoes `widen` if the file has not grown.
  mutating func narrow() {
    if let firstWide = layout.firstWide, pages <= firstWide * groupPages { layout.firstWide = nil }
  }

  // MARK: Growing and loading

  /// Adds the pages of a grown file as reusable.
  mutating func extend(to newPages: Int) { _ = extend(to: newPages) { _ in 0 } }

  /// Adds pages, of which those in `liveWord` are live and the others reusable. False if a live one is reserved or not
  /// among them. It works on whole words for speed: each open, and each change of the writing process, loads the bitmap.
  mutating func extend(to newPages: Int, liveWord: (Int) -> UInt64) -> Bool {
    guard newPages > pages else { return true }
    regions.grow(toPages: newPages)
    live.grow(to: (newPages + 63) & ~63)
    reusable.grow(to: (newPages + 63) & ~63)
    held.grow(to: (newPages + 63) & ~63)
    let first = pages
    pages = newPages
    allowed = newPages
    forbiddenPages = 0
    for index in first >> 6..<(newPages + 63) >> 6 {
      let added = UInt64.max << max(0, first - index << 6) & ~(UInt64.max << (newPages - index << 6))
      let (usable, marked) = (added & ~layout.reservedMask(word: index), liveWord(index))
      guard marked & ~usable == 0 else { return false }
      if usable != marked {
        reusable.insert(usable ^ marked, word: index)
        regions.add(usable ^ marked, word: index)
        reusablePages += (usable ^ marked).nonzeroBitCount
      }
      if marked != 0 {
        live.insert(marked, word: index)
        livePages += marked.nonzeroBitCount
        usedEnd = max(usedEnd, (index + 1) << 6 - marked.leadingZeroBitCount)
      }
    }
    runs.noteGrowth(first..<newPages)
    return true
  }

  /// Raises `usedEnd` to cover the pages that an earlier writer's snapshots may use.
  mutating func raiseUsedEnd(to end: Int) { usedEnd = max(usedEnd, min(end, pages)) }

  // MARK: Allocation

  /// Allocates `count` pages in the regions that `regions` selects. The first `lasting` of them are for lasting pages.
  /// Returns false, and allocates nothing, if there are too few.
  mutating func allocate(_ count: Int, lasting: Int = 0, into ids: inout [PageID]) -> Bool {
    guard count <= available else { return false }
    ids.removeAll(keepingCapacity: true)
    while ids.count < lasting, let region = regions.nextLasting(before: allowed, of: pages) {
      take(lasting - ids.count, of: region, &ids)
    }
    if exchange(&isAfterCheckpoint, with: false), 1...16 ~= count - ids.count {
      takeAdjacent(count - ids.count, &ids)
    } else {
      regions.forgetOldChoice()
    }
    while ids.count < count, let region = regions.next(before: allowed, of: pages) {
      take(count - ids.count, of: region, &ids)
    }
    // The rest comes from the lasting pages' region, and from the one that contains `allowed`.
    if ids.count < count { take(count - ids.count, of: 0..<allowed, &ids) }
    regions.leaveFull()
    reusablePages -= count
    return true
  }

  /// A checkpoint has begun, so the regions that were written so far are about to be clean.
  mutating func forgetTouchedRegions() {
    regions.forgetTouched()
    isAfterCheckpoint = true
  }

  /// For a small batch after a checkpoint, which is probably a durable commit. Adjacent pages take one write call and
  /// one disk request. Staying in the region saves a scan of all regions, and the kernel's records of its 512 blocks are
  /// still in the CPU cache. Takes nothing if the region has no such pages.
  private mutating func takeAdjacent(_ count: Int, _ ids: inout [PageID]) {
    // Try one other region when this one runs out. If that is no better, the file is fragmented.
    if hadAdjacent.before, !hadAdjacent.last { regions.forgetOldChoice() }
    guard let region = regions.next(before: allowed, of: pages) else { return }
    let first = reusable.firstShortRun(count, in: region)
    hadAdjacent = (first != nil, hadAdjacent.last)
    if let first { take(count, of: first..<first + count, &ids) }
  }

  /// For tests, whose files are smaller than one region.
  mutating func useRegions(of length: Int) {
    regions = Regions(length: length)
    regions.grow(toPages: pages)
    for page in 0..<pages where reusable.contains(page) { regions.add(page, 1) }
  }

  /// Takes up to `count` pages, lowest first.
  private mutating func take(_ count: Int, of range: Range<Int>, _ ids: inout [PageID]) {
    var (position, left) = (range.lowerBound, count)
    while left > 0, let page = reusable.first(from: position), page < range.upperBound {
      let run = reusable.runLength(from: page, limit: min(left, range.upperBound - page))
      for page in page..<page + run {
        take(page)
        ids.append(PageID(page))
      }
      position = page + run
      usedEnd = max(usedEnd, position)
      left -= run
    }
  }

  private mutating func take(_ page: Int) {
    reusable.remove(page)
    regions.add(page, -1)
  }

  /// Takes the lowest `count` contiguous pages, or returns nil.
  mutating func allocateRun(_ count: Int) -> PageID? {
    guard count <= available, let page = count == 1 ? reusable.first(from: 0) : runs.first(count, in: reusable),
      page + count <= allowed
    else { return nil }
    for offset in 0..<count { take(page + offset) }
    usedEnd = max(usedEnd, page + count)
    reusablePages -= count
    return PageID(page)
  }

  /// Takes every reusable page in `range`, none of which may be forbidden.
  mutating func takeAll(in range: Range<Int>) -> [Range<Int>] {
    assert(range.upperBound <= allowed)
    var taken: [Range<Int>] = []
    while let first = reusable.first(from: taken.last?.upperBound ?? range.lowerBound), first < range.upperBound {
      let run = first..<first + reusable.runLength(from: first, limit: range.upperBound - first)
      for page in run { take(page) }
      reusablePages -= run.count
      taken.append(run)
    }
    return taken
  }

  /// Frees pages that no snapshot needs.
  @inline(__always) mutating func release(_ first: PageID, count: Int) {
    for page in Int(first)..<Int(first) + count {
      assert(!reusable.contains(page) && !live.contains(page) && !layout.isReserved(page))
      reusable.insert(page)
      regions.add(page, 1)
      if page >= allowed { forbiddenPages += 1 }
    }
    runs.noteFreed(Int(first), count: count)
    reusablePages += count
  }

  // MARK: Shrinking

  func isLive(_ page: PageID) -> Bool { Int(page) < pages && live.contains(Int(page)) }

  /// The number of live pages from `start` on.
  func liveCount(from start: Int) -> Int {
    let first = live.word(start >> 6) >> UInt64(start & 63)
    return stride(from: start >> 6 + 1, through: pages >> 6, by: 1).reduce(first.nonzeroBitCount) {
      $0 + live.word($1).nonzeroBitCount
    }
  }

  /// Up to `max` live pages from `start` on, ascending.
  func livePages(from start: Int, atMost max: Int) -> [PageID] {
    var ids: [PageID] = []
    var position = start
    while ids.count < max, let page = live.first(from: position) {
      ids.append(PageID(page))
      position = page + 1
    }
    return ids
  }

  /// Stops allocating pages from `end` on.
  mutating func forbid(from end: Int) {
    allowed = min(end, pages)
    forbiddenPages = 0
    var position = allowed
    while let page = reusable.first(from: position) {
      let run = reusable.runLength(from: page, limit: pages - page)
      forbiddenPages += run
      position = page + run
    }
  }

  /// Undoes `forbid`. Returns false if no page was forbidden.
  @discardableResult
  mutating func allowAll() -> Bool {
    guard allowed < pages else { return false }
    allowed = pages
    forbiddenPages = 0
    return true
  }

  /// Removes the forbidden pages from `end` on. Returns false if one of them is not reusable, or they are no longer
  /// forbidden.
  mutating func forget(from end: Int) -> Bool {
    guard allowed == end, end < pages else { return false }
    let reserved = (end..<pages).reduce(0) { $0 + (layout.isReserved($1) ? 1 : 0) }
    guard forbiddenPages == pages - end - reserved || mutant(.endForgottenUnderReaders) else { return false }
    var position = end
    while let page = reusable.first(from: position) {
      take(page)
      position = page + 1
    }
    reusablePages -= forbiddenPages
    forbiddenPages = 0
    pages = end
    usedEnd = min(usedEnd, end)
    return true
  }

  // MARK: Spilled pages

  mutating func hold(_ first: PageID, count: Int) {
    for page in Int(first)..<Int(first) + count {
      assert(!live.contains(page) && !reusable.contains(page) && !held.contains(page))
      held.insert(page)
    }
    heldPages += count
  }

  func isHeld(_ page: PageID) -> Bool { heldPages > 0 && Int(page) < pages && held.contains(Int(page)) }

  /// Returns false, and changes nothing, if one of the pages is not held.
  mutating func releaseHeld(_ first: PageID, count: Int) -> Bool {
    let range = Int(first)..<Int(first) + count
    guard range.upperBound <= pages, range.allSatisfy({ held.contains($0) }) else { return false }
    for page in range { held.remove(page) }
    heldPages -= count
    return true
  }

  /// Clears and returns all held pages, ascending.
  mutating func releaseAllHeld() -> [PageID] {
    var ids: [PageID] = []
    ids.reserveCapacity(heldPages)
    while heldPages > 0, let page = held.first(from: ids.last.map { Int($0) + 1 } ?? 0) {
      held.remove(page)
      heldPages -= 1
      ids.append(PageID(page))
    }
    return ids
  }

  // MARK: Live pages

  @inline(__always) mutating func becameLive(_ first: PageID, count: Int) {
    for page in Int(first)..<Int(first) + count {
      assert(!live.contains(page) && !reusable.contains(page))
      live.insert(page)
    }
    livePages += count
  }

  /// Marks pages as replaced by the batch. They become pending at its publication. Returns false, and changes nothing,
  /// if one of them is not live.
  @inline(__always) mutating func retire(_ first: PageID, count: Int) -> Bool {
    let range = Int(first)..<Int(first) + count
    guard range.upperBound <= pages, range.allSatisfy({ live.contains($0) }) else { return false }
    for page in range { live.remove(page) }
    livePages -= count
    return true
  }
}
