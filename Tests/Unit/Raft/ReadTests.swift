import Testing

@testable import NeedletailRaft

@Suite struct ReadTests {
  private func answer(_ raft: inout Raft, _ message: Message) throws {
    let type: MessageType = message.type == .append ? .appendResponse : .heartbeatResponse
    let index = message.type == .append ? message.index + UInt64(message.entries.count) : 0
    try raft.step(Message(type, to: 1, from: message.to, term: raft.term, index: index, context: message.context))
  }

  @Test func aNewLeaderAnswersReadIndexOnlyAfterCommittingAnEntryOfItsOwnTerm() throws {
    for voters in [[NodeID(1)], [1, 2, 3]] {
      var (raft, storage) = try makeRaft(voters: voters, terms: [1, 1])
      try raft.campaign()
      if voters.count == 1 {
        // Just elected: the last term's entries are not known to be committed.
        let ready = try raft.ready()
        storage.set(ready.hardState)
        try raft.advance()
        #expect(raft.role == .leader && raft.committed == 0)
        try raft.readIndex([7])
        let next = try raft.ready()
        #expect(next.readStates.isEmpty)
        try storage.append(next.entries)
        try raft.advance()
        #expect(try settle(&raft, storage).reads == [ReadState(index: 3, context: [7])])
        continue
      }
      try settle(&raft, storage)
      try raft.step(Message(.voteResponse, to: 1, from: 2, term: 2))
      try settle(&raft, storage)
      try raft.readIndex([7])
      let sent = try settle(&raft, storage)
      #expect(sent.reads.isEmpty && sent.messages.isEmpty)
      try raft.step(Message(.appendResponse, to: 1, from: 2, term: 2, index: 3))
      let round = try settle(&raft, storage)
      #expect(round.reads.isEmpty)
      let beat = try #require(round.messages.last { $0.type == .heartbeat && $0.to == 2 })
      try answer(&raft, beat)
      #expect(try settle(&raft, storage).reads == [ReadState(index: 3, context: [7])])
    }
  }

  /// All reads between two batches share a round. A response confirms the reads that had arrived when its request was
  /// sent.
  @Test func batchedReadsShareAHeartbeatRound() throws {
    var (raft, storage) = try makeRaft()
    try elect(&raft, storage)
    for i in 0..<100 { try raft.readIndex([UInt8(i)]) }
    let first = try settle(&raft, storage).messages
    #expect(first.map(\.type) == [.heartbeat, .heartbeat])
    try raft.readIndex([200])
    let second = try settle(&raft, storage).messages
    #expect(second.map(\.type) == [.heartbeat, .heartbeat])
    // The first round's responses do not confirm a read that arrived after that round was sent.
    try answer(&raft, first[0])
    #expect(try settle(&raft, storage).reads.map(\.context) == (0..<100).map { [UInt8($0)] })
    try answer(&raft, first[0])
    try answer(&raft, first[1])
    #expect(try settle(&raft, storage).reads.isEmpty)
    try answer(&raft, second[1])
    #expect(try settle(&raft, storage).reads.map(\.context) == [[200]])
  }

  /// The first message that a leader sends after a ReadIndex request from a member whose term is `behind` terms older.
  private func firstWord(voters: [NodeID], askedBy asker: NodeID, behind: UInt64 = 0) throws -> MessageType? {
    var (raft, storage) = try makeRaft(voters: voters, learners: [9], terms: [1, 1]) { $0.minimizesReadRounds = true }
    try elect(&raft, storage)
    var question = Message(.readIndex, to: 1, from: asker, entries: [Entry(data: [7])])
    question.logTerm = raft.term - behind
    try raft.step(question)
    return try settle(&raft, storage).messages.first?.type
  }

  @Test func readIndexNeedsNoHeartbeatIfTheLeaderAndASameTermRequestingVoterFormAQuorum() throws {
    #expect(try firstWord(voters: [1, 2, 3], askedBy: 2) == .readIndexResponse)
    #expect(try firstWord(voters: [1, 2, 3], askedBy: 9) == .heartbeat, "a learner has no say")
    #expect(try firstWord(voters: [1, 2, 3, 4], askedBy: 2) == .heartbeat)
    #expect(try firstWord(voters: [1, 2, 3], askedBy: 2, behind: 1) == .heartbeat)
    #expect(try firstWord(voters: [1, 2, 3], askedBy: 2, behind: 2) == .heartbeat, "earlier programs name no term")

    var (follower, storage) = try makeRaft(2) { $0.minimizesReadRounds = true }
    try follower.step(Message(.heartbeat, to: 2, from: 1, term: 5))
    try follower.readIndex([7])
    #expect(try settle(&follower, storage).messages.first { $0.type == .readIndex }?.logTerm == 5)
  }

  @Test func aResponseToALaterHeartbeatAlsoConfirmsEarlierReads() throws {
    var (raft, storage) = try makeRaft()
    try elect(&raft, storage)
    try raft.readIndex([1])
    try settle(&raft, storage)
    try raft.readIndex([2])
    let second = try settle(&raft, storage).messages
    try answer(&raft, second[0])
    #expect(try settle(&raft, storage).reads.map(\.context) == [[1], [2]])
  }

  /// Appends that leave while reads wait confirm them as well as heartbeats.
  @Test func anAppendResponseConfirmsLeadershipForPendingReads() throws {
    var (raft, storage) = try makeRaft()
    try elect(&raft, storage)
    try raft.readIndex([1])
    try settle(&raft, storage)
    try raft.propose([9])
    let append = try #require(try settle(&raft, storage).messages.first { $0.type == .append })
    try answer(&raft, append)
    #expect(try settle(&raft, storage).reads.map(\.context) == [[1]])
  }

  @Test func learnersDoNotConfirmReads() throws {
    var (raft, storage) = try makeRaft(voters: [1, 2], learners: [3])
    try elect(&raft, storage, votes: [2])
    try raft.readIndex([1])
    let round = try settle(&raft, storage).messages
    for beat in round where beat.to == 3 { try answer(&raft, beat) }
    #expect(try settle(&raft, storage).reads.isEmpty)
    for beat in round where beat.to == 2 { try answer(&raft, beat) }
    #expect(try settle(&raft, storage).reads.count == 1)
  }

  @Test func aFollowerBatchesReadsIntoOneReadIndexRequest() throws {
    var (follower, disk) = try makeRaft(2)
    try follower.step(Message(.heartbeat, to: 2, from: 1, term: 1))
    try settle(&follower, disk)
    for i in 0..<10 { try follower.readIndex([UInt8(i)]) }
    let asked = try settle(&follower, disk).messages
    #expect(asked.map(\.type) == [.readIndex] && asked.first?.entries.count == 10)
    var (raft, storage) = try makeRaft()
    try elect(&raft, storage)
    try raft.step(try #require(asked.first))
    let round = try settle(&raft, storage).messages
    try answer(&raft, try #require(round.first { $0.to == 3 }))
    let reply = try settle(&raft, storage).messages
    #expect(reply.map(\.type) == [.readIndexResponse])
    try follower.step(try #require(reply.first))
    #expect(try settle(&follower, disk).reads == (0..<10).map { ReadState(index: 1, context: [UInt8($0)]) })
  }

  @Test func theLeaderDropsReadIndexRequestsOverItsPendingLimit() throws {
    var (raft, storage) = try makeRaft { $0.waitingReadsMax = 10 }
    try elect(&raft, storage)
    for i in 0..<10 { try raft.readIndex([UInt8(i)]) }
    #expect(throws: RaftError.readDropped) { try raft.readIndex([10]) }
    for _ in 0..<100 {
      try raft.step(Message(.readIndex, to: 1, from: 2, entries: [Entry(data: [1])]))
      try settle(&raft, storage)
    }
    #expect(raft.waitingReads == 10)
    // The leader accepts all reads of a message or none.
    try raft.step(Message(.readIndex, to: 1, from: 2, entries: [Entry](repeating: Entry(data: [1]), count: 10)))
    #expect(raft.waitingReads == 10)
  }

  // MARK: The nearest quorum

  /// Begins a round for one read, and returns its heartbeats.
  private func round(_ raft: inout Raft, _ storage: MemoryStorage) throws -> [Message] {
    try raft.readIndex([1])
    return try settle(&raft, storage).messages
  }

  @Test(arguments: [[2, 3, 4, 5], [5, 4, 3, 2], [4, 2, 5, 3]] as [[NodeID]])
  func aRoundGoesToTheVotersThatRespondedFirstToTheLastRoundToAll(order: [NodeID]) throws {
    var (raft, storage) = try makeRaft(voters: [1, 2, 3, 4, 5], learners: [9]) { $0.minimizesReadRounds = true }
    try elect(&raft, storage, votes: [2, 3, 4, 5, 9])
    for order in [order.reversed(), order] {
      raft.widenReadRound()
      let wide = try round(&raft, storage)
      #expect(wide.map(\.to) == [2, 3, 4, 5])
      for id in order { try answer(&raft, try #require(wide.first { $0.to == id })) }
      #expect(try settle(&raft, storage).reads.count == 1)
      let narrow = try round(&raft, storage)
      #expect(narrow.map(\.to) == Array(order.prefix(2)))
      for beat in narrow { try answer(&raft, beat) }
      #expect(try settle(&raft, storage).reads.count == 1)
    }
  }

  @Test func aRoundWhoseVoterStallsIsRepeatedOnceToAllVoters() throws {
    var (raft, storage) = try makeRaft { $0.minimizesReadRounds = true }
    try elect(&raft, storage)
    for beat in try round(&raft, storage) { try answer(&raft, beat) }
    #expect(try round(&raft, storage).map(\.to) == [2])
    let wasNarrow = raft.awaitsNarrowRound()
    raft.widenReadRound()
    let wide = try settle(&raft, storage).messages
    let isNarrow = raft.awaitsNarrowRound()
    #expect(wasNarrow && !isNarrow && wide.map(\.to) == [2, 3])
    try answer(&raft, wide[1])
    #expect(try settle(&raft, storage).reads.count == 1)
    #expect(try round(&raft, storage).map(\.to) == [3])
  }

  // MARK: Leases

  private func servesAtOnce(_ raft: inout Raft, _ storage: MemoryStorage) throws -> Bool {
    raft.holdsLease = true
    try raft.readIndex([1])
    let isServed = try !settle(&raft, storage).reads.isEmpty
    let standing = raft.readStanding()
    #expect(standing.permitsLease == isServed)
    return isServed
  }

  @Test func startingALeaderTransferEndsTheLeaderLease() throws {
    var (raft, storage) = try makeRaft()
    try elect(&raft, storage)
    #expect(try servesAtOnce(&raft, storage))
    raft.transferLeader(to: 2)
    #expect(try !servesAtOnce(&raft, storage))
    // Also when it seems to have failed: the message may yet arrive.
    for _ in 0..<12 { raft.tick() }
    #expect(raft.role == .leader && raft.transferee == Node.none)
    #expect(try !servesAtOnce(&raft, storage))
  }

  @Test func aLeaderHasNoLeaseWhileAMembershipChangeIsPending() throws {
    var (raft, storage) = try makeRaft(voters: [1, 2])
    try elect(&raft, storage, votes: [2])
    try raft.propose(ConfigChange(changes: [SingleChange(.remove, 1)]))
    #expect(try !servesAtOnce(&raft, storage))
  }

  @Test func aLeaderCommitsAndAnnouncesNothingBeyondItsCommitLimit() throws {
    var (raft, storage) = try makeRaft()
    try elect(&raft, storage)
    let before = raft.committed
    raft.limitCommits(to: before)
    try raft.propose([1])
    for append in try settle(&raft, storage).messages { try answer(&raft, append) }
    #expect(try settle(&raft, storage).messages.allSatisfy { $0.commit <= before } && raft.committed == before)
    raft.limitCommits(to: before + 1)
    #expect(try settle(&raft, storage).messages.contains { $0.commit == before + 1 })
  }

  @Test func aTransferWaitsUntilThereIsNoCommitLimitAndWritesContinue() throws {
    var (raft, storage) = try makeRaft()
    try elect(&raft, storage)
    raft.limitCommits(to: 100)
    raft.transferLeader(to: 2)
    try raft.propose([1])
    for append in try settle(&raft, storage).messages { try answer(&raft, append) }
    #expect(try settle(&raft, storage).messages.allSatisfy { $0.type != .timeoutNow })
    #expect(raft.readStanding().isTransferring)
    raft.limitCommits(to: nil)
    #expect(try settle(&raft, storage).messages.contains { $0.type == .timeoutNow })
  }

  @Test func aMembershipChangeBecomesAnEmptyEntryWhileThereIsACommitLimit() throws {
    var (raft, storage) = try makeRaft()
    try elect(&raft, storage)
    raft.limitCommits(to: 100)
    try raft.propose(ConfigChange(changes: [SingleChange(.remove, 3)]))
    #expect(!raft.isChangingMembers)
  }

  @Test(arguments: [MessageType.vote, .preVote], [5, 6] as [UInt64])
  func aMemberThatWithholdsItsVoteIgnoresRequestsOfEveryTermExceptATransfers(type: MessageType, term: UInt64) throws {
    var (raft, storage) = try makeRaft(term: 5)
    raft.withholdsVotes = true
    try raft.step(Message(type, to: 1, from: 3, term: term))
    #expect(try settle(&raft, storage).messages.isEmpty && raft.term == 5)
    try raft.step(Message(.vote, to: 1, from: 3, term: term, context: Campaign.transferContext))
    #expect(raft.vote == 3)
  }

  @Test func aMemberThatWithholdsItsVoteCampaignsAtTheFirstTickAfterwards() throws {
    var (raft, _) = try makeRaft()
    raft.withholdsVotes = true
    try raft.campaign()
    for _ in 0..<25 { raft.tick() }
    #expect(raft.role == .follower)
    raft.withholdsVotes = false
    raft.tick()
    #expect(raft.role == .candidate)
  }

  @Test func aMemberThatWithholdsItsVoteCampaignsForATransfer() throws {
    var (raft, _) = try makeRaft()
    try raft.step(Message(.heartbeat, to: 1, from: 2, term: 1))
    raft.withholdsVotes = true
    try raft.step(Message(.timeoutNow, to: 1, from: 2, term: 1))
    #expect(raft.role == .candidate)
  }
}
