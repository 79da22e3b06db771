// Windows of changes: the edge cases that random commands seldom reach.
import NeedletailBackend
import NeedletailSystem
import NeedletailMVCC
import Testing

@Suite struct EventTests {
  private func put(_ key: String, _ value: String) -> OperationSpec {
    .put(PutSpec(key: Bytes(key.utf8), value: Bytes(value.utf8)))
  }

  private func all(_ after: UInt64) -> WindowSpec {
    WindowSpec(after: after, key: [0], end: [0], withPrevious: true)
  }

  @Test(arguments: [9, 5_400]) func aReplicasWatchMayStartAtTheCompactedRevision(size: Int) throws {
    let fixture = try Fixture()
    for _ in 0..<3 { _ = try fixture.put([1], Bytes(repeating: 1, count: size)) }
    let replica = try Store.open(fixture.database, identity: Fixture.identity, isReplica: true)
    try fixture.database.write { $0.setWord(StoreWord.compactedRevision, 3) }
    let view = fixture.reader.pin()
    defer { fixture.reader.unpin() }
    #expect(replica.oldestEvents(view) == 3)
  }

  /// An event's previous key-value pair is the one before its revision, even if the revision changed the key earlier.
  @Test func aWatchEventsPrevKVIsFromBeforeTheTransactionEvenIfItChangedTheKeyTwice() throws {
    let fixture = try Fixture()
    _ = try fixture.put(Bytes("a".utf8), Bytes("old".utf8))
    let delete = TxnSpec(success: [.delete(DeleteSpec(key: Bytes("a".utf8)))])
    _ = try fixture.txn(
      TxnSpec(success: [.txn(TxnSpec(success: [put("a", "new"), put("b", "made")])), .txn(delete)]))
    let read = try fixture.allChanges(all(2))
    #expect(read.map { $0.previous?.value } == [Bytes("old".utf8), nil, Bytes("old".utf8)])
    #expect(read.map(\.isDelete) == [false, false, true])
    #expect(try fixture.capturedChanges(after: 2, through: 3, withPrevious: true) == read)
    // A key that did not exist before has no previous key-value pair, although the revision created one.
    let deleteC = TxnSpec(success: [.delete(DeleteSpec(key: Bytes("c".utf8)))])
    _ = try fixture.txn(TxnSpec(success: [.txn(TxnSpec(success: [put("c", "1")])), .txn(deleteC)]))
    let gone = try fixture.allChanges(all(3))
    #expect(gone.map { $0.previous == nil } == [true, true] && gone.map(\.isDelete) == [false, true])
    #expect(try fixture.capturedChanges(after: 3, through: 4, withPrevious: true) == gone)
  }

  /// As in etcd, both deletions report the pair from before the revision, and the put between them creates the key.
  @Test func deletePutDeleteOfAKeyInOneTxnYieldsThreeEventsAndBothDeletesCarryTheOldValue() throws {
    let fixture = try Fixture()
    _ = try fixture.put(Bytes("b".utf8), Bytes("old".utf8))
    let delete = OperationSpec.delete(DeleteSpec(key: Bytes("a".utf8), end: [0]))
    _ = try fixture.txn(TxnSpec(success: [.txn(TxnSpec(success: [delete, put("b", "new")])), delete]))
    let events = try fixture.allChanges(all(2))
    #expect(events.map(\.isDelete) == [true, false, true])
    #expect(events.map { $0.previous?.value } == [Bytes("old".utf8), nil, Bytes("old".utf8)])
    #expect(try fixture.capturedChanges(after: 2, through: 3, withPrevious: true) == events)
    #expect(try fixture.changesInParts(all(2), of: 3, rowsMax: 1) == events)
  }

  /// The previous value is found without scanning all changes of the revision. With so many keys, a scan would take
  /// minutes.
  @Test func inAHugeTransactionOnlyEventsForKeysThatExistedBeforeItHaveAPrevKV() throws {
    let fixture = try Fixture()
    let count = 100_000
    let puts = TxnSpec(success: (0..<count).map { put("k\($0)", "v") })
    let delete = TxnSpec(success: [.delete(DeleteSpec(key: [0], end: [0]))])
    _ = try fixture.put(Bytes("k7".utf8), Bytes("old".utf8))
    _ = try fixture.txn(TxnSpec(success: [.txn(puts), .txn(delete)]), operationsMax: 2 * count)
    let events = try fixture.capturedChanges(after: 2, through: 3, withPrevious: true)
    #expect(events.count == 2 * count)
    #expect(events.filter { $0.previous != nil }.map(\.isDelete) == [false, true])
    #expect(events.last { $0.previous != nil }?.previous?.value == Bytes("old".utf8))
  }

  /// A window's limits never split a revision, and never prevent progress.
  @Test func limitsOnABatchOfWatchEventsNeverSplitARevision() throws {
    let fixture = try Fixture()
    _ = try fixture.txn(TxnSpec(success: (0..<50).map { put("k\($0)", "v") }))
    _ = try fixture.put([1], [1])
    var spec = all(1)
    spec.window.rowsMax = 1
    spec.window.changesMax = 1
    spec.window.bytesMax = 1
    let (events, reached) = try fixture.changes(spec)
    #expect(events.count == 50 && reached == 2)
    spec.after = reached
    #expect(try fixture.changes(spec).events.count == 1 && fixture.changes(spec).reached == 3)
    // A window that matches no key does not end early.
    let nothing = WindowSpec(after: 1, key: [9], end: [])
    #expect(try fixture.changes(nothing).reached == 3)
  }

  /// A window stops at an oversized revision, which must be read in parts. The revisions before and after it are read
  /// normally.
  @Test func aBatchOfWatchEventsEndsBeforeAnOversizedRevision() throws {
    let fixture = try Fixture()
    _ = try fixture.put([1], [1])
    _ = try fixture.txn(TxnSpec(success: (0..<50).map { put("k\($0)", "v") }))
    _ = try fixture.put([1], [2])
    var spec = all(1)
    spec.window.revisionBytesMax = 2_000
    #expect(try fixture.changes(spec).events.count == 1 && fixture.changes(spec).reached == 2)
    spec.after = 2
    #expect(try fixture.changes(spec).events.isEmpty && fixture.changes(spec).reached == 2)
    let whole = try fixture.changes(all(2)).events.filter { $0.kv.mod == 3 }
    #expect(try fixture.changesInParts(spec, of: 3, rowsMax: 7) == whole && whole.count == 50)
    spec.after = 3
    #expect(try fixture.changes(spec).reached == 4)
    // Only the matching changes count toward a revision's size.
    spec = WindowSpec(after: 1, key: Bytes("k1".utf8), end: [], window: spec.window)
    #expect(try fixture.changes(spec).events.count == 1 && fixture.changes(spec).reached == 4)
  }

  @Test func readsOfWatchEventsBelowTheCompactedRevisionAreRejected() throws {
    let fixture = try Fixture()
    for i in 0..<6 { _ = try fixture.put([97], [UInt8(i)]) }
    _ = try fixture.compact(5)
    #expect(throws: MVCCError.compacted) { try fixture.changes(all(3)) }
    let (events, reached) = try fixture.changes(all(4))
    #expect(reached == 7 && events.map(\.kv.mod) == [5, 6, 7])
    #expect(events.map { $0.previous?.mod } == [nil, 5, 6])
    while try fixture.removeCompacted(rows: 1) {}
    #expect(try fixture.allChanges(all(4)) == events)
  }

  /// The values that the compacted revision replaced are removed. The values that it wrote belong to events, and stay.
  @Test func compactionKeepsTheEventsOfTheCompactedRevisionItself() throws {
    let fixture = try Fixture()
    for key in ["a", "b", "c"] {
      for _ in 0..<3 { _ = try fixture.put(Bytes(key.utf8), Bytes(repeating: 1, count: 9_000)) }
    }
    _ = try fixture.delete(Bytes("c".utf8))
    let delete = TxnSpec(success: [.delete(DeleteSpec(key: Bytes("a".utf8), end: Bytes("c".utf8)))])
    let made = TxnSpec(success: [put("a", "made"), put("c", "made"), put("d", "made")])
    _ = try fixture.txn(TxnSpec(success: [.txn(made), .txn(delete)]))
    _ = try fixture.put(Bytes("a".utf8), Bytes("later".utf8))
    _ = try fixture.compact(12)
    let events = try fixture.allChanges(all(11))
    #expect(events.map(\.isDelete) == [false, false, false, true, true, false])
    #expect(events.map(\.kv.value) == ["made", "made", "made", "", "", "later"].map { Bytes($0.utf8) })
    #expect(events.allSatisfy { $0.previous == nil })
    let hash = try fixture.hash()
    while try fixture.removeCompacted(rows: 1) {}
    #expect(try fixture.allChanges(all(11)) == events && fixture.hash() == hash)
    #expect(fixture.database.sizes.liveBytes < 9_000 * 3)
    try fixture.reopen()
    while try fixture.removeCompacted(rows: 2) {}
    #expect(try fixture.allChanges(all(11)) == events && fixture.hash() == hash)
  }

  /// The key's history ends in a tombstone, which a compaction at that revision removes.
  @Test(arguments: [false, true]) func paginatedWatchHistoryIncludesAPutWhoseKeyWasDeletedInTheSameRevision(
    isPutAgain: Bool
  )
    throws
  {
    let fixture = try Fixture()
    let delete = TxnSpec(success: [.delete(DeleteSpec(key: Bytes("a".utf8), end: Bytes("c".utf8)))])
    _ = try fixture.txn(TxnSpec(success: [.txn(TxnSpec(success: [put("a", "1"), put("b", "2")])), .txn(delete)]))
    let events = try fixture.allChanges(all(1))
    #expect(events.map(\.kv.value) == ["1", "2", "", ""].map { Bytes($0.utf8) })
    #expect(try fixture.changesInParts(all(1), of: 2, rowsMax: 1) == events)
    _ = try fixture.put(Bytes((isPutAgain ? "a" : "z").utf8), [])
    #expect(try fixture.changesInParts(all(1), of: 2, rowsMax: 1) == events)
    _ = try fixture.compact(2)
    while try fixture.removeCompacted(rows: 1) {}
    #expect(try fixture.changesInParts(all(1), of: 2, rowsMax: 1) == events)
    _ = try fixture.put(Bytes("b".utf8), [])
    #expect(try fixture.changesInParts(all(1), of: 2, rowsMax: 1) == events)
  }

  /// A capture that exceeds its limit keeps nothing, and the next capture is complete again.
  @Test func theWatchEventBufferDropsAllItsEventsOnOverflowAndThenCapturesNewOnes() throws {
    let fixture = try Fixture()
    fixture.writer.capture?.free()
    fixture.writer.capture = EventCapture(bytesMax: 100)
    _ = try fixture.put([97], Bytes(repeating: 1, count: 200))
    _ = try fixture.put([97], [1])
    #expect(fixture.writer.capture?.hasOverflowed == true)
    let none = fixture.writer.capture?.take(after: 1, through: 3)
    #expect(none == nil)
    _ = try fixture.put([98], [2])
    #expect(try fixture.capturedChanges(after: 3, through: 4, withPrevious: false).map(\.kv.mod) == [4])
  }
}
