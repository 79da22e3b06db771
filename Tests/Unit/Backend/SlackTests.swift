// A file gains slack only where that speeds up writes, and within its bound. Slack yields to a full disk and to a
// shrink.

import NeedletailSimulator
import Testing

@testable import NeedletailBackend

struct SlackTests {
  /// 40 MB, loaded in random order.
  private final class Loaded {
    let store = SimulatedPageStore(capacity: 256 << 20)
    let database: Database
    private let tree: TreeID
    private var random = SeededGenerator(5)
    private let count = 36_000

    init(slack: Double) throws {
      var options = DatabaseOptions()
      options.slack = slack
      database = try Database(store: store, path: "slack", options: options)
      tree = try database.write { try $0.openTree("t") }
      let order = (0..<count).shuffled(using: &random)
      for first in stride(from: 0, to: count, by: 1_000) { try put(order[first..<first + 1_000]) }
      try database.checkpoint()
    }

    deinit { database.close() }

    /// The file's size over the data's.
    var ratio: Double { Double(store.size) / Double(database.statistics.liveBytes) }

    private func put(_ numbers: some Sequence<Int>) throws {
      let value = [UInt8](repeating: 1, count: 900)
      try database.write { batch in
        for i in numbers { try batch.put(tree, KeyShape.sharedPrefix.key(i, keyMax: 100), value) }
      }
    }

    /// Returns the number of regions that the last batch was written to.
    @discardableResult func churn(batches: Int, of size: Int = 600) throws -> Int {
      var regions: Set<UInt64> = []
      store.observer = { if case .write(let offset, _) = $0 { regions.insert(offset >> 21) } }
      defer { store.observer = nil }
      for _ in 0..<batches {
        try database.checkpoint()
        regions = []
        try put((0..<size).map { _ in random.below(count) })
      }
      return regions.count
    }
  }

  @Test func preallocatedFreeSpaceMakesRandomOverwritesDirtyFewerRangesOfTheFile() throws {
    let (tight, loose) = (try Loaded(slack: 0), try Loaded(slack: 1))
    #expect(loose.ratio < 1.35)
    try loose.churn(batches: 50, of: 100)
    #expect(loose.ratio < 1.35, "small commits take none")
    let regions = (tight: try tight.churn(batches: 40), loose: try loose.churn(batches: 40))
    #expect(regions.loose <= 3 && regions.tight > regions.loose)
    #expect(tight.ratio < 1.35 && loose.ratio > 1.35 && loose.ratio < 2.2)
    #expect(try loose.database.check().isClean)
  }

  @Test func overwritesSucceedOnAFullDiskAlthoughExtraFreeSpaceCannotBePreallocated() throws {
    let loaded = try Loaded(slack: 1)
    loaded.store.spaceLimit = loaded.store.size
    try loaded.churn(batches: 10)
    #expect(try loaded.database.check().isClean)
    loaded.store.spaceLimit = .max
    try loaded.churn(batches: 12)
    #expect(loaded.ratio > 1.35, "room is taken when it is back")
  }

  @Test func shrinkingTheFileReleasesPreallocatedFreeSpaceDespiteConcurrentWrites() throws {
    let loaded = try Loaded(slack: 3)
    try loaded.churn(batches: 12)
    #expect(loaded.ratio > 1.35)
    let before = loaded.store.size
    var sizes: [UInt64] = []
    let report = try loaded.database.shrink {
      if sizes.isEmpty { #expect(throws: Never.self) { try loaded.churn(batches: 1, of: 1_200) } }
      sizes.append(loaded.store.size)
      return true
    }
    #expect(sizes.max() == before)
    #expect(report.outcome == .shrunk && loaded.ratio < 1.25)
  }

  @Test func aSmallDurableCommitIssuesExactlyTwoSyncsWithSlackEnabled() throws {
    let loaded = try Loaded(slack: 1)
    var syncs = 0
    loaded.store.observer = { if $0 == .sync { syncs += 1 } }
    _ = try loaded.database.update(.durable) { try $0.tree("another") }
    #expect(syncs == 2)
  }
}
