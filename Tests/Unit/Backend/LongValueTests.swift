// Values that need more consecutive pages than there are between two groups' bitmap pages.

import Testing

@testable import NeedletailBackend
@testable import NeedletailSimulator

struct LongValueTests {
  private func options() -> DatabaseOptions {
    var options = DatabaseOptions()
    options.pageSize = 512
    return options
  }

  private func value(_ length: Int, _ byte: UInt8) -> [UInt8] {
    (0..<length).map { byte &+ UInt8(truncatingIfNeeded: $0 / 512) }
  }

  /// The values are written, replaced, recovered after a crash and removed by a shrink. The file's groups stay
  /// accounted for.
  @Test func valuesLargerThanTheRangeOfOneAllocationBitmapPageSurviveReopening() throws {
    let store = SimulatedPageStore(capacity: 64 << 20)
    var database = try Database(store: store, path: "long", options: options())
    let tree = try database.write { try $0.openTree("t") }
    // A group of 512-byte pages has 1.9 MB.
    let lengths = [100, 1_900_000, 2_000_000, 5_000_000, 300, 9_000_000]
    for round: UInt8 in 0..<3 {
      for (i, length) in lengths.enumerated() {
        try database.write { try $0.put(tree, [UInt8(i)], value(length, round)) }
        try database.expectSound()
      }
      try database.checkpoint()
      database = try Database(store: store, path: "long", options: options())
      try database.expectSound()
      for (i, length) in lengths.enumerated() {
        let found = try database.withSnapshot { try $0.tree(tree).value([UInt8(i)]) }
        #expect(found == value(length, round), "value \(i), round \(round)")
      }
    }
    let scrubber = try Scrubber(database)
    var damage: [Scrubber.Damage] = []
    while true {
      let step = scrubber.next()
      damage += step.damage
      if step.endsPass { break }
    }
    #expect(damage == [])
    try database.write { batch in for i: UInt8 in 1..<6 { _ = try batch.delete(tree, [i]) } }
    #expect(try database.shrink().outcome == .shrunk)
    try database.expectSound()
    #expect(store.size < 4 << 20)
    try database.write { try $0.put(tree, [9], value(3_000_000, 7)) }
    try database.expectSound()
    database.close()
  }

  /// The durable checkpoint still has bitmap pages in the tail that a shrink has released.
  @Test func aCrashAfterPuttingAMultiMegabyteValueDuringFileShrinkingLeavesAConsistentFile() throws {
    let store = SimulatedPageStore(capacity: 64 << 20)
    let database = try Database(store: store, path: "long", options: options())
    let tree = try database.write { try $0.openTree("t") }
    for i: UInt8 in 0..<12 { try database.write { try $0.put(tree, [i], value(1_000_000, i)) } }
    try database.write { _ = try $0.deleteRange(tree, from: nil, to: nil) }
    var crashed: SimulatedPageStore?
    store.observer = { [unowned store, unowned database] operation in
      guard operation == .sync, UInt64(database.space.pages * 512) < store.size else { return }
      store.observer = nil
      #expect(throws: Never.self) { try database.write { try $0.put(tree, [0], value(5_000_000, 1)) } }
      crashed = store.processCrash()
    }
    try database.shrink()
    try Database(store: try #require(crashed), path: "long", options: options()).expectSound()
    try database.expectSound()
  }

  /// The layout accounts for each page once, wherever the file ends.
  @Test(arguments: [512, 4096, 65536])
  func allocationBitmapsCoverEveryDataPageWithoutOverlappingOrPassingTheEndOfTheFile(
    pageSize: Int
  ) {
    for firstWide in [1, 3] {
      let layout = FileLayout(pageSize: pageSize, firstWide: firstWide)
      let narrow = firstWide * layout.groupPages
      for pages in [narrow, narrow + 1, narrow + 5000, narrow + 3 * layout.groupPages + 7] {
        let groups = layout.groups(pages: pages)
        var bitmaps = Set<Int>()
        for group in 0..<groups {
          for area in 0...1 {
            let page = layout.bitmapPage(group: group, area: area)
            #expect(page < pages && layout.isReserved(page) && bitmaps.insert(page).inserted)
          }
        }
        // Every page that may hold data belongs to a group with a bitmap.
        let last = (0..<pages).last { !layout.isReserved($0) }
        #expect((last ?? 0) / layout.groupPages < groups)
      }
    }
  }
}
