// Scans of a prefix or a range, against a sorted array.

import Testing

@testable import NeedletailBackend
@testable import NeedletailSimulator

extension Entries {
  /// Each key followed by its value.
  fileprivate consuming func all() throws -> [[UInt8]] {
    var found: [[UInt8]] = []
    while let entry = try next() {
      found.append(entry.key.withUnsafeBytes { [UInt8]($0) } + entry.value.withUnsafeBytes { [UInt8]($0) })
    }
    let hasEnded = try next() == nil
    #expect(hasEnded)
    return found
  }
}

struct EntriesTests {
  /// The long names belong to packed trees, of which the middle one has neighbours on both sides.
  private static let names = ["own"] + ["a", "b", "c"].map { String(repeating: $0, count: 40) }

  private func open() throws -> Database {
    try Database(store: SimulatedPageStore(), path: "entries", options: options(pageSize: 512))
  }

  /// A stored key, a part of one, or a neighbour of either.
  private func bound(near keys: [[UInt8]], _ random: inout SeededGenerator) -> [UInt8] {
    let key = random.pick(keys)
    let start = Array(key.dropLast(random.chance(40) ? 0 : random.below(random.chance(70) ? 3 : key.count + 1)))
    return start + random.pick([[], [], [], [0], [0xFF], [0xFF, 0xFF]])
  }

  @Test(arguments: KeyShape.allCases, seeds(2))
  func aScanReturnsExactlyTheEntriesOfItsPrefixOrRange(shape: KeyShape, seed: UInt64) throws {
    var random = SeededGenerator(seed)
    let database = try open()
    let keys = (0..<300).map { shape.key(7 * $0, keyMax: database.pageKeyLength) } + [[0xFF], [0xFF, 0xFF, 1], [0]]
    var model: [[UInt8]: [UInt8]] = [:]
    for key in keys { model[key] = random.bytes(random.chance(5) ? 700 : random.below(20)) }
    // Runs of deletions leave sparse and empty leaves.
    let ordered = model.keys.sorted { $0.lexicographicallyPrecedes($1) }
    let deleted = Set(ordered.indices.filter { $0 / 40 % 3 == 1 }.map { ordered[$0] })
    try database.update(.published) { update in
      for name in Self.names {
        for key in keys { try update.put(key, model[key] ?? [], in: update.tree(name)) }
        for key in ordered where deleted.contains(key) { try update.delete(key, in: update.tree(name)) }
      }
    }
    func expected(_ reversed: Bool, _ limit: Int, where isIncluded: ([UInt8]) -> Bool) -> [[UInt8]] {
      let entries = ordered.filter { isIncluded($0) && !deleted.contains($0) }.map { $0 + (model[$0] ?? []) }
      return Array((reversed ? entries.reversed() : entries).prefix(limit))
    }
    try database.read { snapshot in
      for name in Self.names {
        let all = try snapshot.tree(name).entries().all()
        #expect(all == expected(false, .max) { _ in true }, "seed \(seed)")
      }
      for _ in 0..<120 {
        let (tree, reversed) = (try snapshot.tree(random.pick(Self.names)), random.chance(50))
        let from = random.chance(10) ? [] : bound(near: keys, &random)
        let to = random.chance(15) ? nil : random.chance(5) ? [] : bound(near: keys, &random)
        let limit = random.pick([.max, .max, .max, .max - 1, random.below(3), random.below(100)])
        if random.chance(10) { tree.slice.view.source.assumeMisses() }
        let (range, prefixed) = (
          try tree.entries(from: from, to: to, reversed: reversed, limit: limit).all(),
          try tree.entries(withPrefix: from, reversed: reversed, limit: limit).all()
        )
        let isRight =
          range
          == expected(reversed, limit) {
            !$0.lexicographicallyPrecedes(from) && to.map($0.lexicographicallyPrecedes) != false
          }
          && prefixed == expected(reversed, limit) { $0.starts(with: from) }
        try #require(isRight, "seed \(seed), from \(from), to \(to ?? []), reversed \(reversed), limit \(limit)")
      }
    }
  }

  @Test(arguments: names.prefix(2), [false, true]) func anEmptyTreeHasNoEntries(name: String, reversed: Bool) throws {
    let database = try open()
    try database.update(.published) { _ = try $0.tree(name) }
    let found = try database.read { snapshot in
      let tree = try snapshot.tree(name)
      return try tree.entries(reversed: reversed).all()
        + tree.entries(from: "a", to: "z", reversed: reversed).all()
    }
    #expect(found.isEmpty)
  }

  @Test(arguments: [-1, .min]) func aNegativeLimitIsAnError(limit: Int) throws {
    let database = try open()
    try database.update(.published) { _ = try $0.tree("t") }
    try database.read { snapshot in
      #expect(throws: DatabaseError.invalidLimit(limit)) { try snapshot.tree("t").entries(limit: limit).all() }
      #expect(throws: DatabaseError.invalidLimit(limit)) {
        try snapshot.tree("t").entries(from: "a", to: "", limit: limit).all()
      }
    }
  }

  @Test(arguments: [false, true]) func aScanReadsNoValueBeyondItsRange(reversed: Bool) throws {
    let store = SimulatedPageStore()
    let writer = try Database(store: store, path: "entries", options: options(pageSize: 512))
    try writer.update(.durable) { update in
      for key in ["a", "c"] { try update.put(key, [UInt8](repeating: 7, count: 2_000), in: update.tree("t")) }
      try update.put("b", "!", in: update.tree("t"))
    }
    let offsets = try writer.read { snapshot in
      try ["a", "c"].map { try snapshot.tree("t").get($0)?.withUnsafeBytes { $0.baseAddress.map { $0 - store.base } } }
    }
    let damaged = store.processCrash()
    for offset in offsets { damaged.damage([8], at: try #require(offset)) }
    try Database(store: damaged, path: "entries", options: options(pageSize: 512)).read { snapshot in
      let found = try snapshot.tree("t").entries(withPrefix: "b", reversed: reversed).all()
      #expect(found == [Array("b!".utf8)])
      #expect(throws: DatabaseError.self) { try snapshot.tree("t").entries(withPrefix: "", reversed: reversed).all() }
    }
  }
}

extension ColdReadTests {
  /// The values from the key 1,000 up, or from the last key down, and the requests for them before and after the first.
  private func scan(_ tree: TreeView, _ file: ColdFile, to upper: [UInt8] = [0xFF], reversed: Bool) throws -> (
    values: [[UInt8]], before: Int, after: Int
  ) {
    tree.source.assumeMisses()
    var scan = BoundedScan(TreeSlice(view: tree, packedID: 0), reversed: reversed)
    let earlier = tree.source.requests
    var before = 0
    try file.key(1_000).withUnsafeBytes { lower in
      try upper.withUnsafeBytes { upper in
        scan.expect(from: lower, to: upper, limit: 60)
        before = tree.source.requests - earlier
        try scan.begin(from: lower, to: upper)
      }
    }
    let begun = tree.source.requests
    let values = try (0..<60).compactMap { _ in try scan.next().map { [UInt8]($0.value) } }
    return (values, before, tree.source.requests - begun)
  }

  /// The long name is that of a packed tree. A leaf has two or three of the small values, and a large one takes two pages.
  @Test(arguments: ["t", String(repeating: "p", count: 40)], [1_200, 6_000])
  func entriesWithALimitRequestExactlyTheirPages(name: String, size: Int) throws {
    let file = try ColdFile(count: 1_000, size: size)
    try file.with { database in
      try database.update(.durable) { update in
        for i in file.picks(file.count) { try update.put(file.key(i), file.value(i), in: update.tree(name)) }
      }
    }
    // The prefix selects the keys 500 to 599.
    let prefix = Array(file.key(500).dropLast(2))
    for (reversed, isPrefix) in [(false, false), (false, true), (true, false), (true, true)] {
      try file.with { database in
        try database.read { snapshot in
          let tree = try snapshot.tree(name)
          let source = tree.slice.view.source
          source.assumeMisses()
          let (earlier, start) = (source.requests, ThreadReads())
          let entries =
            isPrefix
            ? try tree.entries(withPrefix: prefix, reversed: reversed, limit: 60)
            : try tree.entries(
              from: file.key(reversed ? 0 : 500), to: reversed ? file.key(600) : nil, reversed: reversed, limit: 60)
          let begun = source.requests
          let found = try entries.all()
          #expect(found == (0..<60).map { reversed ? 599 - $0 : 500 + $0 }.map { file.key($0) + file.value($0) })
          #expect(begun > earlier && source.requests <= begun + 1)
          #expect(ThreadReads().bytes - start.bytes <= (size == 1_200 ? 35 : 125) * 4_096)
        }
      }
    }
  }

  /// Each scan has 1,500 pages, which is more than one request may have.
  @Test(arguments: [(count: 12_000, size: 1_200, limit: 4_500), (2_000, 6_000, 750)], [false, true])
  func theReadAheadEndsAtALargeLimit(shape: (count: Int, size: Int, limit: Int), reversed: Bool) throws {
    let file = try ColdFile(count: shape.count, size: shape.size)
    let bytes = try file.with { database in
      try database.read { snapshot in
        let tree = try snapshot.tree("t")
        tree.slice.view.source.assumeMisses()
        let found = try tree.entries(reversed: reversed, limit: shape.limit).all()
        #expect(found.count == shape.limit)
      }
    }
    #expect(bytes <= 1_550 * 4_096)
  }

  @Test(arguments: [false, true]) func aScanThatKnowsItsLimitRequestsItsLeavesAtOnce(reversed: Bool) throws {
    let file = try ColdFile(count: 3_000, size: 1_200, isAged: true)
    let numbers = (0..<60).map { reversed ? 2_999 - $0 : 1_000 + $0 }
    try file.with { database in
      try database.withTree { tree in
        let (all, none) = (try scan(tree, file, reversed: reversed), try scan(tree, file, to: [1], reversed: reversed))
        #expect(all.values == numbers.map(file.value) && all.before > 0 && all.after <= 1)
        #expect(none.values.isEmpty && none.before == 0)
      }
      // Some of an update's leaves are not in the file.
      try database.write { batch in
        for number in [1_030, 2_970] { try batch.put(TreeID(0), file.key(number), [1]) }
        let values = try scan(batch.view(TreeID(0)), file, reversed: reversed).values
        #expect(values == numbers.map { $0 == 1_030 || $0 == 2_970 ? [1] : file.value($0) })
      }
    }
  }
}
