// Edits that skip a descent or prefetch pages give the same results as plain puts.

import Testing

@testable import NeedletailBackend

struct ShortcutTests {
  private typealias Model = [[UInt8]: [UInt8]]

  private func open(_ directory: TemporaryDirectory) throws -> Database {
    var options = DatabaseOptions()
    options.pageSize = 512
    options.batchBytes = 16 << 10
    return try Database.open(directory.file("db"), options)
  }

  @Test(arguments: KeyShape.allCases, seeds(2))
  func appendsAndPutsThatReuseALookupsPositionStoreTheSameDataAsADictionary(shape: KeyShape, seed: UInt64) throws {
    let directory = try TemporaryDirectory()
    let database = try open(directory)
    defer { database.close() }
    let trees = try database.write { [try $0.openTree("a"), try $0.openTree("b")] }
    var (random, models) = (SeededGenerator(seed), [Model(), Model()])
    var last = 0
    func edit(_ batch: WriteBatch) throws {
      let (which, kind) = (random.below(2), random.below(10))
      last += 1
      let key = shape.key(kind < 4 ? last : max(0, last - random.below(200)), keyMax: database.geometry.keyMax)
      let value = [UInt8](repeating: UInt8(last & 255), count: random.below(random.below(20) == 0 ? 900 : 40))
      try key.withUnsafeBytes { name in
        switch kind {
        case 0...4: try value.withUnsafeBytes { try batch.putLast(trees[which], name, $0) }
        case 5: _ = try batch.delete(trees[which], name)
        default:
          let (found, place) = try batch.locate(trees[which], name)
          #expect(found.map { [UInt8]($0) } == models[which][key], "seed \(seed)")
          if kind == 6 { try edit(batch) }
          try value.withUnsafeBytes { try batch.put(trees[which], name, $0, at: place) }
        }
      }
      models[which][key] = kind == 5 ? nil : value
      try batch.spillIfNeeded()
    }
    for _ in 0..<20 { try database.write { batch in for _ in 0..<150 { try edit(batch) } } }
    #expect(try database.check().isClean, "seed \(seed)")
    try database.withSnapshot { view in
      for (tree, model) in zip(trees, models) {
        let isThere = try model.allSatisfy { try view.tree(tree).value($0.key) == $0.value }
        #expect(isThere && view.tree(tree).count == model.count, "seed \(seed)")
      }
    }
  }

  @Test func prefetchFindsTheLeavesOfKeysEvenBelowBranchPagesThatTheTransactionModified() throws {
    let directory = try TemporaryDirectory()
    let database = try open(directory)
    defer { database.close() }
    let keys = (0..<5_000).map { KeyShape.sharedPrefix.key($0, keyMax: 100) }
    let tree = try database.write { try $0.openTree("a") }
    try database.write { batch in for key in keys { try batch.put(tree, key, key) } }
    try database.write { batch in
      try batch.put(tree, keys[0], keys[0])
      #expect(batch.catalog.roots[0].level >= 2)
      batch.prefetch(tree, [keys[1], keys[40], keys[80], keys[4_000]])
      let pages = batch.expected.pages
      try #require(pages.count == 3, "the first one's leaf is at hand")
      #expect(batch.expected.page(after: pages[1]) == pages[2])
    }
  }
}
