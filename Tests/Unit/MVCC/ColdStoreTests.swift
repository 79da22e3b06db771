// Loads and requests must cover the pages that their operations then read. The model tests check that results do not change.
import Glibc
import NeedletailSystem
import Testing

@testable import NeedletailBackend
@testable import NeedletailMVCC

extension WriteBatch {
  func expectMisses() { source.meter?.expectMisses() }
}

@Suite(.enabled(if: (try? Fixture())?.database.isOnDisk == true, "tmpfs has no disk")) struct ColdStoreTests {
  private let fixture: Fixture
  private let keys = (10_000..<14_000).map { Bytes("k\($0)".utf8) }
  private var scattered: [Bytes] { (0..<60).map { keys[$0 * 1_777 % keys.count] } }

  /// Every key has two versions, and every seventh a value outside its leaf.
  init() throws {
    fixture = try Fixture()
    for round: UInt8 in 0..<2 {
      _ = try fixture.commit(
        keys.indices.map {
          Fixture.put(keys[$0], Bytes(repeating: round, count: $0 % 7 == 0 ? 9_000 : 1_200), 0, false, false, false)
        })
    }
    try fixture.reopen()
    // Without a warming thread, only the tested code reads.
    fixture.database.cache?.close()
    _ = fixture.database.cache?.note(.init(latency_ns: 0))
  }

  private func evict() {
    madvise(.init(mutating: fixture.database.store.base), Int(fixture.database.store.size), MADV_DONTNEED)
    let descriptor = open(fixture.path, O_RDONLY)
    fsync(descriptor)
    posix_fadvise(descriptor, 0, 0, POSIX_FADV_DONTNEED)
    close(descriptor)
  }

  private func pagesRead(_ body: () throws -> Void) rethrows -> Int {
    let before = ThreadReads()
    try body()
    return (ThreadReads().bytes - before.bytes) / 4096
  }

  private func withSpans(_ keys: [Bytes], _ body: ([UnsafeRawBufferPointer]) throws -> Void) rethrows {
    try Bytes(keys.joined()).withUnsafeBytes { bytes in
      try body(keys.indices.map { .init(rebasing: bytes[(6 * $0)...].prefix(6)) })
    }
  }

  /// With the seeds 239 and 491, a range begins in the leaf of the previous one.
  @Test(arguments: seeds(2) + [239, 491]) func aLoadedRangeNeedsNoDisk(seed: UInt64) throws {
    var (random, out) = (SeededGenerator(seed), OutBuffer())
    defer { out.free() }
    let view = fixture.reader.pin()
    let residency = try #require(ResidencyGuard(view))
    for _ in 0..<60 {
      let first = random.below(3_900)
      withSpans([keys[first], keys[first + 1 + random.below(7)]]) { bounds in
        var query = random.below(4) == 0 ? RangeQuery(key: bounds[0]) : RangeQuery(key: bounds[0], rangeEnd: bounds[1])
        (query.limit, query.revision) = (Int64(random.below(4)), random.below(2) == 0 ? 0 : 4_001)
        (query.order, query.target) = (random.below(2) == 0 ? .none : .descend, random.below(3) == 0 ? .mod : .key)
        (query.countOnly, query.minCreateRevision) = (random.below(6) == 0, random.below(4) == 0 ? Int64(first + 4) : 0)
        evict()
        residency.forget()
        #expect(throws: MVCCError.storage(.notInMemory)) {
          try fixture.store.range(residency.guarded(view), query, into: &out)
        }
        view.expectMisses()
        // A load stops early on a slow disk, so only one that has read nothing is known to be complete.
        while pagesRead({ #expect(fixture.store.load(view, query)) }) > 0 {}
        residency.forget()
        #expect(throws: Never.self) { try fixture.store.range(residency.guarded(view), query, into: &out) }
      }
    }
  }

  @Test(arguments: [false, true]) func aRangeNeedsNoValueBeyondItsEnds(descends: Bool) throws {
    var out = OutBuffer()
    defer { out.free() }
    let view = fixture.reader.pin()
    let residency = try #require(ResidencyGuard(view))
    evict()
    // Only the keys on either side of this range have values of several pages.
    try withSpans([keys[701], keys[707]]) { bounds in
      var (query, needed) = (RangeQuery(key: bounds[0], rangeEnd: bounds[1]), [Int]())
      query.order = descends ? .descend : .none
      while (try? fixture.store.range(residency.guarded(view), query, into: &out)) == nil {
        let missing = try #require(residency.missing)
        needed.append(missing.count)
        view.load([missing])
        residency.forget()
      }
      #expect(needed.max() == 1)
    }
  }

  @Test(arguments: [false, true]) func requestedEditsReadLittleMore(deletes: Bool) throws {
    let edits = scattered.map { deletes ? Fixture.delete($0, [], true) : Fixture.put($0, [1], 0, true, false, false) }
    var out = OutBuffer()
    defer { out.free() }
    evict()
    try fixture.database.write { batch in
      try fixture.writer.begin(batch)
      let requested = pagesRead {
        withSpans(scattered) { spans in
          var expected = ExpectedKeys()
          for key in spans { expected.add(changed: key, isDeletion: deletes) }
          fixture.writer.request(expected, batch)
        }
      }
      // The first also reads the end of the log, and the test's own code.
      try edits[0](fixture.writer, batch, &out)
      let rest = try pagesRead { for edit in edits[1...] { try edit(fixture.writer, batch, &out) } }
      #expect(requested > 60 && rest < 20)
    }
  }

  /// The range has live and deleted keys, all of which have changed since the revision.
  @Test(arguments: [false, true]) func aScanAtAPastRevisionRequestsOldVersionsTogether(descends: Bool) throws {
    _ = try fixture.commit(stride(from: 0, to: keys.count, by: 3).map { Fixture.delete(keys[$0], [], false) })
    let view = fixture.reader.pin()
    evict()
    view.expectMisses()
    try withSpans([keys[1_000], keys[3_000]]) { bounds in
      let (store, range) = (fixture.store, KeyRange(key: bounds[0], rangeEnd: bounds[1]))
      let reader = RangeReader(store: store, state: store.state(view), range: range, revision: 4_001, bound: .max)
      var scan = HistoricalScan(reader, descends: descends)
      var entry = ScanEntry()
      var (found, stepsWithReads, goesOn) = ([Bytes](), 0, true)
      while goesOn {
        if try pagesRead({ goesOn = try scan.next(&entry) }) > 0 { stepsWithReads += 1 }
        if goesOn, entry.fields.last == 0 { found.append(Bytes(entry.key)) }
      }
      #expect((descends ? found.reversed() : found) == Array(keys[1_000..<3_000]))
      #expect(stepsWithReads < 60, "for over 700 pages of the log")
    }
  }

  @Test func requestedVersionsNeedNoFurtherRead() throws {
    let view = fixture.reader.pin()
    evict()
    try withSpans(scattered) { keys in
      #expect(fixture.store.state(view).requestVersions(of: keys, at: 4_001, valueBytes: 1 << 20) == keys.count)
      let residency = try #require(ResidencyGuard(view))
      let state = fixture.store.state(residency.guarded(view))
      for key in keys { #expect(try #require(try state.last(key, at: 4_001)).revision.main <= 4_001) }
      withExtendedLifetime(residency) {}
    }
  }
}
