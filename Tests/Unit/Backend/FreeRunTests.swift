// Where runs of pages are allocated, and what finding them costs.

import Testing

@testable import NeedletailBackend

struct FreeRunTests {
  private func lowestRun(_ count: Int, in isFree: ArraySlice<Bool>) -> PageID? {
    var length = 0
    for page in isFree.indices {
      length = isFree[page] ? length + 1 : 0
      if length == count { return PageID(page + 1 - count) }
    }
    return nil
  }

  @Test(arguments: seeds(8)) func contiguousAllocationFindsTheSameFreePagesAsALinearSearch(seed: UInt64) throws {
    var random = SeededGenerator(seed)
    var free = FreeSpace(geometry: try PageGeometry(pageSize: 512), pages: 300)
    var isFree: [Bool] = []
    var taken: [Range<Int>] = []
    func take(_ first: PageID, _ count: Int) {
      taken.append(Int(first)..<Int(first) + count)
      for page in Int(first)..<Int(first) + count { isFree[page] = false }
    }
    for step in 0..<4_000 {
      isFree += (isFree.count..<free.pages).map { !free.layout.isReserved($0) }
      let count = 1 + random.below([3, 20, 130, 1_500][random.below(4)])
      switch random.below(20) {
      case 0 where free.pages < 12_000: free.extend(to: free.pages + count)
      case 1: free.forbid(from: random.below(free.pages))
      case 2, 3: free.allowAll()
      case 4:
        for page in free.allocate(count % 8) ?? [] { take(page, 1) }
      case 5..<13 where !taken.isEmpty:
        let run = taken.remove(at: random.below(taken.count))
        let start = random.below(3) == 0 ? run.lowerBound + random.below(run.count) : run.lowerBound
        if start > run.lowerBound { taken.append(run.lowerBound..<start) }
        free.release(PageID(start), count: run.upperBound - start)
        for page in start..<run.upperBound { isFree[page] = true }
      default:
        let expected = lowestRun(count, in: isFree[..<free.allowed])
        let found = free.allocateRun(count)
        try #require(found == expected, "seed \(seed), step \(step), \(count) pages")
        if let found { take(found, count) }
      }
    }
  }

  /// The work of 1,000 allocations of three pages, which come after `holes` single free pages.
  private func steps(holes: Int) throws -> Int {
    var free = FreeSpace(geometry: try PageGeometry(pageSize: 4096), pages: 2 * holes + 100)
    let pages = (free.allocate(free.available) ?? []).sorted()
    for i in 0..<holes { free.release(pages[2 * i], count: 1) }
    free.extend(to: free.pages + 4_000)
    _ = free.allocateRun(3)
    let before = free.runs.steps
    for _ in 0..<1_000 {
      let page = free.allocateRun(3) ?? 0
      try #require(Int(page) >= 2 * holes)
    }
    return free.runs.steps - before
  }

  @Test func isolatedFreePagesDoNotSlowDownContiguousAllocation() throws {
    let (few, many) = (try steps(holes: 5_000), try steps(holes: 50_000))
    #expect(few > 0 && many <= 2 * few && many < 50 * 1_000)
  }

  @Test func singlePageAllocationsDoNotUseTheIndexOfContiguousFreePages() throws {
    var free = FreeSpace(geometry: try PageGeometry(pageSize: 4096), pages: 4_096)
    for page in free.allocate(1_000) ?? [] { free.release(page, count: 1) }
    let page = free.allocateRun(1)
    let steps = free.runs.steps
    #expect(page != nil && steps == 0)
  }
}
