// Tags and forks decide results, and so are verified. The places of records only steer prefetches, and so are free.

import Testing

@testable import NeedletailBackend

struct LeafLayoutTests {
  enum Field: CaseIterable {
    case tag, forkDepth, forkByte
  }

  @Test(arguments: Field.allCases, seeds(2))
  func aWrongTagOrForkWithAValidChecksumIsRejected(field: Field, seed: UInt64) throws {
    let intact = try Patient(pageSize: 512)
    var random = SeededGenerator(seed)
    let id = random.pick(intact.find(.leaf).filter { LeafPage(intact.page($0)).count >= 3 })
    let leaf = LeafPage(intact.page(id))
    for i in [0, 1 + random.below(leaf.count - 2), leaf.count - 1] {
      let offset =
        switch field {
        case .tag: LeafPage.tagOffset(i) + random.below(2)
        case .forkDepth: LeafPage.depthOffset(i, count: leaf.count)
        case .forkByte: LeafPage.byteOffset(i, count: leaf.count)
        }
      let patient = intact.copy()
      patient.edit(id) { $0.assumingMemoryBound(to: UInt8.self)[offset] ^= 1 << random.below(8) }
      let (database, tree, key) = (try patient.open(), TreeID(0), leaf.key(i))
      defer { database.close() }
      let error = DatabaseError.corrupt(page: PageID(id), reason: .tag)
      #expect(throws: error, "seed \(seed)") { try database.write { try $0.put(tree, key, []) } }
      #expect(throws: error, "seed \(seed)") { try database.write { _ = try $0.delete(tree, key) } }
      #expect(throws: error, "seed \(seed)") {
        try database.withSnapshot(checks: .entries) { try $0.tree(tree).value(key) }
      }
      #expect(try database.check().problems.contains { $0.reason == .tag }, "seed \(seed)")
    }
  }

  private func shuffleRecords(of page: UnsafeMutableRawPointer, from old: LeafPage, _ random: inout SeededGenerator) {
    var upper = 512
    for i in (0..<old.count).shuffled(using: &random) {
      let record = old.recordOffset(i, count: old.count)
      upper -= old.recordLength(record)
      (page + upper).copyMemory(from: old.page + record, byteCount: old.recordLength(record))
      page.setU16(LeafPage.slotOffset(i, count: old.count), upper)
    }
    MutablePageHeader(page).setUpper(upper)
    MutablePageHeader(page).setGarbage(0)
  }

  @Test(arguments: seeds(2)) func theOrderOfRecordsAndTheRecordedSizesChangeNoResult(seed: UInt64) throws {
    let intact = try Patient(pageSize: 512)
    let patient = intact.copy()
    var (random, entries) = (SeededGenerator(seed), intact.entries)
    for id in intact.find(.leaf) {
      patient.edit(id) { page in
        shuffleRecords(of: page, from: LeafPage(intact.page(id)), &random)
        MutablePageHeader(page).setArrangedBytes(random.pick([0, random.below(513), random.below(65536), 65535]))
      }
    }
    for id in intact.find(.branch, level: 1) {
      let branch = BranchPage(intact.page(id))
      patient.edit(id) { page in
        for i in 0...branch.count {
          let count = Int(branch.liveCount(i))
          let sized = LeafSummary(count: count, size: random.pick([0, 63, random.below(64)]))
          page.setU16(BranchPage.countsOffset(branch.count) + 2 * i, random.chance(20) ? count : sized.bits)
        }
      }
    }
    let (database, tree) = (try patient.open(), TreeID(0))
    defer { database.close() }
    let stored = entries.keys.sorted(by: lexicographic)
    let keys = (stored + stored.map { $0 + [0] }).shuffled(using: &random)
    for _ in 0..<2 {
      try database.expectSound()
      try database.withSnapshot { (snapshot) throws in
        let (view, sorted) = (snapshot.tree(tree), entries.keys.sorted(by: lexicographic))
        try view.compare(entries, "seed \(seed)")
        #expect(try keys.map(view.value) == keys.map { entries[$0] }, "seed \(seed)")
        #expect(try view.values(keys) == keys.map { entries[$0] }, "seed \(seed)")
        #expect(try keys.allSatisfy { try view.rank($0) == sorted.rank(of: $0) }, "seed \(seed)")
      }
      try database.write { batch in
        for key in keys.prefix(200) {
          entries[key] = random.chance(30) ? nil : random.bytes(random.below(40))
          if let value = entries[key] { try batch.put(tree, key, value) } else { _ = try batch.delete(tree, key) }
        }
      }
    }
  }

  private func leaves(below page: UnsafeRawPointer, _ source: PageSource) throws -> [(LeafPage, LeafSummary?)] {
    let branch = BranchPage(page)
    return try (0...branch.count).flatMap { i in
      let child = try source.child(branch, i, level: branch.level - 1)
      return branch.level == 1 ? [(LeafPage(child), branch.reference(i).summary)] : try leaves(below: child, source)
    }
  }

  /// Branches split and merge too, and must keep the summaries of leaves that have not changed.
  @Test(arguments: [false, true], seeds(1)) func writtenRecordsLieWhereTheParentExpectsThem(spills: Bool, seed: UInt64)
    throws
  {
    let (directory, pageSize) = (try TemporaryDirectory(), 1024)
    let database = try Database.open(directory.file("db"), options(pageSize: pageSize, spills: spills))
    defer { database.close() }
    let tree = try database.write { try $0.openTree("t") }
    var (random, hasSpilled) = (SeededGenerator(seed), false)
    for (edits, deletions) in [(4000, 0), (100, 0), (1000, 50), (3000, 100), (20, 0)] {
      try database.write { batch in
        for _ in 0..<edits {
          let key = KeyShape.sharedPrefix.key(random.below(4000), keyMax: 100)
          if random.chance(deletions) {
            _ = try batch.delete(tree, key)
          } else {
            try batch.put(tree, key, random.bytes(20))
          }
          if try batch.spillIfNeeded() { hasSpilled = true }
        }
      }
      try database.withSnapshot { snapshot in
        let view = snapshot.tree(tree)
        var distance = 0
        for (leaf, summary) in try leaves(below: view.source.root(view.root), view.source) {
          let summary = try #require(summary)
          let records = (0..<leaf.count).map { (offset: leaf.recordOffset($0, count: leaf.count), tag: leaf.tag($0)) }
          let start = pageSize - leaf.arrangedBytes
          let buckets = records.filter { $0.offset >= start }.sorted { $0.offset < $1.offset }.map { $0.tag >> 10 }
          try #require(start - leaf.header.upper <= pageSize / 32 && buckets == buckets.sorted(), "seed \(seed)")
          try #require(summary.count == leaf.count, "seed \(seed)")
          try #require(abs(summary.size * pageSize / 64 - leaf.arrangedBytes) <= pageSize / 64, "seed \(seed)")
          for record in records {
            distance += abs(summary.expectedOffset(tag: record.tag, pageSize: pageSize) - record.offset)
          }
        }
        // Records in any order would be about a fifth of a page away.
        #expect(distance / Int(view.count) < pageSize / 10, "seed \(seed)")
      }
    }
    #expect(hasSpilled == spills)
  }
}
