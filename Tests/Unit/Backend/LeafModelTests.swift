// Every read and edit against a sorted map, at each page size, with keys that are aimed at a leaf's tags and forks.

import Testing

@testable import NeedletailBackend

struct LeafModelTests {
  @Test(arguments: KeyShape.ofLeaves, PageGeometry.pageSizes)
  func readsAndEditsMatchASortedMap(shape: KeyShape, pageSize: Int) throws {
    for seed in seeds(1) {
      var run = try Run(shape: shape, pageSize: pageSize, seed: seed)
      defer { run.database.close() }
      // The tree grows, changes, and shrinks again.
      for deletions in [0, 40, 90] {
        try run.edit(deletions: deletions)
        try run.database.expectSound()
        try run.compare()
        guard deletions == 0 else { continue }
        let tree = try run.database.treeStatistics()[0]
        #expect(tree.leafPages > 1, "seed \(seed)")
        // From this count on, a parent's summary has another form.
        if shape == .dense, pageSize >= 16384 { #expect(tree.entries / tree.leafPages >= 512, "seed \(seed)") }
      }
    }
  }
}

private struct Run {
  let directory: TemporaryDirectory
  let database: Database
  private let tree: TreeID
  private let seed: UInt64
  private var random: SeededGenerator
  /// All possible keys in order, and the values of those that exist.
  private let keys: [[UInt8]]
  private var values: [[UInt8]?]
  private let valueMax: Int

  init(shape: KeyShape, pageSize: Int, seed: UInt64) throws {
    directory = try TemporaryDirectory()
    let database = try Database.open(directory.file("db"), options(pageSize: pageSize, spills: seed % 2 == 0))
    (self.database, self.seed, random) = (database, seed, SeededGenerator(seed &* 65_537 &+ UInt64(pageSize)))
    tree = try database.write { try $0.openTree("t") }
    let count = shape == .dense ? max(600, pageSize / 6) : shape == .equalTags ? 300 : 600
    keys = (0..<count).map { shape.key($0, keyMax: database.geometry.keyMax) }.sorted { $0.precedes($1) }
    values = keys.map { _ in nil }
    valueMax = shape == .dense ? 2 : pageSize / 64
  }

  mutating func edit(deletions: Int) throws {
    let order = keys.indices.shuffled(using: &random).prefix(keys.count * 9 / 10)
    for part in [order.prefix(order.count / 2), order.dropFirst(order.count / 2)] {
      try database.write { batch in
        // Keys in order begin their searches at the last edit.
        for i in random.chance(50) ? part.sorted() : Array(part) {
          try edit(i, batch, deletions: deletions)
          try batch.spillIfNeeded()
        }
      }
    }
  }

  private mutating func edit(_ i: Int, _ batch: WriteBatch, deletions: Int) throws {
    if random.chance(10) { try expect(batch.value(tree, keys[i]) == values[i], "a writer's get", keys[i]) }
    if !random.chance(deletions) {
      let length = random.below(200) == 0 ? database.geometry.pageSize : random.below(valueMax + 1)
      let value = [UInt8](repeating: UInt8(random.below(256)), count: length)
      try batch.put(tree, keys[i], value)
      values[i] = value
    } else if random.below(100) == 0 {
      let range = i..<min(i + random.below(30), keys.count - 1)
      let count = try batch.deleteRange(tree, from: keys[i], to: keys[range.upperBound])
      try expect(count == values[range].count { $0 != nil }, "a range deletion", keys[i])
      for j in range { values[j] = nil }
    } else {
      try expect(batch.delete(tree, keys[i]) == (values[i] != nil), "a deletion", keys[i])
      values[i] = nil
    }
  }

  private func expect(_ holds: Bool, _ what: String, _ key: [UInt8]) throws {
    guard holds else { throw Difference("seed \(seed): \(what) of \(key)") }
  }

  private func value(of key: [UInt8]) -> [UInt8]? {
    let i = keys.rank(of: key)
    return i < keys.count && keys[i] == key ? values[i] : nil
  }

  mutating func compare() throws {
    let sorted = keys.indices.filter { values[$0] != nil }.map { keys[$0] }
    let run = Array(keys.dropFirst(random.below(keys.count - 100)).prefix(100))
    let scattered = (0..<150).map { _ in random.chance(50) ? random.pick(keys) : random.pick(keys).neighbour(&random) }
    try database.withSnapshot { snapshot in
      let view = snapshot.tree(tree)
      var cursor = view.cursor()
      _ = try cursor.first()
      for (key, value) in zip(keys, values) where value != nil {
        try expect(cursor.isValid && Array(cursor.key) == key && Array(cursor.value) == value, "a scan", key)
        _ = try cursor.next()
      }
      try expect(!cursor.isValid && view.count == sorted.count, "the end", [])
      // The first two use the finger.
      for probes in [run, run.reversed(), scattered] {
        let expected = probes.map(value)
        for (key, value) in zip(probes, expected) { try expect(view.value(key) == value, "a get", key) }
        try expect(view.values(probes) == expected, "a batch", probes[0])
        for key in probes { try compareSeek(to: key, &cursor, sorted) }
      }
      var groups = try #require(try snapshot.slice(named: "t")).cursor()
      for _ in 0..<min(40, sorted.count) { try compareGroup(of: random.pick(sorted), &groups, sorted) }
    }
  }

  private mutating func compareSeek(to key: [UInt8], _ cursor: inout Cursor, _ sorted: [[UInt8]]) throws {
    var index = sorted.rank(of: key)
    try expect(cursor.tree.rank(key) == index, "the rank", key)
    var isValid = try key.withUnsafeBytes { try cursor.seek($0) }
    for _ in 0...random.below(3) {
      try expect(isValid == sorted.indices.contains(index), "a seek's end", key)
      guard isValid else { return }
      try expect(Array(cursor.key) == sorted[index], "a seek", key)
      let direction = random.pick([-1, 1])
      (isValid, index) = (try cursor.step(direction), index + direction)
    }
  }

  private mutating func compareGroup(of key: [UInt8], _ cursor: inout EntryCursor, _ sorted: [[UInt8]]) throws {
    let length = min(key.count, random.pick([key.count - 1, 254 + random.below(4), random.below(key.count + 1)]))
    let prefix = Array(key[..<length])
    let (first, end) = (sorted.rank(of: prefix), sorted.rank(of: prefix + [UInt8](repeating: 255, count: 1000)))
    for (direction, next) in [(-1, first - 1), (1, end)] {
      try key.withUnsafeBytes { _ = try cursor.seek($0) }
      try expect(cursor.countGroup(length: length) == end - first, "the group of \(length) bytes", key)
      let found = try cursor.skipGroup(length: length, direction) ? Array(cursor.key) : nil
      try expect(found == (sorted.indices.contains(next) ? sorted[next] : nil), "a skip of \(length) bytes", key)
    }
  }
}
