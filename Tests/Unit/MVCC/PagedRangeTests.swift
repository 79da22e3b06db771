// Paged ranges: their counts at past revisions, the cost of those counts, and the fallback to a stream.
import NeedletailBackend
import NeedletailSystem
import NeedletailMVCC
import NeedletailMessages
import Testing

@Suite struct PagedRangeTests {
  private func key(_ number: Int) -> Bytes { Bytes("k\(10_000 + number)".utf8) }

  private func range(_ store: Store, _ fixture: Fixture, _ spec: RangeSpec, prefersStream: Bool = false) throws
    -> RangeAnswer
  {
    let view = fixture.reader.pin()
    defer { fixture.reader.unpin() }
    var out = OutBuffer()
    defer { out.free() }
    try withBytes(spec.key, spec.end) { (key, end) throws(MVCCError) in
      var query = RangeQuery(key: key, rangeEnd: end)
      (query.limit, query.revision, query.term, query.prefersStream) = (spec.limit, spec.revision, 7, prefersStream)
      try store.range(view, query, into: &out)
    }
    return try RangeAnswer(Bytes(out.bytes))
  }

  /// Lists of different revisions and ends are interleaved with each other and with writes. A range without a limit is the oracle.
  @Test(arguments: seeds(3)) func eachPageOfAPaginatedRangeReportsTheRemainingKeyCountDespiteInterleavedWrites(
    seed: UInt64
  ) throws {
    var generator = SeededGenerator(seed)
    let fixture = try Fixture()
    func change() throws -> Int64 {
      let key = key(Int.random(in: 0..<300, using: &generator))
      let size = [1, 200, 6_000].randomElement(using: &generator) ?? 0
      return try Int.random(in: 0..<3, using: &generator) == 0
        ? fixture.delete(key).revision : fixture.put(key, Bytes(repeating: 1, count: size)).revision
    }
    var revision: Int64 = 0
    for _ in 0..<500 { revision = try change() }
    var lists = try [revision, revision - 1, revision / 2].flatMap { revision in
      try [[0], key(200), key(201)].map { end in
        let spec = RangeSpec(key: key(0), end: end, revision: revision)
        return (spec: spec, rest: try fixture.range(spec).kvs[...])
      }
    }
    while let i = lists.indices.filter({ !lists[$0].rest.isEmpty }).randomElement(using: &generator) {
      lists[i].spec.limit = Int64.random(in: 1...12, using: &generator)
      let (spec, rest) = lists[i]
      let page = try fixture.range(spec)
      #expect(page.count == rest.count && page.more == (rest.count > spec.limit), "seed \(seed): \(spec)")
      try #require(page.kvs == Array(rest.prefix(Int(spec.limit))), "seed \(seed): \(spec)")
      lists[i].rest = rest.dropFirst(page.kvs.count)
      let after = (page.kvs.last?.key ?? []) + [0]
      lists[i].spec.key = Bool.random(using: &generator) ? after : lists[i].rest.first?.key ?? after
      _ = try change()
    }
  }

  /// The scan limit distinguishes a recount from a subtraction.
  @Test func laterPagesOfARangeReuseTheKeyCountInsteadOfRescanning() throws {
    let fixture = try Fixture()
    var revision: Int64 = 0
    for i in 0..<400 { revision = try fixture.put(key(i), [1]).revision }
    for i in 0..<200 { _ = try fixture.put(Bytes("other\(i)".utf8), [1]) }
    var reads = ReadLimits()
    reads.inlineRecords = 50
    let store = try Store.open(fixture.database, identity: Fixture.identity, inlineLimit: 1 << 20, reads: reads)
    var spec = RangeSpec(key: key(0), end: Bytes("l".utf8), limit: 10, revision: revision)
    #expect(throws: MVCCError.scanLimitExceeded(limit: 50)) { try range(store, fixture, spec) }
    let reader = try fixture.database.makeReader()
    try withBytes(spec.key, spec.end) { (key, end) throws(MVCCError) in
      var query = RangeQuery(key: key, rangeEnd: end)
      (query.limit, query.revision) = (10, revision)
      let stream = try RangeStream(store, reader, query, .measured)
      while try !stream.measure(entriesMax: 50) {}
    }
    for first in stride(from: 10, to: 300, by: 10) {
      spec.key = key(first - 1) + [0]
      #expect(try range(store, fixture, spec).count == 400 - first)
    }
    store.pageCounts.willInstall(appliedIndex: fixture.index)
    spec.key = key(10)
    #expect(throws: MVCCError.scanLimitExceeded(limit: 50)) { try range(store, fixture, spec) }
  }

  /// The first values are large and the rest tiny, so only a projection finds this range too large.
  @Test func aStreamableRangeIsNotBufferedIfItsFirstValuesPredictAnOversizedResponse() throws {
    let fixture = try Fixture()
    for i in 0..<200 { _ = try fixture.put(key(i), Bytes(repeating: 1, count: i < 5 ? 1_000 : 1)) }
    let store = try Store.open(fixture.database, identity: Fixture.identity, inlineLimit: 64 << 10)
    var spec = RangeSpec(key: key(0), end: [0])
    #expect(try range(store, fixture, spec).kvs.count == 200)
    #expect(throws: MVCCError.responseTooLarge(limit: 64 << 10)) {
      try range(store, fixture, spec, prefersStream: true)
    }
    // Among many streams it might have to wait, so its exact size decides.
    let streams = try (0..<8).map { _ in
      let reader = try fixture.database.makeReader()
      return try withBytes(spec.key, spec.end) { (key, end) throws(MVCCError) in
        try RangeStream(store, reader, RangeQuery(key: key, rangeEnd: end), .measured)
      }
    }
    #expect(try range(store, fixture, spec, prefersStream: true).kvs.count == 200)
    withExtendedLifetime(streams) {}
    spec.limit = 50
    #expect(try range(store, fixture, spec, prefersStream: true).kvs.count == 50)
  }
}
