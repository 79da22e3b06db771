// Values that no server writes, in pages with valid checksums.
import NeedletailBackend
import NeedletailSystem
import NeedletailMVCC
import NeedletailMessages
import TestSupport
import Testing

@Suite struct StoreCheckTests {
  private func corruption(_ body: () throws -> Void) -> String? {
    do { try body() } catch let error as MVCCError { if case .corrupt(let what) = error { return what } } catch {}
    return nil
  }

  /// Opening the store detects these values, because incrementing them would trap.
  @Test func openingTheStoreReportsCorruptionIfARevisionOrTheAppliedIndexOrTermIsOutOfRange() throws {
    let changes: [([Int: UInt64], String)] = [
      ([StoreWord.revision: .max], "revision 18446744073709551615"), ([StoreWord.revision: 0], "revision 0"),
      ([StoreWord.revision: UInt64(Int64.max)], "revision 9223372036854775807"),
      ([StoreWord.compactedRevision: .max], "compacted at 18446744073709551615"),
      ([StoreWord.compactedRevision: 3, StoreWord.removedRevision: 4], "removed up to 4"),
      ([StoreWord.appliedIndex: .max], "log entry 18446744073709551615"), ([StoreWord.appliedTerm: .max], "term 18446"),
    ]
    for (words, text) in changes {
      let fixture = try Fixture()
      for i in 0..<5 { _ = try fixture.put([1], [UInt8(i)]) }
      #expect(fixture.database.storeProblem() == nil)
      try fixture.database.write { batch in for (place, value) in words { batch.setWord(place, value) } }
      let found = corruption { _ = try Store.open(fixture.database, identity: Fixture.identity) }
      #expect(found?.contains(text) == true, "\(found ?? "opened")")
      #expect(fixture.database.storeProblem() == .corrupt(found ?? ""))
    }
  }

  private func set(_ fixture: Fixture, _ tree: TreeID, _ name: Bytes, _ value: Bytes) throws {
    try fixture.database.write { batch in
      try name.withUnsafeBytes { name in try value.withUnsafeBytes { try batch.put(tree, name, $0) } }
    }
  }

  private static func lease(_ ttl: Int64, _ remaining: Int64) -> Bytes {
    [ttl, remaining].flatMap { number in (0..<8).map { UInt8(truncatingIfNeeded: number >> ($0 * 8)) } }
  }

  /// A pair in its short form: create and mod revision, version.
  private static func pair(_ create: UInt64, _ mod: UInt64, _ version: UInt64) -> Bytes {
    func varint(_ value: UInt64) -> Bytes {
      value < 128 ? [UInt8(value)] : [UInt8(truncatingIfNeeded: value) | 128] + varint(value >> 7)
    }
    return [0, 0x10] + varint(create) + [0x18] + varint(mod) + [0x20] + varint(version)
  }

  @Test func theStoreIntegrityCheckReportsTruncatedRecordsAndInvalidRevisionsOrTTLs() throws {
    let name: Bytes = [0, 0, 0, 0, 0, 0, 0, 5]
    let row: Bytes = [1, 1, 0, 0, 0, 9]
    let cases: [(KeyPath<Store, TreeID>, Bytes, Bytes)] = [
      (\.lease, name, StoreCheckTests.lease(18_446_744_073, 0)), (\.lease, name, StoreCheckTests.lease(10, 11)),
      (\.lease, name, StoreCheckTests.lease(10, -1)), (\.lease, name, [1]),
      (\.current, [7], StoreCheckTests.pair(2, 2, .max)), (\.current, [7], StoreCheckTests.pair(2, .max, 1)),
      (\.current, [7], StoreCheckTests.pair(3, 2, 1)), (\.current, [7], StoreCheckTests.pair(1, 2, 1)),
      (\.graveyard, [7], [0] + Bytes(repeating: 255, count: 8)),
      (\.log, Bytes(repeating: 255, count: 12), row), (\.log, name + [255, 255, 255, 255], row),
      (\.log, name + [0, 0, 0, 1], [1, 0, 0, 0, 0]), (\.meta, [1, 0, 0, 0, 9] + name, []),
    ]
    for (tree, key, value) in cases {
      let fixture = try Fixture()
      for i in 0..<9 { _ = try fixture.put([1], [UInt8(i)]) }
      #expect(fixture.database.storeProblem() == nil)
      try set(fixture, fixture.store[keyPath: tree], key, value)
      guard case .corrupt? = fixture.database.storeProblem() else {
        Issue.record("\(key) = \(value) was passed over")
        continue
      }
    }
  }

  private struct Discarded: Error {}

  /// For any contents of an entry, reading, hashing, changing and compacting return a result or an error.
  @Test(arguments: seeds(2)) func corruptEntriesNeverCrashReadsWritesHashingOrCompaction(seed: UInt64) throws {
    var generator = SeededGenerator(seed)
    let fixture = try Fixture()
    for id in Int64(1)...3 { _ = try fixture.grant(id, ttl: 100) }
    let long = Bytes(repeating: 9, count: 995)
    for i in 0..<60 {
      _ = try fixture.put(i % 9 == 0 ? long : [UInt8(i % 5)], Bytes(repeating: 5, count: i), lease: Int64(i % 4))
    }
    _ = try fixture.delete([1], [3])
    let trees = [
      fixture.store.current, fixture.store.graveyard, fixture.store.log, fixture.store.log, fixture.store.lease,
    ]
    for _ in 0..<300 {
      let tree = trees[Int.random(in: 0..<trees.count, using: &generator)]
      let (name, original) = try entry(fixture, tree, Int.random(in: 0..<60, using: &generator))
      var damaged = original
      for _ in 0...Int.random(in: 0...3, using: &generator) where !damaged.isEmpty {
        let at = Int.random(in: 0..<damaged.count, using: &generator)
        switch Int.random(in: 0..<4, using: &generator) {
        case 0: damaged.removeLast(damaged.count - at)
        case 1: for i in at..<min(damaged.count, at + 9) { damaged[i] = 255 }
        default: damaged[at] = .random(in: 0...255, using: &generator)
        }
      }
      try set(fixture, tree, name, damaged)
      try read(fixture)
      try change(fixture)
      try set(fixture, tree, name, original)
    }
    #expect(fixture.database.storeProblem() == nil)
  }

  private func entry(_ fixture: Fixture, _ tree: TreeID, _ place: Int) throws -> (Bytes, Bytes) {
    try fixture.database.write { batch in
      var cursor = try batch.cursor(tree)
      try #require(try cursor.first())
      for _ in 0..<(place % Int(batch.count(tree))) { _ = try cursor.next() }
      return (Bytes(try cursor.key), Bytes(try cursor.value))
    }
  }

  /// A read may return wrong data. Detecting that is the job of the page checksums.
  private func attempt(_ body: () throws -> Void) throws {
    do { try body() } catch is MVCCError {} catch is WireError {} catch is Discarded {}
  }

  private func read(_ fixture: Fixture) throws {
    let view = fixture.reader.pin()
    defer { fixture.reader.unpin() }
    for revision in [Int64(0), 20, 50] {
      try attempt { _ = try fixture.store.hashKV(view, revision: revision) }
      for target in [SortTarget.key, .value] {
        var out = OutBuffer()
        defer { out.free() }
        try attempt {
          try withBytes([0], [0]) { (key, end) throws(MVCCError) in
            var query = RangeQuery(key: key, rangeEnd: end)
            (query.revision, query.target, query.keysOnly) = (revision, target, revision == 20)
            try fixture.store.range(view, query, into: &out)
          }
        }
      }
    }
    try attempt { _ = try fixture.store.changes(view, after: 10, wants: { _ in true }, { _ in }) }
    try attempt { try fixture.store.forEachLease(view) { _, _ in } }
    for id in Int64(1)...3 { try attempt { _ = try fixture.store.keys(of: id, view) } }
  }

  /// Each in a batch that is thrown away.
  private func change(_ fixture: Fixture) throws {
    for step in 0..<6 {
      var out = OutBuffer()
      defer { out.free() }
      try attempt {
        try fixture.database.write { batch in
          try fixture.writer.begin(batch)
          try change(fixture.writer, batch, step, into: &out)
          throw Discarded()
        }
      }
      fixture.writer.restartRemoval()
      fixture.writer.capture?.removeAll()
    }
  }

  private func change(
    _ writer: StoreWriter, _ batch: WriteBatch, _ step: Int, into out: inout OutBuffer
  ) throws(MVCCError) {
    switch step {
    case 0: try Fixture.put([0], [1], 2, true, false, false)(writer, batch, &out)
    case 1: try Fixture.put(Bytes(repeating: 9, count: 995), [1], 0, true, false, false)(writer, batch, &out)
    case 2: try Fixture.delete([0], [0], true)(writer, batch, &out)
    case 3: try writer.revokeLease(batch, 1, term: 1, into: &out)
    case 4: try writer.checkpointLease(batch, 2, remaining: 5)
    default:
      batch.setWord(StoreWord.compactedRevision, 40)
      while try writer.removeCompacted(batch, rowsMax: 30) != nil {}
    }
  }

  /// Commands that encounter impossible entries fail instead of trapping.
  @Test func anOutOfRangeStoredKeyVersionOrLeaseTTLIsReportedAsCorruption() throws {
    let fixture = try Fixture()
    try set(fixture, fixture.store.current, [7], StoreCheckTests.pair(2, 2, .max))
    #expect(corruption { _ = try fixture.put([7], [1]) } != nil)
    try set(fixture, fixture.store.lease, [0, 0, 0, 0, 0, 0, 0, 5], StoreCheckTests.lease(.max, 0))
    #expect(corruption { _ = try fixture.put([8], [1], lease: 5) } != nil)
    #expect(corruption { _ = try fixture.leases() } != nil)
  }
}
