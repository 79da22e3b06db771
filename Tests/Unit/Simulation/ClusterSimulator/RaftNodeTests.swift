// A Raft node with its WAL on a simulated disk.
import Glibc
import NeedletailMVCC
import NeedletailRaft
import NeedletailSimulator
import NeedletailWAL
import Testing

@testable import NeedletailMember

@Suite struct RaftNodeTests {
  private func opener(_ disk: SimulatedLogDevice) -> LogOpener {
    var options = WALOptions()
    options.segmentSize = 256 << 10
    options.groupSize = 16 << 10
    options.background = false
    options.storeID = StoreID(high: 1, low: 2)
    return LogOpener(directory: "simulated", options: options) { disk }
  }

  private func open(_ disk: SimulatedLogDevice) throws -> LogOpener.Opened {
    let opened = try opener(disk).open(LogOpener.Tree(applied: LogMark())) {
      false
    } take: {
      free($0)
    }
    opened.entries.members = ConfigState(voters: [1, 2, 3])
    return opened
  }

  private func start(_ disk: SimulatedLogDevice) throws -> RaftNode {
    let opened = try open(disk)
    return try RaftNode(RaftOptions(id: 1, storage: opened.entries), opened)
  }

  /// Returns the messages that the node sends once all effects of `message` are durable.
  @discardableResult
  private func answers(_ replica: RaftNode, to message: Message) throws -> [Message] {
    replica.output = RaftNodeOutput()
    try replica.step(message)
    try replica.work()
    while replica.isWriting {
      try replica.log.reap(wait: true)
      try replica.work()
    }
    return replica.output.messages
  }

  /// Appends the first entries, of term 5, one at a time from member 2.
  private func follow(_ replica: RaftNode, term: UInt64, count: UInt64 = 10) throws {
    for index in 1...count {
      let entry = Entry(term: 5, index: index, data: [1])
      try answers(
        replica,
        to: Message(
          .append, to: 1, from: 2, term: term, logTerm: index == 1 ? 0 : 5, index: index - 1, entries: [entry]))
    }
  }

  private func votes(_ replica: RaftNode, for other: NodeID, term: UInt64, last: EntryID) throws -> Bool {
    try answers(replica, to: Message(.vote, to: 1, from: other, term: term, logTerm: last.term, index: last.index))
      .contains { $0.type == .voteResponse && !$0.reject }
  }

  /// While a WAL write is in flight, neither the term file nor the WAL records a new term.
  @Test func aCandidateWithAStalledDiskDoesNotLeadInATermThatACrashWouldErase() throws {
    let disk = SimulatedLogDevice()
    let node = try start(disk)
    try follow(node, term: 5)
    let entries = [Entry(term: 5, index: 11)]
    try node.step(Message(.append, to: 1, from: 2, term: 5, logTerm: 5, index: 10, entries: entries))
    try node.work()
    try node.campaign()
    try node.work()
    for voter: NodeID in [2, 3] { try node.step(Message(.voteResponse, to: 1, from: voter, term: 6)) }
    try node.work()
    #expect(try open(disk.crashImage { _ in false }).entries.hardState.term == 5)
    #expect(!node.leads(6) && !node.output.messages.contains { $0.type == .append })

    try answers(node, to: Message(.voteResponse, to: 1, from: 2, term: 6))
    #expect(try open(disk.crashImage { _ in false }).entries.hardState.term == 6)
    #expect(node.leads(6))
  }

  /// A crash right after the acknowledgement must not revert the change.
  @Test(arguments: [CommandTag.alarm, .noSpace, .configChange])
  func membershipAndAlarmEntriesAreAppliedOnlyAfterTheirCommitIndexIsOnDisk(tag: CommandTag) throws {
    let disk = SimulatedLogDevice()
    let replica = try start(disk)
    let entries = [CommandTag.put, tag, .put].enumerated().map { place, tag in
      [1, tag.rawValue].withUnsafeBytes { Entry(term: 5, index: UInt64(place + 1), bytes: $0) }
    }
    try answers(replica, to: Message(.append, to: 1, from: 2, term: 5, entries: entries))
    try replica.step(Message(.heartbeat, to: 1, from: 2, term: 5, commit: 3))
    try replica.work()
    #expect(replica.output.committed.map(\.index) == [1])
    try replica.log.reap(wait: true)
    try replica.work()
    #expect(replica.output.committed.map(\.index) == [1, 2, 3])
    disk.killProcess()
    #expect(try open(disk).handed == 3)
  }

  /// Each small write takes a block, so the entries that are kept for lagging members can fill a disk.
  @Test func aFullDiskFreesTheWALSegmentsKeptForLaggingMembers() throws {
    let node = try start(SimulatedLogDevice())
    try follow(node, term: 5, count: 200)
    var retention = Retention(ConsensusOptions())
    var effects = Effects()
    retention.checkpointed(through: 200)
    try retention.trim(node, hasOthers: true, isShortOfSpace: false, &effects)
    #expect(node.log.segmentCount > 3)
    try retention.trim(node, hasOthers: true, isShortOfSpace: true, &effects)
    #expect(node.log.segmentCount == 1)
    // Other members can still get the entries from memory.
    #expect(node.firstIndex <= 2)
  }

  /// A member acknowledges ten entries and votes in term 7. Its WAL is then corrupted at `offset` and discarded.
  private func afterDamage(at offset: Int) throws -> SimulatedLogDevice {
    let disk = SimulatedLogDevice()
    let replica = try start(disk)
    try follow(replica, term: 5)
    #expect(try votes(replica, for: 2, term: 7, last: EntryID(term: 5, index: 10)))
    disk.killProcess()
    let name = try #require(disk.fileNames.filter { $0.hasSuffix(".wal") }.min())
    var bytes = try #require(disk.contents(name))
    bytes[offset] ^= 1
    disk.overwrite(name, bytes)
    let error = try #require(throws: RecoveryError.self) { try open(disk) }
    #expect(error.isLogFailure)
    #expect(try opener(disk).giveUp(for: error))
    return disk.crashImage { _ in false }
  }

  @Test func appendAcknowledgementsAreCoalescedButRejectionsAreNot() throws {
    let replica = try start(SimulatedLogDevice())
    try follow(replica, term: 5)
    func append(after index: UInt64) -> Message {
      Message(.append, to: 1, from: 2, term: 5, logTerm: 5, index: index, entries: [Entry(term: 5, index: index + 1)])
    }
    for index: UInt64 in [20, 10, 11] { try replica.step(append(after: index)) }
    let sent = try answers(replica, to: append(after: 12))
    #expect(sent.map(\.index) == [20, 13] && sent.map(\.reject) == [true, false])
  }

  @Test func aFollowerAcknowledgesAnInstalledRaftSnapshotOnlyAfterItsWALRecordsIt() throws {
    let disk = SimulatedLogDevice()
    let replica = try start(disk)
    try answers(replica, to: Message(.heartbeat, to: 1, from: 2, term: 5))
    #expect(replica.beginInstall(of: 9))
    #expect(try replica.endInstall(applied: EntryID(term: 5, index: 9), members: ConfigState(voters: [1, 2, 3])))
    let sent = try answers(replica, to: Message(.append, to: 1, from: 2, term: 5, logTerm: 5, index: 9))
    #expect(sent.map(\.index) == [9])
    #expect(throws: RecoveryError.logGap(applied: 0, found: 10)) { try open(disk.crashImage { _ in false }) }
  }

  @Test func aMemberThatLostItsLogDeniesItsVoteToCandidatesBehindThatLogsLastEntry() throws {
    let disk = try afterDamage(at: 4096 + 9)
    let replica = try start(disk)
    #expect(replica.standing.lastIndex == 0 && !replica.raft.isPromotable)
    #expect(try !votes(replica, for: 3, term: 7, last: EntryID(term: 5, index: 10)), "it has voted in that term")
    let told = try answers(replica, to: Message(.heartbeat, to: 1, from: 2, term: 7, commit: 10))
    #expect(told.map(\.term) == [8], "the leader that counts on the old log steps down")
    #expect(try !votes(replica, for: 3, term: 9, last: EntryID(term: 5, index: 9)))
    #expect(try votes(replica, for: 2, term: 10, last: EntryID(term: 5, index: 10)))
    try follow(replica, term: 10)
    #expect(replica.raft.isPromotable)
    #expect(try open(disk.crashImage { _ in false }).termFile.promised == nil)
  }

  @Test func aMemberThatLostALogOfUnknownLengthVotesOnlyForCandidatesWithEntriesOfALaterTerm() throws {
    let replica = try start(try afterDamage(at: 9))
    #expect(try !votes(replica, for: 2, term: 9, last: EntryID(term: 7, index: 1_000)))
    #expect(try votes(replica, for: 2, term: 10, last: EntryID(term: 9, index: 11)))
  }

  @Test func recoveryDetectsThatTheNewestWALSegmentIsMissing() throws {
    let disk = SimulatedLogDevice()
    let replica = try start(disk)
    try follow(replica, term: 5, count: 200)
    disk.killProcess()
    try disk.remove(try #require(disk.fileNames.filter { $0.hasSuffix(".wal") }.max()))
    let error = try #require(throws: RecoveryError.self) { try open(disk) }
    #expect(error == .log(.endMissing(generation: replica.termFile.generation)))
    #expect(try opener(disk).giveUp(for: error))
    #expect(try open(disk).termFile.promised == LogMark(index: .max, term: 5))
  }

  @Test func aMemberPersistsANewerRaftTermOnlyAfterItsStalledDiskWriteCompletes() throws {
    let disk = SimulatedLogDevice()
    let replica = try start(disk)
    disk.isEager = { false }
    for term: UInt64 in [5, 6] {
      try replica.step(Message(.heartbeat, to: 1, from: 2, term: term))
      try replica.work()
    }
    #expect(replica.termFile.term == 5)
    try answers(replica, to: Message(.heartbeat, to: 1, from: 2, term: 6))
    #expect(replica.termFile.term == 6)
  }

  @Test func thePersistedRaftTermIsReadableWithOneOfItsTwoCopiesCorruptButNotWithBoth() throws {
    let disk = try afterDamage(at: 9)
    let (sound, bytes) = (try TermFile(disk), try #require(disk.contents("term")))
    for places in [[17], [4096 + 17], [17, 4096 + 17]] {
      var damaged = bytes
      for place in places { damaged[place] ^= 1 }
      disk.overwrite("term", damaged)
      #expect((try? TermFile(disk)) == (places.count == 1 ? sound : nil))
    }
  }

  @Test func theLengthOfAPromiseIsDurableAndHasAChecksumAfterTheBytesThatEarlierReleasesRead() throws {
    let disk = SimulatedLogDevice()
    let node = try start(disk)
    try follow(node, term: 5)
    #expect(try #require(disk.contents("term"))[52..<4096].allSatisfy { $0 == 0 }, "as release 0.6.0 writes it")
    node.withholding_ns = 500
    try node.work()
    let bytes = try #require(disk.contents("term"))
    #expect(try TermFile(disk.crashImage { _ in false }).withholding_ns == 500)
    for places in [[57], [4096 + 65], [57, 4096 + 65]] {
      var damaged = bytes
      for place in places { damaged[place] ^= 1 }
      disk.overwrite("term", damaged)
      #expect((try? TermFile(disk))?.withholding_ns == (places.count == 1 ? 500 : nil))
    }
  }

  @Test func aSoleVoterStopsSkippingReadIndexForLinearizableReadsOnceItProposesAMembershipChange() throws {
    var table = MemberTable()
    table.config = ConfigState(voters: [1])
    var (lifecycle, effects) = (Lifecycle(1, table, authRecovery: nil, hasState: true), Effects())
    #expect(lifecycle.isSoleVoter)
    lifecycle.proposedChange(at: 1)
    lifecycle.update(try start(SimulatedLogDevice()), isLeading: true, hasConfirmedRead: false, &effects)
    #expect(!lifecycle.isSoleVoter && lifecycle.awaitsApply)
  }

  /// The leader may still lose the entry. That includes the first entries of a new member, which never stored a vote.
  @Test func aRestartedFollowerKeepsUncommittedEntriesWithoutTreatingThemAsCommitted() throws {
    let disk = SimulatedLogDevice()
    let append = Message(.append, to: 1, from: 2, term: 5, entries: [Entry(term: 5, index: 1, data: [1])])
    #expect(try answers(try start(disk), to: append).map(\.type) == [.appendResponse])
    disk.killProcess()
    let again = try open(disk)
    #expect(again.entries.lastIndex == 1 && again.handed == 0)
    #expect(again.entries.hardState.term == 5 && again.entries.hardState.commit == 0)
  }

  /// The sender proposes again when it learns of a later term, so the original must not reach that term's log too.
  @Test func aMemberDropsAProposalThatWasForwardedInAnEarlierTerm() throws {
    let node = try start(SimulatedLogDevice())
    try follow(node, term: 5)
    let proposal = Message(.propose, to: 1, from: 3, logTerm: 4, entries: [Entry(data: [1])])
    #expect(throws: RaftError.proposalDropped) { try node.step(proposal) }
  }

  /// A revocation that one leader decided must not run under the next, which may have renewed the lease.
  @Test func aLeaseRevocationQueuedInAnEarlierTermIsNotForwardedToTheNewLeader() throws {
    let node = try start(SimulatedLogDevice())
    try follow(node, term: 5)
    var (proposals, effects) = (Proposals(incarnation: 1, timeout_ns: 1_000), Effects())
    defer { proposals.freeAll() }
    proposals.hold(.compact, [8, 1], now_ns: 0, &effects)
    let isSubmitted = proposals.submitAtOnce([(.leaseRevoke, [8, 1])], to: node, now_ns: 0, &effects)
    #expect(!isSubmitted)
    _ = proposals.submit(to: node, now_ns: 1, &effects)
    try node.work()
    let forwarded = node.output.messages.filter { $0.type == .propose }.flatMap(\.entries)
    #expect(forwarded.map { $0.data[1] } == [CommandTag.compact.rawValue])
  }
}
