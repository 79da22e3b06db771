// Which pages of the file hold what: the allocator, and the bitmaps that a checkpoint persists.
//
// A page is in one of four states:
//   live      reachable from the published snapshot                          (bit in `live`)
//   held      written by the open batch, which is not published yet          (bit in `held`)
//   pending   no longer reachable, but a reader or a checkpoint may need it  (in no bitmap; the reclaimer holds it)
//   reusable  free                                                           (bit in `reusable`)
// Meta pages and the bitmap pages themselves are in none: `FileLayout` says where they are.

/// Used by the writer only, under the database's writer lock.
struct FreeSpace {
  let geometry: PageGeometry
  private(set) var layout: FileLayout
  private(set) var pages: Int
  private(set) var live = Bitmap()
  private var reusable = Bitmap()
  private var regions: Regions
  private(set) var runs = FreeRuns()
  private var held = Bitmap()
  /// Groups whose `live` bits changed since each area was last written.
  private(set) var changedGroups: [[Bool]] = [[], []]
  /// The pages of a group that is marked as changed for both areas. Most changes fall into the group of the last one.
  private var changedPages = 0..<0
  private(set) var livePages = 0
  private(set) var reusablePages = 0
  private(set) var heldPages = 0
  /// Pages from here on are not given out: the file is to end here. As many as the file has, as a rule.
  private(set) var allowed = 0
  /// Reusable pages among those.
  private var forbiddenPages = 0
  /// No snapshot has used a page from here on.
  private(set) var usedEnd = 0
  var available: Int { reusablePages - forbiddenPages }

  init(geometry: PageGeometry, pages: Int, firstWide: Int? = nil) {
    self.geometry = geometry
    layout = FileLayout(pageSize: geometry.pageSize, firstWide: firstWide)
    regions = Regions(pageSize: geometry.pageSize)
    self.pages = 0
    extend(to: pages)
  }

  // MARK: Layout

  var groupPages: Int { layout.groupPages }
  var groups: Int { layout.groups(pages: pages) }

  /// What the file grows by from now on has room for values of every length. Nothing where it does anyway.
  mutating func widen() {
    if layout.firstWide == nil { layout.firstWide = groups }
  }

  /// `widen` undone, where the file did not grow.
  mutating func narrow() {
    if let firstWide = layout.firstWide, pages <= firstWide * groupPages { layout.firstWide = nil }
  }

  // MARK: Growing and loading

  /// Adds the pages of a grown file as reusable.
  mutating func extend(to newPages: Int) {
    guard newPages > pages else { return }
    live.grow(to: (newPages + 63) & ~63)
    reusable.grow(to: (newPages + 63) & ~63)
    held.grow(to: (newPages + 63) & ~63)
    let first = pages
    pages = newPages
    allowed = newPages
    forbiddenPages = 0
    for page in first..<newPages where !layout.isReserved(page) {
      reusable.insert(page)
      regions.extend(with: page)
      reusablePages += 1
    }
    runs.noteGrowth(first..<newPages)
    // A group a bitmap page has never been written for must be written, also when nothing in it lives.
    for area in 0...1 {
      let begun = groups - changedGroups[area].count
      changedGroups[area].append(contentsOf: repeatElement(!mutant(.changedGroupsStartEmpty), count: begun))
    }
  }

  /// Marks a page as live while the file's bitmap is read. False where it cannot be: reserved, or marked before.
  mutating func markLive(_ page: Int) -> Bool {
    guard page < pages, !layout.isReserved(page), reusable.contains(page) else { return false }
    reusable.remove(page)
    regions.add(page, -1)
    reusablePages -= 1
    live.insert(page)
    livePages += 1
    usedEnd = max(usedEnd, page + 1)
    return true
  }

  /// For snapshots of an earlier writer.
  mutating func raiseUsedEnd(to end: Int) { usedEnd = max(usedEnd, min(end, pages)) }

  // MARK: Allocation

  /// Takes `count` pages where `regions` says. False: there are not enough, and nothing was taken.
  mutating func allocate(_ count: Int, into ids: inout [PageID]) -> Bool {
    guard count <= available else { return false }
    ids.removeAll(keepingCapacity: true)
    while ids.count < count, let region = regions.next(before: allowed, of: pages) {
      take(count - ids.count, of: region, &ids)
    }
    // Of the region that the file is to end in.
    if ids.count < count { take(count - ids.count, of: 0..<allowed, &ids) }
    regions.leaveFull()
    reusablePages -= count
    return true
  }

  func hasRoomTogether(for count: Int) -> Bool { regions.hasRoom(for: count) }

  /// Takes so many pages at most, lowest first.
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

  /// Gives back pages that no snapshot has ever shown, or none shows any more.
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

  /// Up to `max` pages that live at `start` or behind, ascending.
  func livePages(from start: Int, atMost max: Int) -> [PageID] {
    var ids: [PageID] = []
    var position = start
    while ids.count < max, let page = live.first(from: position) {
      ids.append(PageID(page))
      position = page + 1
    }
    return ids
  }

  /// From now on no page is given out from `end` on.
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

  /// All pages may be given out again; false where they might anyway.
  @discardableResult
  mutating func allowAll() -> Bool {
    guard allowed < pages else { return false }
    allowed = pages
    forbiddenPages = 0
    return true
  }

  /// The pages from `end` on, which are forbidden, are no longer there. False where one of them is not reusable, or they
  /// may be given out again.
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
    changedPages = 0..<0
    for area in 0...1 { changedGroups[area].removeLast(changedGroups[area].count - groups) }
    return true
  }

  // MARK: What the open batch has written

  mutating func hold(_ first: PageID, count: Int) {
    for page in Int(first)..<Int(first) + count {
      assert(!live.contains(page) && !reusable.contains(page) && !held.contains(page))
      held.insert(page)
    }
    heldPages += count
  }

  func isHeld(_ page: PageID) -> Bool { heldPages > 0 && Int(page) < pages && held.contains(Int(page)) }

  /// False, and nothing is done, where one of these pages is not held.
  mutating func letGo(_ first: PageID, count: Int) -> Bool {
    let range = Int(first)..<Int(first) + count
    guard range.upperBound <= pages, range.allSatisfy({ held.contains($0) }) else { return false }
    for page in range { held.remove(page) }
    heldPages -= count
    return true
  }

  /// Returns all that were held, ascending.
  mutating func letGoOfAll() -> [PageID] {
    var ids: [PageID] = []
    ids.reserveCapacity(heldPages)
    while heldPages > 0, let page = held.first(from: ids.last.map { Int($0) + 1 } ?? 0) {
      held.remove(page)
      heldPages -= 1
      ids.append(PageID(page))
    }
    return ids
  }

  // MARK: What the published snapshot reaches

  @inline(__always) mutating func becameLive(_ first: PageID, count: Int) {
    for page in Int(first)..<Int(first) + count {
      assert(!live.contains(page) && !reusable.contains(page))
      live.insert(page)
      touch(page)
    }
    livePages += count
  }

  /// A batch replaces these pages: from its publication on they are pending. False, and nothing is done, where one of them
  /// does not live.
  @inline(__always) mutating func retire(_ first: PageID, count: Int) -> Bool {
    let range = Int(first)..<Int(first) + count
    guard range.upperBound <= pages, range.allSatisfy({ live.contains($0) }) else { return false }
    for page in range {
      live.remove(page)
      touch(page)
    }
    livePages -= count
    return true
  }

  @inline(__always) private mutating func touch(_ page: Int) {
    if !changedPages.contains(page) { touchGroup(of: page) }
  }

  @inline(never) private mutating func touchGroup(of page: Int) {
    let group = page / groupPages
    for area in 0...1 where !changedGroups[area][group] { changedGroups[area][group] = true }
    changedPages = group * groupPages..<(group + 1) * groupPages
  }

  // MARK: Persisting

  /// The groups to write for a checkpoint into `area`, as bits of `live`; the area then counts as written. Called at a
  /// batch boundary, when `live` is exactly what the pinned snapshot reaches: pending pages are free to whoever opens
  /// the file, so none leaks.
  mutating func takeChangedGroups(area: Int) -> [(group: Int, words: [UInt64])] {
    regions.forgetTouched()
    changedPages = 0..<0
    var taken: [(group: Int, words: [UInt64])] = []
    for group in 0..<groups where changedGroups[area][group] {
      taken.append((group, words(of: group)))
      changedGroups[area][group] = false
      if mutant(.oneSetOfChangedGroups) { changedGroups[1 - area][group] = false }
    }
    return taken
  }

  /// What `takeChangedGroups` gave was not written.
  mutating func noteChanged(_ groups: [Int], area: Int) {
    for group in groups where group < changedGroups[area].count { changedGroups[area][group] = true }
  }

  func words(of group: Int) -> [UInt64] {
    let wordsPerGroup = groupPages / 64
    let first = group * wordsPerGroup
    let present = live.words(min(first, live.count / 64)..<min(first + wordsPerGroup, live.count / 64))
    return Array(present) + repeatElement(0, count: wordsPerGroup - present.count)
  }
}
