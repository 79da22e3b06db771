// The size, the layout and the live pages of the published snapshot, which are what a checkpoint records.
//
// `FreeSpace` cannot supply them, because an open batch changes it with every edit. A checkpoint that overlaps the batch
// would record replaced pages as free, although its trees reach them. This copy changes only at publication.

/// Under the writer lock.
struct PublishedPages {
  private(set) var layout: FileLayout
  private(set) var pages = 0
  private var live: [UInt64]
  /// Groups whose bits have changed since each area was last written.
  private var changedGroups: [[Bool]] = [[], []]
  /// The pages of a group that is marked as changed for both areas. Most changes fall into the group of the last one.
  private var changedPages = 0..<0

  /// No batch may be open.
  init(_ space: FreeSpace) {
    (layout, live) = (space.layout, space.live.bits)
    resize(to: space.pages, layout: space.layout)
  }

  @inline(__always) mutating func follow(pages: Int, layout: FileLayout) {
    if pages != self.pages || layout != self.layout { resize(to: pages, layout: layout) }
  }

  private mutating func resize(to pages: Int, layout: FileLayout) {
    (self.pages, self.layout, changedPages) = (pages, layout, 0..<0)
    live += repeatElement(0, count: max(0, (pages + 63) >> 6 - live.count))
    let added = layout.groups(pages: pages) - changedGroups[0].count
    for area in 0...1 {
      changedGroups[area].removeLast(max(0, -added))
      // A new group's bitmap pages must be written even if it has no live page.
      changedGroups[area] += repeatElement(!mutant(.changedGroupsStartEmpty), count: max(0, added))
    }
  }

  func isLive(_ page: Int) -> Bool { page < pages && live[page >> 6] >> UInt64(page & 63) & 1 == 1 }

  /// The number of runs of free pages, by their length.
  func freeRuns() -> [Int: Int] {
    var (counts, page) = ([Int: Int](), 0)
    while page < pages {
      let first = page
      while page < pages, !isLive(page), !layout.isReserved(page) { page += 1 }
      if page > first { counts[page - first, default: 0] += 1 }
      page = page < pages && live[page >> 6] == .max ? (page | 63) + 1 : page + 1
    }
    return counts
  }

  /// Takes a whole list, so that the bitmap's uniqueness is checked once and not for each page.
  @inline(__always) mutating func set<Runs: Collection>(
    _ runs: Runs, isLive: Bool, _ extent: (Runs.Element) -> (first: PageID, count: UInt32)
  ) {
    guard !runs.isEmpty else { return }
    var words = exchange(&live, with: [])
    words.withUnsafeMutableBufferPointer { words in
      for run in runs {
        let (first, count) = extent(run)
        precondition(Int(first) + Int(count) <= pages)
        for page in Int(first)..<Int(first) + Int(count) {
          words[page >> 6] ^= 1 << UInt64(page & 63)
          assert((words[page >> 6] >> UInt64(page & 63) & 1 == 1) == isLive)
          if !changedPages.contains(page) { touchGroup(of: page) }
        }
      }
    }
    live = words
  }

  @inline(never) private mutating func touchGroup(of page: Int) {
    let group = page / layout.groupPages
    for area in 0...1 where !changedGroups[area][group] { changedGroups[area][group] = true }
    changedPages = group * layout.groupPages..<(group + 1) * layout.groupPages
  }

  /// Returns the groups that a checkpoint must write to `area`, and marks them as written. Pending and held pages are
  /// recorded as free, so a crash leaks none.
  mutating func takeChangedGroups(area: Int) -> [(group: Int, words: [UInt64])] {
    changedPages = 0..<0
    var taken: [(group: Int, words: [UInt64])] = []
    for group in changedGroups[area].indices where changedGroups[area][group] {
      taken.append((group, words(of: group)))
      changedGroups[area][group] = false
      if mutant(.oneSetOfChangedGroups) { changedGroups[1 - area][group] = false }
    }
    return taken
  }

  /// Undoes `takeChangedGroups` after a failed write.
  mutating func noteChanged(_ groups: [Int], area: Int) {
    for group in groups where group < changedGroups[area].count { changedGroups[area][group] = true }
  }

  func words(of group: Int) -> [UInt64] {
    let count = layout.groupPages / 64
    let present = live[(group * count..<(group + 1) * count).clamped(to: live.indices)]
    return Array(unsafeUninitializedCapacity: count) { words, initialized in
      words[words.initialize(fromContentsOf: present)...].initialize(repeating: 0)
      initialized = count
    }
  }
}
