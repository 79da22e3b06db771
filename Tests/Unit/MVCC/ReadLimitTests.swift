// Limits on the records that one request may scan. A read continues in slices, with the same result as a single pass.
// An applied command is rejected before it changes anything, identically on every member.
import NeedletailBackend
import NeedletailSystem
import NeedletailMVCC
import NeedletailMessages
import Testing

@Suite struct ReadLimitTests {
  /// A store with a past: keys put again, deleted, revived, some of it compacted.
  private func fill(_ fixture: Fixture, _ generator: inout SeededGenerator) throws {
    for step in 0..<400 {
      let key = Bytes("k\(Int.random(in: 0..<90, using: &generator))".utf8)
      if Int.random(in: 0..<4, using: &generator) == 0 {
        _ = try fixture.delete(key)
      } else {
        _ = try fixture.put(key, Bytes(repeating: 7, count: Int.random(in: 0..<40, using: &generator)))
      }
      if step == 150 { _ = try fixture.compact(100) }
    }
  }

  private func query(_ generator: inout SeededGenerator) -> RangeSpec {
    var spec = RangeSpec(key: Bool.random(using: &generator) ? [0] : Bytes("k3".utf8), end: [0])
    if Int.random(in: 0..<4, using: &generator) == 0 { spec.end = Bytes("k6".utf8) }
    if Int.random(in: 0..<8, using: &generator) == 0 { spec.end = Bytes("a".utf8) }
    if Bool.random(using: &generator) { spec.revision = Int64.random(in: 100...300, using: &generator) }
    if Bool.random(using: &generator) { spec.limit = Int64.random(in: 1...40, using: &generator) }
    if Int.random(in: 0..<3, using: &generator) == 0 { spec.minMod = Int64.random(in: 1...300, using: &generator) }
    spec.order = [.none, .ascend, .descend].randomElement(using: &generator) ?? .none
    spec.target = [.key, .key, .version, .create, .mod, .value].randomElement(using: &generator) ?? .key
    spec.keysOnly = Bool.random(using: &generator)
    spec.countOnly = Int.random(in: 0..<4, using: &generator) == 0
    return spec
  }

  private func withQuery<R>(_ spec: RangeSpec, _ body: (RangeQuery) throws(MVCCError) -> R) throws(MVCCError) -> R {
    try withBytes(spec.key, spec.end) { (key, end) throws(MVCCError) in
      var query = RangeQuery(key: key, rangeEnd: end)
      (query.limit, query.revision, query.order, query.target) = (spec.limit, spec.revision, spec.order, spec.target)
      (query.keysOnly, query.countOnly, query.minModRevision) = (spec.keysOnly, spec.countOnly, spec.minMod)
      query.term = 7
      return try body(query)
    }
  }

  private func stream(
    _ fixture: Fixture, _ spec: RangeSpec, _ form: RangeStream.Form, _ step: Int
  ) throws -> Bytes {
    let reader = try fixture.database.makeReader()
    let stream = try withQuery(spec) { (query) throws(MVCCError) in
      try RangeStream(fixture.store, reader, query, form)
    }
    var out = OutBuffer()
    defer { out.free() }
    if form == .measured { while try !stream.measure(entriesMax: step) {} }
    var lastChunk = 0
    while try !stream.write(into: &out, bytesMax: step) { lastChunk = out.count }
    // 0x12 begins a pair.
    if form == .pieces, lastChunk > 0 { #expect(out.bytes[lastChunk] == 0x12, "the last chunk has the last pair") }
    if form == .measured { #expect(out.count == stream.size) }
    return Bytes(out.bytes)
  }

  /// The results agree for any query, at any revision, and for any step size.
  @Test(arguments: seeds(3)) func aStreamedRangeReturnsTheSameResponseAsAnUnstreamedOne(seed: UInt64) throws {
    var generator = SeededGenerator(seed)
    let fixture = try Fixture()
    try fill(fixture, &generator)
    let view = fixture.reader.pin()
    defer { fixture.reader.unpin() }
    for _ in 0..<200 {
      let spec = query(&generator)
      var out = OutBuffer()
      defer { out.free() }
      try withQuery(spec) { (query) throws(MVCCError) in try fixture.store.range(view, query, into: &out) }
      let whole = Bytes(out.bytes)
      for step in [1, 7, 1_000_000] {
        #expect(try stream(fixture, spec, .measured, step) == whole, "seed \(seed): \(spec)")
        guard spec.target == .key else { continue }
        #expect(try decode(stream(fixture, spec, .pieces, step)) == decode(whole), "seed \(seed): \(spec)")
      }
    }
  }

  /// Decodes the fields in any order, because a response in pieces has its key-value pairs first.
  private func decode(_ bytes: Bytes) throws -> RangeAnswer {
    let answer = try bytes.withUnsafeBytes { try RangeResponse($0) }
    var found = RangeAnswer(revision: answer.header.revision)
    (found.more, found.count) = (answer.more, answer.count)
    found.kvs = answer.kvs.map {
      KeyValue(
        key: $0.key, create: $0.createRevision, mod: $0.modRevision, version: $0.version, value: $0.value,
        lease: $0.lease)
    }
    return found
  }

  /// These reads return little but scan much, so they must not run on a thread where other requests wait.
  @Test func aReadOverTheReactorsScanLimitFailsWithoutWritingAPartialResponse() throws {
    let fixture = try Fixture()
    for i in 0..<450 { _ = try fixture.put(Bytes("k\(i)".utf8), [1]) }
    for i in 0..<150 { _ = try fixture.delete(Bytes("k\(i)".utf8)) }
    var limits = ReadLimits()
    limits.inlineRecords = 100
    let store = try Store.open(fixture.database, identity: Fixture.identity, inlineLimit: 1 << 20, reads: limits)
    let view = fixture.reader.pin()
    defer { fixture.reader.unpin() }
    var out = OutBuffer()
    defer { out.free() }
    let long = [
      RangeSpec(key: [0], end: [0], minMod: 1_000), RangeSpec(key: [0], end: [0], revision: 250, countOnly: true),
      RangeSpec(key: [0], end: [0], limit: 1, revision: 250), RangeSpec(key: [0], end: [0], limit: 1, revision: 1),
      RangeSpec(key: [0], end: [0], order: .descend, target: .value, keysOnly: true, minMod: 1_000),
    ]
    for spec in long {
      #expect(throws: MVCCError.scanLimitExceeded(limit: spec.target == .key ? 100 : 200)) {
        try withQuery(spec) { (query) throws(MVCCError) in
          try store.range(view, query, into: &out)
        }
      }
      #expect(out.count == 0)
    }
    let short = [RangeSpec(key: [0], end: [0], limit: 1), RangeSpec(key: [0], end: [0], countOnly: true)]
    for spec in short { try withQuery(spec) { (query) throws(MVCCError) in try store.range(view, query, into: &out) } }
    let transaction = Arena()
    let txn = transaction.transaction(
      TxnSpec(success: [OperationSpec](repeating: .range(RangeSpec(key: [0], end: [0], minMod: 1_000)), count: 1)))
    out.removeAll()
    #expect(throws: MVCCError.scanLimitExceeded(limit: 100)) {
      _ = try store.readTransaction(view, txn, term: 7, .inline(bytesMax: .max), into: &out)
    }
    #expect(out.count == 0)
    withExtendedLifetime(transaction) {}
  }

  // MARK: Applied commands

  private static let put = OperationSpec.put(PutSpec(key: [1], value: [1]))

  /// Scans 111 keys and returns none.
  private static let part = RangeSpec(key: Bytes("key1".utf8), end: Bytes("key2".utf8), minMod: 1_000)

  /// Each scans more than 200 keys, or responds with more than 5,000 bytes.
  private static let large: [(TxnSpec, MVCCError)] = [
    (TxnSpec(compares: [CompareSpec(key: [0], end: [0], relation: 1)], success: [put]), .scanLimitExceeded(limit: 200)),
    (TxnSpec(success: [put, .range(RangeSpec(key: [0], end: [0], minMod: 1_000))]), .scanLimitExceeded(limit: 200)),
    (
      TxnSpec(success: [put, .range(RangeSpec(key: [0], end: [0], revision: 290, countOnly: true))]),
      .scanLimitExceeded(limit: 200)
    ),
    (
      TxnSpec(success: [
        put, .txn(TxnSpec(success: [OperationSpec](repeating: .range(part), count: 2))),
      ]), .scanLimitExceeded(limit: 200)
    ),
    (TxnSpec(success: [put, .range(RangeSpec(key: [0], end: [0], limit: 90))]), .responseTooLarge(limit: 5_000)),
    (TxnSpec(success: [put, .delete(DeleteSpec(key: [0], end: [0], prevKV: true))]), .deletedTooLarge(limit: 5_000)),
  ]

  /// The transaction is rejected before any change. Entries logged under older rules are applied as they were then.
  @Test(arguments: [CommandRules.version2, .version3])
  func aTxnOverTheScanOrResponseLimitIsRejectedInLogEntryVersion3ButAppliedInVersion2(rules: CommandRules) throws {
    let fixture = try Fixture()
    for i in 0..<300 { _ = try fixture.put(Bytes("key\(i)".utf8), Bytes(repeating: 7, count: 50)) }
    var limits = ReadLimits()
    (limits.appliedRecords, limits.bufferedResponseBytes) = (200, 5_000)
    let store = try Store.open(fixture.database, identity: Fixture.identity, reads: limits)
    let writer = StoreWriter(store)
    let arena = Arena()
    var out = OutBuffer()
    defer { out.free() }
    for (spec, rejection) in ReadLimitTests.large {
      let transaction = arena.transaction(spec)
      try fixture.database.write { batch in
        try writer.begin(batch)
        writer.rules = rules
        let before = writer.revision
        if rules == .version3 {
          #expect(throws: rejection) { try writer.transaction(batch, transaction, term: 7, into: &out) }
          #expect(writer.revision == before && out.count == 0)
        } else {
          try writer.transaction(batch, transaction, term: 7, into: &out)
          #expect(writer.revision == before + 1)
        }
        writer.finish(batch, appliedIndex: 999, appliedTerm: 7)
      }
      out.removeAll()
    }
    withExtendedLifetime(arena) {}
  }

  /// Each member removes compacted deletions at its own pace, so a transaction's scan limit must not depend on that.
  @Test func theTransactionScanLimitGivesTheSameResultOnMembersAtDifferentStagesOfCompaction() throws {
    let members = [try Fixture(), try Fixture()]
    for member in members {
      for i in 0..<60 { _ = try member.put(Bytes("key\(i)".utf8), [1]) }
      for i in 0..<20 { _ = try member.delete(Bytes("key\(i)".utf8)) }
      _ = try member.compact(75)
    }
    while try members[0].removeCompacted(rows: 1_000) {}
    #expect(try members[0].entries(members[0].store.graveyard) < members[1].entries(members[1].store.graveyard))
    let specs = [
      TxnSpec(success: [ReadLimitTests.put, .range(RangeSpec(key: [0], end: [0], revision: 76))]),
      TxnSpec(success: [ReadLimitTests.put, .range(RangeSpec(key: [0], end: [0], limit: 3, revision: 76))]),
      TxnSpec(success: [ReadLimitTests.put, .range(RangeSpec(key: [0], end: [0], revision: 78, countOnly: true))]),
    ]
    for spec in specs {
      var rejected = 0
      for records in 1...200 {
        let outcomes = try members.map { member in
          var limits = ReadLimits()
          limits.appliedRecords = records
          let writer = StoreWriter(try Store.open(member.database, identity: Fixture.identity, reads: limits))
          let arena = Arena()
          let transaction = arena.transaction(spec)
          var out = OutBuffer()
          defer { out.free() }
          return try member.database.write { batch in
            try writer.begin(batch)
            var outcome: MVCCError?
            do throws(MVCCError) { try writer.transaction(batch, transaction, term: 7, into: &out) } catch {
              outcome = error
            }
            withExtendedLifetime(arena) {}
            writer.finish(batch, appliedIndex: 999, appliedTerm: 7)
            return outcome
          }
        }
        #expect(outcomes[0] == outcomes[1], "\(records) records")
        if outcomes[0] != nil { rejected += 1 }
      }
      #expect(rejected > 20 && rejected < 200)
    }
  }
}
