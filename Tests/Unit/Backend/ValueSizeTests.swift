// Where a value lies, and how many pages it takes.

import Testing

@testable import NeedletailBackend
@testable import NeedletailSimulator

struct ValueSizeTests {
  private func database(pageSize: Int) throws -> Database {
    try Database(store: SimulatedPageStore(), path: "sizes", options: options(pageSize: pageSize))
  }

  @Test(arguments: PageGeometry.pageSizes) func twoEntriesFillALeafAndARunHasOnlyItsValue(pageSize: Int) throws {
    let longest = (pageSize - 32) / 2 - 11
    for (length, pages) in [(longest, 0), (longest + 1, 1), (pageSize, 1), (pageSize + 1, 2), (3 * pageSize, 3)] {
      let database = try database(pageSize: pageSize)
      let value = (0..<length).map { UInt8(truncatingIfNeeded: $0) }
      try database.write { batch in for key: UInt8 in [1, 2] { try batch.put(batch.openTree("t"), [key], value) } }
      let tree = try database.check().trees[0]
      #expect(tree.leafPages == 1 && tree.overflowPages == 2 * pages, "\(length) bytes")
      #expect(database.geometry.runPages(keyLength: 1, valueLength: length) == pages)
      try database.withSnapshot { try $0.tree(TreeID(0)).compare([[1]: value, [2]: value]) }
    }
  }

  /// Long prefixes come and go, while entries of half a page land between small ones.
  @Test(arguments: [512, 4096, 65536], seeds(2)) func theLongestEntryFitsAtAnyPlace(pageSize: Int, seed: UInt64) throws
  {
    var random = SeededGenerator(seed)
    let database = try database(pageSize: pageSize)
    var entries: [[UInt8]: [UInt8]] = [:]
    try database.write { batch in
      let (tree, geometry) = (try batch.openTree("t"), database.geometry)
      for i in 0..<200 {
        let shared = [UInt8](repeating: 7, count: i < 60 ? geometry.keyMax - 2 : random.below(geometry.keyMax - 1))
        let key = shared + [UInt8(random.below(16)), UInt8(random.below(16))]
        let length = random.chance(50) ? geometry.entryMax - leafEntryOverhead - key.count : random.below(8)
        entries[key] = [UInt8](repeating: UInt8(i), count: length)
        try batch.put(tree, key, entries[key]!)
      }
    }
    try database.expectSound()
    #expect(try database.check().trees[0].overflowPages == 0)
    try database.withSnapshot { try $0.tree(TreeID(0)).compare(entries, "seed \(seed)") }
  }

  /// A forged branch could otherwise lead readers and writers into the user's bytes, as if those had been verified.
  @Test(arguments: [false, true]) func aValueThatBeginsLikeAPageNeverCountsAsAVerifiedPage(isLikePage: Bool) throws {
    let database = try database(pageSize: 512)
    let first = PageID(database.space.layout.firstDataPage)
    var value = [UInt8](repeating: 0, count: 512)
    value.withUnsafeMutableBytes {
      MutablePageHeader($0.baseAddress!).format(
        id: isLikePage ? first : 1, transaction: 1, level: 0, tree: 0, pageSize: 512)
    }
    try database.write { try $0.put($0.openTree("t"), [1], value) }
    try database.checkpoint()
    #expect(try PageMap(database.store).runs.map(\.first) == [first])
    for _ in 0..<2 {
      #expect(database.verified?.contains(first) == !isLikePage)
      #expect(try database.withSnapshot { try $0.tree(TreeID(0)).value([1]) } == value)
    }
  }
}
