// The rules of hints and of their table. `FastPathTests` compares the results under wrong hints.

import Testing

@testable import NeedletailBackend

struct RecordHintsTests {
  /// Groups of keys that differ only in the middle, beyond the heads of the branches. Leaves of different groups then
  /// differ only in their prefixes.
  private static let keys = (0..<1280).map { i in
    Array("\(i / 640)-shared-by-many-\(i / 64 % 10)-shared-by-some-".utf8) + [UInt8(i % 64)]
  }

  private func load(_ path: String, trees: Int = 1) throws -> Database {
    let database = try Database.open(path)
    try database.write { batch in
      for number in 0..<trees {
        let tree = try batch.openTree("\(number)")
        for key in Self.keys { try batch.put(tree, key, key + [UInt8](repeating: 0, count: 300 + 100 * number)) }
      }
    }
    return database
  }

  private func wrongValues(_ view: TreeView, _ keys: [[UInt8]] = keys) throws -> Int {
    try keys.count { try view.value($0)?.starts(with: $0) != true }
  }

  @Test func aGetIgnoresACachedKeyLocationThatPointsToALeafWithAnotherKeyPrefix() throws {
    let directory = try TemporaryDirectory()
    var random = SeededGenerator(1)
    try load(directory.file("db")).withSnapshot { (snapshot) throws in
      let view = snapshot.tree(TreeID(0))
      for _ in 0..<3 {
        // Keys in order would follow the finger instead.
        #expect(try wrongValues(view, Self.keys.indices.map { Self.keys[$0 * 499 % 1280] }) == 0)
        view.scrambleHints(&random)
      }
    }
  }

  @Test func aWrongLookupHintDoesNotMarkUnrelatedPagesAsChecksumVerified() throws {
    let directory = try TemporaryDirectory()
    try load(directory.file("db")).close()
    var random = SeededGenerator(1)
    try Database.open(directory.file("db")).withSnapshot { (snapshot) throws in
      let view = snapshot.tree(TreeID(0))
      func verified() -> Int { (0..<view.source.limit).count { view.source.verified?.contains($0) == true } }
      let some = (0..<40).map { Self.keys[100 + $0 * 21 % 40] }
      _ = view.hintWords
      #expect(try wrongValues(view, some) == 0)
      let before = verified()
      for _ in 0..<20 {
        view.scrambleHints(&random)
        #expect(try wrongValues(view, some) == 0)
      }
      #expect(verified() == before)
    }
  }

  @Test func twoTreesWithTheSameKeysRarelyEvictEachOthersLookupHints() throws {
    let directory = try TemporaryDirectory()
    try load(directory.file("db"), trees: 2).withSnapshot { (snapshot) throws in
      let views = [snapshot.tree(TreeID(0)), snapshot.tree(TreeID(1))]
      for view in views + views { #expect(try wrongValues(view) == 0) }
      let settled = Array(views[0].hintWords)
      #expect(try wrongValues(views[0], Self.keys.reversed()) == 0)
      #expect(settled.count { $0 != 0 } > Self.keys.count * 9 / 10)
      #expect(zip(settled, views[0].hintWords).count { $0 != $1 } < Self.keys.count / 20)
    }
  }

  @Test(arguments: [false, true]) func aGetThatFollowsTheHintOfADeletedKeyClearsIt(isBatched: Bool) throws {
    let directory = try TemporaryDirectory()
    let database = try load(directory.file("db"))
    func hints(afterGetting keys: [[UInt8]]) throws -> Int {
      try database.withSnapshot { snapshot in
        let view = snapshot.tree(TreeID(0))
        _ = view.hintWords
        // The first pass verifies the pages.
        for _ in 0..<2 { if isBatched { _ = try view.values(keys) } else { _ = try wrongValues(view, keys) } }
        return view.hintWords.count { $0 != 0 }
      }
    }
    let deleted = stride(from: 1, to: Self.keys.count, by: 2).map { Self.keys[$0] }
    #expect(try hints(afterGetting: deleted) > deleted.count * 9 / 10)
    try database.write { batch in for key in deleted { _ = try batch.delete(TreeID(0), key) } }
    // A key that meets no tie in a branch descends only once, and may keep its hint.
    #expect(try hints(afterGetting: deleted) < deleted.count / 4)
  }

  @Test func aRegionThatIsFullOfTheHintsOfDeletedKeysIsRenewed() throws {
    let directory = try TemporaryDirectory()
    let database = try Database.open(directory.file("db"))
    for generation in 0..<5 {
      let keys = (0..<4000).map { Array("\(generation)/\($0)".utf8) }
      try database.write { batch in
        let tree = try batch.openTree("t")
        _ = try batch.deleteRange(tree, from: nil, to: nil)
        for key in keys { try batch.put(tree, key, key) }
      }
      try database.withSnapshot { (snapshot) throws in
        let view = snapshot.tree(TreeID(0))
        _ = view.hintWords
        for _ in 0..<4 { #expect(try wrongValues(view, keys) == 0) }
        // The region has two words for each key. Without renewal, the third generation leaves 2% of them empty.
        #expect(view.hintWords.count { $0 == 0 } > view.hintWords.count / 5)
      }
    }
  }

  @Test func theHintsOfTreesThatShareBucketsDoNotCountAsStale() throws {
    let hints = try #require(RecordHints(fileSize: 1 << 30))
    defer { hints.free() }
    for tree in 0..<UInt8(2) { _ = hints.buckets(of: TreeID(tree), entries: 1000, gets: 1 << 20) }
    #expect(hints.foreignKeys(of: TreeID(0)) == 0)
    _ = hints.buckets(of: TreeID(2), entries: 5_000_000, gets: 1 << 20)
    #expect(hints.foreignKeys(of: TreeID(0)) >= 5_000_000 && hints.foreignKeys(of: TreeID(2)) >= 2000)
  }

  @Test func aTreesLookupHintTableIsAllocatedOrEnlargedOnlyAfterManyGets() throws {
    let hints = try #require(RecordHints(fileSize: 1 << 30))
    defer { hints.free() }
    #expect(hints.buckets(of: TreeID(0), entries: 1_000_000, gets: 10_000).count == 0)
    let first = hints.buckets(of: TreeID(0), entries: 1_000_000, gets: 10_000)
    #expect(first.count * 8 >= 2_000_000)
    // It keeps the region while it grows a little, and until it has been read often at a larger size.
    #expect(hints.buckets(of: TreeID(0), entries: 1_500_000, gets: 100_000) == first)
    #expect(hints.buckets(of: TreeID(0), entries: 2_000_000, gets: 1) == first)
    #expect(hints.buckets(of: TreeID(0), entries: 2_000_000, gets: 100_000).count * 8 >= 4_000_000)
    #expect(hints.buckets(of: TreeID(0), entries: .max, gets: 1 << 40).count == 0)
  }

  @Test func theKeyLocationCachesOfAllTreesTogetherFitIn32MiB() throws {
    let hints = try #require(RecordHints(fileSize: 1 << 30))
    defer { hints.free() }
    #expect(RecordHints.byteCount < 32 << 20)
    for tree in 0..<treesMax {
      let (start, count) = hints.buckets(of: TreeID(UInt8(tree)), entries: 1 << (tree % 25), gets: 1 << 20)
      let offset = try #require(start) - hints.table
      #expect(count > 0 && offset >= 0 && offset + Int(count) * 32 <= RecordHints.byteCount)
    }
  }
}
