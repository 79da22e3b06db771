// The pages of an append-only tree get regions of their own, at the cost of at most a tenth of the file.

import NeedletailSimulator
import Testing

@testable import NeedletailBackend

struct PlacementTests {
  /// Keys that are overwritten at random, and a history that grows with each write, as in the server.
  private final class Loaded {
    static let keyCount = 8_000
    let store = SimulatedPageStore(capacity: 256 << 20)
    let database: Database
    let keys: TreeID
    let history: TreeID
    private var random = SeededGenerator(5)
    private var revision = 0

    init(isMarked: Bool = true, spills: Bool = false) throws {
      var options = DatabaseOptions()
      options.slack = 0
      if spills { options.batchBytes = 256 << 10 }
      database = try Database(store: store, path: "placement", options: options)
      (keys, history) = try database.write { (try $0.openTree("keys"), try $0.openTree("history")) }
      database.useRegions(of: 64)
      if isMarked { database.markAppendOnly(history) }
      try put(0..<Self.keyCount)
      try churn(batches: 160)
    }

    deinit { database.close() }

    private static func key(_ number: Int) -> [UInt8] { withUnsafeBytes(of: number.bigEndian) { Array($0) } }

    private func put(_ numbers: some Sequence<Int>) throws {
      let value = [UInt8](repeating: 1, count: 400)
      try database.write { batch in
        for number in numbers {
          revision += 1
          try batch.put(keys, Self.key(number), value)
          try batch.put(history, Self.key(revision), value)
          try batch.spillIfNeeded()
        }
      }
    }

    func churn(batches: Int) throws {
      for batch in 0..<batches {
        if batch % 40 == 0 { try database.checkpoint() }
        try put((0..<200).map { _ in random.below(Self.keyCount) })
      }
    }

    func removeHistory() throws { _ = try database.write { try $0.deleteRange(history, from: nil, to: nil) } }

    /// The regions that hold pages of the keys, divided by the number that they need.
    var spread: Double {
      let pages = database.withRole { _ in database.space.livePages(from: 0, atMost: .max) }
        .filter { PageHeader(store.base + Int($0) * 4096).tree == keys.raw }
      return Double(Set(pages.map { $0 / 64 }).count * 64) / Double(pages.count)
    }
  }

  @Test(arguments: [false, true]) func overwrittenKeysStayApartFromAnAppendOnlyTree(spills: Bool) throws {
    let (mixed, apart) = (try Loaded(isMarked: false, spills: spills), try Loaded(spills: spills))
    #expect(mixed.spread > 4 && apart.spread < 2.5)
    #expect(Double(apart.store.size) <= 1.15 * Double(mixed.store.size))
    try apart.database.expectSound()
  }

  /// The WAL needs that space.
  @Test func noRegionIsAddedOnANearlyFullDisk() throws {
    let loaded = try Loaded()
    loaded.store.spaceLimit = loaded.store.size + 16 << 20
    for _ in 0..<80 {
      let before = loaded.database.statistics
      try loaded.churn(batches: 1)
      // Only a batch that does not fit grows the file.
      #expect(loaded.store.size == before.fileBytes || before.reusableBytes + before.pendingBytes < 2 << 20)
    }
  }

  @Test func writesUseEveryFreePageOnAFullDisk() throws {
    let loaded = try Loaded()
    loaded.store.spaceLimit = loaded.store.size
    #expect(throws: DatabaseError.self) { try loaded.churn(batches: 1_000) }
    // Less than one batch and the reserve for deletions.
    #expect(loaded.database.statistics.reusableBytes < 2 << 20)
    try loaded.removeHistory()
    try loaded.churn(batches: 40)
    try loaded.database.expectSound()
  }

  @Test func aShrinkFillsTheRegionsOfBothTrees() throws {
    let (mixed, apart) = (try Loaded(isMarked: false), try Loaded())
    for loaded in [mixed, apart] {
      try loaded.removeHistory()
      try loaded.churn(batches: 40)
      #expect(try loaded.database.shrink().outcome == .shrunk)
      try loaded.database.expectSound()
    }
    #expect(apart.store.size <= mixed.store.size + 2 << 20)
  }
}
