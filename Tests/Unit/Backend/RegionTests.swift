// The choice of the region from which free pages are allocated.

import Testing

@testable import NeedletailBackend

struct RegionTests {
  private static let region = 512

  /// Four regions without a free page, after a checkpoint.
  private func full() throws -> FreeSpace {
    var free = FreeSpace(geometry: try PageGeometry(pageSize: 4096), pages: 4 * Self.region)
    #expect(free.allocate(free.available)?.count ?? 0 > 3 * Self.region)
    #expect(free.allocate(1) == nil)
    free.forgetTouchedRegions()
    return free
  }

  private func regions(_ pages: [PageID]?) -> Set<Int> { Set((pages ?? []).map { Int($0) / Self.region }) }

  @Test func pageAllocationFirstExhaustsTheFileRegionWithTheMostFreePages() throws {
    var free = try full()
    for (region, count) in [(1, 100), (2, 300), (3, 10)] {
      for i in 0..<count { free.release(PageID(region * Self.region + i), count: 1) }
    }
    #expect(regions(free.allocate(200)) == [2])
    #expect(regions(free.allocate(100)) == [2])
    #expect(regions(free.allocate(100)) == [1])
    #expect(free.allocate(11) == nil && regions(free.allocate(10)) == [3])
  }

  @Test func pageAllocationPrefersAnAlreadyDirty2MiBFileRangeUnlessItHasVeryFewFreePages() throws {
    var free = try full()
    free.release(PageID(2 * Self.region), count: 100)
    #expect(regions(free.allocate(100)) == [2])
    free.release(PageID(2 * Self.region), count: 50)
    free.release(PageID(Self.region), count: 200)
    #expect(regions(free.allocate(50)) == [2])
    // A few free pages do not justify writing a region.
    free.release(PageID(2 * Self.region), count: 5)
    #expect(regions(free.allocate(100)) == [1])
    // After a checkpoint, no region is dirty.
    free.release(PageID(2 * Self.region + 5), count: 45)
    free.forgetTouchedRegions()
    #expect(regions(free.allocate(50)) == [1])
  }

  @Test func smallAllocationsPreferAdjacentPagesAndUseUpOneFileRegionBeforeTheNext() throws {
    var free = try full()
    for (first, count) in [(512, 1), (514, 2), (520, 6)] { free.release(PageID(first), count: count) }
    #expect(free.allocate(3) == [520, 521, 522])
    free.release(1024, count: 512)
    // The region is left only when it has no such pages.
    for expected: [PageID] in [[523, 524, 525], [512, 514, 515], [1024, 1025, 1026]] {
      free.forgetTouchedRegions()
      #expect(free.allocate(3) == expected)
    }
  }

  /// A file that is being shrunk allocates nothing from its tail, wherever the tail begins.
  @Test(arguments: [2 * 512, 2 * 512 + 100]) func noPageIsAllocatedFromTheFileTailThatIsAboutToBeTruncated(_ end: Int)
    throws
  {
    var free = try full()
    free.release(PageID(Self.region), count: 3 * Self.region)
    free.forbid(from: end)
    #expect(free.available == end - Self.region)
    let pages = free.allocate(free.available) ?? []
    #expect(Set(pages).count == end - Self.region && pages.allSatisfy { $0 < end })
    #expect(free.allocate(1) == nil)
    #expect(free.allowAll() && free.allocate(4 * Self.region - end) != nil)
  }
}
