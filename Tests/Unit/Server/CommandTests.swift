// Applies log entries without a node. Each entry is applied atomically, by the rules of the version that wrote it.
import Foundation
import NeedletailBackend
import NeedletailClient
import NeedletailMVCC
import NeedletailMember
import NeedletailTransport
import TestSupport
import Testing

/// A store that applies entries as a replay does.
private final class Replay {
  let database: Database
  let store: Store
  let applier: Applier
  private let directory: TemporaryDirectory
  private var index: UInt64 = 0

  init(pageSize: Int = 4096, responseLimit: Int = 1 << 30) throws {
    directory = try TemporaryDirectory()
    var options = DatabaseOptions()
    options.pageSize = pageSize
    database = try Database.open(directory.path + "/db", options)
    store = try Store.open(database, identity: StoreIdentity(clusterID: 1, memberID: 2), responseLimit: responseLimit)
    applier = Applier(store)
  }

  deinit { database.close() }

  /// Applies entries, in their log encoding, in one commit.
  @discardableResult
  func apply(_ entries: [Bytes]) throws -> AppliedCommit {
    var list = ProposalList()
    defer { list.freeAll() }
    for entry in entries {
      index += 1
      list.append(try #require(entry.withUnsafeBytes { Proposal.make(index: index, term: 1, $0) }))
    }
    return try applier.commit(list)
  }

  func apply(_ rules: UInt8, _ tag: CommandTag, _ request: Bytes) throws {
    try apply([[rules, tag.rawValue] + request])
  }

  /// Revision, keys and the hash of the history.
  func look() throws -> (revision: UInt64, keys: UInt64, hash: UInt32) {
    let reader = try database.makeReader()
    defer { reader.free() }
    let view = reader.pin()
    defer { reader.unpin() }
    let hash = try #require(try store.hashKV(view, revision: 0))
    return (hash.revision, view.tree(store.current).count, hash.hash)
  }

  var appliedIndex: UInt64 {
    get throws { try database.write { $0.word(StoreWord.appliedIndex) } }
  }
}

@Suite struct CommandTests {
  private static func put(_ key: Bytes, _ value: Bytes = [1]) -> Bytes { PutRequest(key: key, value: value).encoded() }

  @Test func onlyAnExecutedWriteThatNeedsSpaceCountsAsGrowth() throws {
    let replay = try Replay()
    /// The position, from 1, of the commit's entry that counts. 0 if none does.
    func growth(_ commands: (CommandTag, Bytes)...) throws -> UInt64 {
      let before = try replay.appliedIndex
      let index = try replay.apply(commands.map { [CommandRules.newest.rawValue, $0.0.rawValue] + $0.1 }).growthIndex
      return index == 0 ? 0 : index - before
    }
    func v2(_ action: V2Command.Action) -> (CommandTag, Bytes) {
      (.v2, V2Command(action, V2Path(cleaning: Bytes("/a".utf8)), now_ns: 1).encoded())
    }
    let (put, delete) = ((CommandTag.put, Self.put([1])), (CommandTag.deleteRange, Self.deletion.encoded()))
    let nested = TxnRequest(then: [.txn(TxnRequest(then: [.put(PutRequest(key: [1], value: []))]))])
    let untaken = TxnRequest(then: [], else: [.put(PutRequest(key: [1], value: []))])
    let grant = (CommandTag.leaseGrant, LeaseGrantRequest(ttl: 10, id: 5).encoded())
    #expect(try growth(put, put, delete) == 2 && growth(delete) == 0)
    #expect(try growth((.txn, nested.encoded())) == 1 && growth((.txn, untaken.encoded())) == 0)
    #expect(try growth(grant, grant, (.leaseRevoke, LeaseRequest(5).encoded())) == 1)
    #expect(try growth(v2(.create), v2(.create), v2(.delete), v2(.sync)) == 1)
    #expect(try growth((.compact, CompactionRequest(2).encoded())) == 0)
    let alarm = AlarmMember(Alarm(.noSpace, member: 2))
    let (raise, disarm) = (
      (CommandTag.noSpace, alarm.encoded()), (CommandTag.alarm, AlarmRequest(.deactivate, alarm).encoded())
    )
    #expect(try growth(put, raise, put, disarm) == 0 && growth(raise, disarm, put) == 3)
  }

  /// Deletes all keys and requests their previous values.
  private static var deletion: DeleteRangeRequest {
    var request = DeleteRangeRequest(.all)
    request.prevKV = true
    return request
  }

  /// The deleted key-value pairs exceed the response limit. Version 1 deleted them without returning them. Since
  /// version 2 the request is rejected.
  @Test func aDeleteWithOversizedPrevKVsIsAppliedFromAVersion1LogEntryButRejectedFromVersion2() throws {
    for (rules, revision, keys) in [(UInt8(1), UInt64(12), UInt64(0)), (2, 11, 10)] {
      let replay = try Replay(responseLimit: 5_000)
      for i in 0..<10 { try replay.apply(rules, .put, CommandTests.put([UInt8(i)], Bytes(repeating: 7, count: 1_000))) }
      let before = try replay.look()
      try replay.apply(rules, .deleteRange, CommandTests.deletion.encoded())
      let after = try replay.look()
      #expect(after.revision == revision && after.keys == keys)
      #expect((after.hash == before.hash) == (keys == 10))
    }
  }

  /// The same limit inside a transaction. A rejection also discards the transaction's other changes.
  @Test func aTxnWithOversizedPrevKVsIsAppliedFromAVersion1LogEntryButRejectedFromVersion2() throws {
    let request = TxnRequest(then: [.put(PutRequest(key: [99], value: [1])), .deleteRange(CommandTests.deletion)])
    for (rules, keys) in [(UInt8(1), UInt64(0)), (2, 10)] {
      let replay = try Replay(responseLimit: 5_000)
      for i in 0..<10 { try replay.apply(rules, .put, CommandTests.put([UInt8(i)], Bytes(repeating: 7, count: 1_000))) }
      try replay.apply(rules, .txn, request.encoded())
      #expect(try replay.look().keys == keys)
    }
  }

  @Test func applyingALogEntryOfAnUnknownFormatVersionOrOperationFailsWithAnErrorThatNamesIt() throws {
    let replay = try Replay()
    try replay.apply(2, .put, CommandTests.put([1]))
    let next = CommandRules.newest.rawValue + 1
    #expect(throws: MVCCError.unknownCommand("command version \(next)")) {
      try replay.apply(next, .put, CommandTests.put([2]))
    }
    #expect(replay.applier.failedIndex == 2)
    #expect(throws: MVCCError.unknownCommand("command kind 200")) { try replay.apply([[1, 200, 1]]) }
    for bytes: Bytes in [[1], [0, 1, 1], [1, 0]] {
      #expect(throws: MVCCError.corrupt("invalid command header")) { try replay.apply([bytes]) }
    }
    #expect(try replay.look().revision == 2)
  }

  /// Responses are held until their commit is published, so a commit accepts no more commands once they are large.
  @Test func anApplyBatchTakesNoMoreEntriesOnceItsResponsesExceedTheByteLimit() throws {
    let replay = try Replay()
    try replay.apply(3, .put, CommandTests.put([1], Bytes(repeating: 7, count: 1_000)))
    let request = TxnRequest(then: [.put(PutRequest(key: [2], value: [1])), .range(RangeRequest(.key([1])))]).encoded()
    var list = ProposalList()
    defer { list.freeAll() }
    for index in UInt64(2)...8 {
      let address = ReplyAddress(reactor: 0, method: 4, slot: 0, generation: 0, stream: UInt32(index), startedAt_ns: 0)
      let entry = try #require(request.withUnsafeBytes { Proposal.make(.txn, $0, reply: address) })
      (entry.pointee.index, entry.pointee.term) = (index, 1)
      list.append(entry)
    }
    for (count, last) in [(3, UInt64(4)), (3, 7), (1, 8)] {
      #expect(try replay.applier.commit(list, responseBytesMax: 2_500).count == count)
      var rest = list.removeAll(after: count)
      #expect(try list.count == count && list.lastIndex == last && replay.appliedIndex == last)
      var answered = 0
      replay.applier.forEachResponse { if $0.status == StatusCode.ok.rawValue, $0.body.count > 1_000 { answered += 1 } }
      #expect(answered == count)
      swap(&list, &rest)
      rest.freeAll()
    }
    #expect(try list.isEmpty && replay.look().revision == 9)
  }

  /// An empty entry only occupies an index in the log.
  @Test func emptyRaftEntriesAdvanceTheAppliedIndexButNotTheRevision() throws {
    let replay = try Replay()
    try replay.apply([[], [2, CommandTag.put.rawValue] + CommandTests.put([1]), []])
    #expect(try replay.look().revision == 2)
    #expect(try replay.appliedIndex == 3)
  }

  /// A replayed entry has no client, so its reads are skipped. Here they would reach an undecodable record.
  @Test func replayingATxnFromTheRaftLogAppliesItsPutButSkipsItsRange() throws {
    let replay = try Replay()
    for key in UInt8(1)...3 { try replay.apply(2, .put, CommandTests.put([key])) }
    try replay.database.write { batch in
      try Bytes([2]).withUnsafeBytes { key in
        try Bytes([99]).withUnsafeBytes { try batch.put(replay.store.current, key, $0) }
      }
    }
    let request = TxnRequest(then: [.put(PutRequest(key: [4], value: [1])), .range(RangeRequest(.all))])
    try replay.apply(2, .txn, request.encoded())
    #expect(try replay.database.write { $0.word(StoreWord.revision) } == 5)
  }

  /// Changes, removes or adds bytes in commands of each version. The result is a response, a rejection or a typed
  /// error.
  @Test(arguments: seeds(2)) func applyingACorruptLogEntryNeverCrashes(seed: UInt64) throws {
    var generator = SeededGenerator(seed)
    let checkpoints = LeaseCheckpointRequest([
      LeaseCheckpoint(id: 5, remainingTTL: 3), LeaseCheckpoint(id: 6, remainingTTL: .max),
    ])
    let range = TxnOperation.range(RangeRequest(.all))
    let requests: [(CommandTag, Bytes)] = [
      (.put, CommandTests.put([1, 2], Bytes(repeating: 3, count: 30))), (.deleteRange, CommandTests.deletion.encoded()),
      (
        .txn,
        TxnRequest(then: [.put(PutRequest(key: [4], value: [1])), range, .deleteRange(CommandTests.deletion)])
          .encoded()
      ),
      (.compact, CompactionRequest(3).encoded()), (.leaseGrant, LeaseGrantRequest(ttl: 60, id: 5).encoded()),
      (.leaseRevoke, LeaseRequest(5).encoded()), (.leaseCheckpoint, checkpoints.encoded()),
      (.alarm, AlarmRequest(.deactivate, AlarmMember(memberID: 3, alarm: 1)).encoded()),
    ]
    var replay = try Replay()
    var failed = 0
    for round in 0..<4_000 {
      // An alarm that was raised by chance would reject all later commands.
      if round % 250 == 0 {
        #expect(replay.database.storeProblem() == nil)
        replay = try Replay()
      }
      let (tag, request) = requests[Int.random(in: 0..<requests.count, using: &generator)]
      var entry = [UInt8.random(in: 1...2, using: &generator), tag.rawValue] + request
      for _ in 0..<Int.random(in: 0...3, using: &generator) {
        let at = Int.random(in: 2..<max(3, entry.count), using: &generator)
        switch Int.random(in: 0..<4, using: &generator) {
        case 0: entry.removeLast(min(entry.count - 2, at))
        case 1: entry.insert(contentsOf: Bytes(repeating: 255, count: 9), at: min(at, entry.count))
        default: if at < entry.count { entry[at] = .random(in: 0...255, using: &generator) }
        }
      }
      do { try replay.apply([entry]) } catch is MVCCError { failed += 1 }
    }
    #expect(failed > 100, "the damage was harmless")
  }

  /// Members may use different page sizes, and must agree on which puts succeed.
  @Test func aPutOfA40KBKeyIsAppliedWhateverTheDatabasePageSize() throws {
    let key = Bytes(repeating: 5, count: 40_000)
    let transaction = TxnRequest(then: [.put(PutRequest(key: key, value: [1]))]).encoded()
    for pageSize in [512, 4096, 65536] {
      let replay = try Replay(pageSize: pageSize)
      for (tag, request) in [(CommandTag.put, CommandTests.put(key)), (.txn, transaction)] {
        try replay.apply(2, tag, request)
      }
      let look = try replay.look()
      #expect(look.keys == 1)
      #expect(look.revision == 3)
    }
  }
}
