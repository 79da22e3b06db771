// The guarantees of transactions, one rule at a time, and their errors.
import NeedletailBackend
import NeedletailSystem
import NeedletailMVCC
import NeedletailMessages
import Testing

@Suite struct TransactionTests {
  private static func key(_ text: String) -> Bytes { Bytes(text.utf8) }

  private func put(_ key: String, _ value: String = "") -> OperationSpec {
    .put(PutSpec(key: TransactionTests.key(key), value: Bytes(value.utf8)))
  }

  private func delete(_ key: String, _ end: String = "") -> OperationSpec {
    .delete(DeleteSpec(key: TransactionTests.key(key), end: TransactionTests.key(end)))
  }

  private func get(_ key: String, revision: Int64 = 0) -> OperationSpec {
    .range(RangeSpec(key: TransactionTests.key(key), revision: revision))
  }

  private func expect(
    _ spec: TxnSpec, _ error: MVCCError, _ code: StatusCode, _ text: String, in fixture: Fixture,
    location: SourceLocation = #_sourceLocation
  ) {
    #expect(throws: error, sourceLocation: location) { _ = try fixture.txn(spec) }
    #expect(error.statusCode == code && error.message == text, sourceLocation: location)
  }

  @Test func aTransactionAppliesItsOperationsInOrderAtOneRevision() throws {
    let fixture = try Fixture()
    let result = try fixture.txn(
      TxnSpec(success: [put("a", "1"), get("a"), put("b", "2"), delete("d"), .txn(TxnSpec(success: [put("c", "3")]))]))
    #expect(result.revision == 2 && result.succeeded)
    guard case .range(let seen) = result.responses[1] else { throw WireError() }
    #expect(seen.kvs.first?.value == [49] && seen.revision == 2, "an operation sees those before it")
    guard case .delete(let nothing) = result.responses[3] else { throw WireError() }
    #expect(nothing.deleted == 0 && nothing.revision == 2, "the revision has begun")
    for key in ["a", "b", "c"] { #expect(try fixture.get(Bytes(key.utf8))?.mod == 2) }
    // A delete that finds nothing before any change reports the old revision, and the revision does not advance.
    let idle = try fixture.txn(TxnSpec(success: [delete("x"), get("a")]))
    #expect(idle.revision == 2 && idle.responses.first == .delete(WriteAnswer(revision: 2)))
  }

  @Test func aKeyPutByOneNestedTransactionCanBeDeletedByTheNextInTheSameRequest() throws {
    let fixture = try Fixture()
    _ = try fixture.txn(
      TxnSpec(success: [.txn(TxnSpec(success: [put("a", "1")])), .txn(TxnSpec(success: [delete("a")]))]))
    #expect(try fixture.get([97]) == nil)
    #expect(try fixture.get([97], revision: 2) == nil)
    _ = try fixture.put([97], [2])
    #expect(try fixture.get([97])?.version == 1)
    #expect(try fixture.get([97], revision: 2) == nil)
    // A delete with an unbounded end conflicts with no put.
    let result = try fixture.txn(
      TxnSpec(success: [put("b"), .delete(DeleteSpec(key: [97], end: [0], prevKV: true))]))
    guard case .delete(let deleted) = result.responses[1] else { throw WireError() }
    #expect(deleted.deleted == 2 && deleted.previous.map(\.key) == [[97], [98]])
  }

  @Test func nestedComparesSeeTheStoreAsItWasBeforeTheOuterTransaction() throws {
    let fixture = try Fixture()
    let nested = TxnSpec(
      compares: [CompareSpec(key: [97], relation: 1)], success: [put("seen")], failure: [put("unseen")])
    let result = try fixture.txn(TxnSpec(success: [put("a"), .txn(nested)]))
    guard case .txn(let inner) = result.responses[1] else { throw WireError() }
    #expect(!inner.succeeded)
    #expect(try fixture.get(Bytes("unseen".utf8)) != nil)
  }

  @Test func aRejectedTransactionChangesNothing() throws {
    let fixture = try Fixture()
    _ = try fixture.put([107], [1])
    let empty = "etcdserver: key is not provided"
    let double = "etcdserver: duplicate key given in txn request"
    expect(TxnSpec(compares: [CompareSpec(key: [])]), .keyNotProvided, .invalidArgument, empty, in: fixture)
    expect(TxnSpec(success: [put("")]), .keyNotProvided, .invalidArgument, empty, in: fixture)
    expect(TxnSpec(failure: [get("")]), .keyNotProvided, .invalidArgument, empty, in: fixture)
    expect(
      TxnSpec(failure: [.txn(TxnSpec(success: [delete("")]))]), .keyNotProvided, .invalidArgument, empty, in: fixture)
    expect(TxnSpec(success: [put("a"), put("a")]), .duplicateKey, .invalidArgument, double, in: fixture)
    expect(TxnSpec(success: [put("b"), delete("a", "c")]), .duplicateKey, .invalidArgument, double, in: fixture)
    expect(TxnSpec(failure: [delete("b"), put("b")]), .duplicateKey, .invalidArgument, double, in: fixture)
    let deletes = TxnSpec(success: [delete("a")])
    expect(TxnSpec(success: [.txn(deletes), put("a")]), .duplicateKey, .invalidArgument, double, in: fixture)
    expect(
      TxnSpec(success: [.txn(deletes), .txn(TxnSpec(success: [put("a")]))]), .duplicateKey, .invalidArgument, double,
      in: fixture)
    expect(TxnSpec(success: [.none]), .keyNotFound, .invalidArgument, "etcdserver: key not found", in: fixture)
    var keeps = PutSpec(key: [120])
    keeps.ignoreValue = true
    expect(
      TxnSpec(success: [put("k"), .put(keeps)]), .keyNotFound, .invalidArgument, "etcdserver: key not found",
      in: fixture)
    keeps.value = [1]
    expect(
      TxnSpec(success: [.put(keeps)]), .valueProvided, .invalidArgument, "etcdserver: value is provided", in: fixture)
    var leased = PutSpec(key: [120], lease: 4)
    expect(
      TxnSpec(success: [put("k"), .put(leased)]), .leaseNotFound, .notFound, "etcdserver: requested lease not found",
      in: fixture)
    leased.ignoreLease = true
    expect(
      TxnSpec(success: [.put(leased)]), .leaseProvided, .invalidArgument, "etcdserver: lease is provided", in: fixture)
    expect(
      TxnSpec(success: [put("k"), get("k", revision: 3)]), .futureRevision, .outOfRange,
      "etcdserver: mvcc: required revision is a future revision", in: fixture)
    // The same where nothing is changed, and the transaction runs on a snapshot.
    expect(
      TxnSpec(success: [get("k", revision: 3)]), .futureRevision, .outOfRange,
      "etcdserver: mvcc: required revision is a future revision", in: fixture)
    #expect(try fixture.get([107])?.mod == 2)
    #expect(try fixture.range(RangeSpec(key: [0], end: [0])).revision == 2)
  }

  @Test func nestedTransactionsShareTheOperationLimit() throws {
    let fixture = try Fixture()
    let text = "etcdserver: too many operations in txn request"
    func puts(_ count: Int) -> [OperationSpec] { (0..<count).map { put("k\($0)") } }
    #expect(try fixture.txn(TxnSpec(success: puts(128))).responses.count == 128)
    expect(TxnSpec(success: puts(129)), .tooManyOperations, .invalidArgument, text, in: fixture)
    expect(TxnSpec(failure: puts(129)), .tooManyOperations, .invalidArgument, text, in: fixture)
    let comparisons = [CompareSpec](repeating: CompareSpec(key: [1]), count: 129)
    expect(TxnSpec(compares: comparisons), .tooManyOperations, .invalidArgument, text, in: fixture)
    #expect(try fixture.txn(TxnSpec(success: [.txn(TxnSpec(success: puts(127)))])).revision == 3)
    expect(
      TxnSpec(success: [.txn(TxnSpec(success: puts(128)))]), .tooManyOperations, .invalidArgument, text, in: fixture)
  }

  /// Both branches of a nested transaction may put the same key. A put that keeps the value of a key deleted earlier in
  /// the transaction stores an empty value.
  @Test func puttingAKeyInBothBranchesOfANestedTxnIsNotADuplicateKeyError() throws {
    let fixture = try Fixture()
    #expect(try fixture.txn(TxnSpec(success: [.txn(TxnSpec(success: [put("a")], failure: [put("a")]))])).revision == 2)
    _ = try fixture.put([97], [9])
    var keeps = PutSpec(key: [97])
    keeps.ignoreValue = true
    _ = try fixture.txn(TxnSpec(success: [.delete(DeleteSpec(key: [97], end: [0])), .put(keeps)]))
    let kv = try #require(try fixture.get([97]))
    #expect(kv.value == [] && kv.version == 1 && kv.create == 4)
  }

  /// By the rules up to version 2.
  @Test func underVersion2ApplyRulesATransactionWithAnOversizedResponseStillCommitsItsWrites() throws {
    let fixture = try Fixture()
    for i in 0..<20 { _ = try fixture.put([UInt8(i + 1)], Bytes(repeating: 0, count: 1000)) }
    let store = try Store.open(fixture.database, identity: Fixture.identity, responseLimit: 10_000)
    let writer = StoreWriter(store)
    writer.rules = .version2
    let arena = Arena()
    let transaction = arena.transaction(
      TxnSpec(success: [put("k"), .txn(TxnSpec(success: [.range(RangeSpec(key: [0], end: [0]))])), put("l")]))
    var out = OutBuffer()
    defer { out.free() }
    try fixture.database.write { batch in
      try writer.begin(batch)
      #expect(throws: MVCCError.responseTooLarge(limit: 10_000)) {
        try writer.transaction(batch, transaction, term: 7, into: &out)
      }
      writer.finish(batch, appliedIndex: 99, appliedTerm: 7)
    }
    withExtendedLifetime(arena) { #expect(out.count == 0) }
    #expect(try fixture.get(Bytes("k".utf8))?.mod == 22 && fixture.get(Bytes("l".utf8))?.mod == 22)
  }

  /// The store's state does not depend on the sort budget either: the whole transaction is applied, as one revision.
  @Test func aTxnInAVersion2LogEntryKeepsItsWritesEvenIfItsRangeExceedsTheSortLimit() throws {
    let fixture = try Fixture()
    for i in 0..<200 { _ = try fixture.put(Bytes("key\(i)".utf8), [1]) }
    let store = try Store.open(fixture.database, identity: Fixture.identity, sortLimit: 1_000)
    let writer = StoreWriter(store)
    writer.rules = .version2
    let arena = Arena()
    let sorted = RangeSpec(key: [0], end: [0], order: .descend, target: .version)
    let transaction = arena.transaction(TxnSpec(success: [put("k"), .range(sorted), put("l")]))
    var out = OutBuffer()
    defer { out.free() }
    try fixture.database.write { batch in
      try writer.begin(batch)
      #expect(throws: MVCCError.sortTooLarge(limit: 1_000)) {
        try writer.transaction(batch, transaction, term: 7, into: &out)
      }
      writer.finish(batch, appliedIndex: 999, appliedTerm: 7)
    }
    withExtendedLifetime(arena) { #expect(out.count == 0) }
    #expect(try fixture.get(Bytes("k".utf8))?.mod == 202 && fixture.get(Bytes("l".utf8))?.mod == 202)
    #expect(try fixture.put([9], [9]).revision == 203)
  }
}
