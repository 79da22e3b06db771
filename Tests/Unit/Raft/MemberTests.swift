import Testing

@testable import NeedletailRaft

@Suite struct MemberTests {
  @Test func onlyOneConfigChangeMayBePending() throws {
    var (raft, storage) = try makeRaft()
    try elect(&raft, storage)
    try raft.propose(ConfigChange(changes: [SingleChange(.addVoter, 4)]))
    try raft.propose(ConfigChange(changes: [SingleChange(.addVoter, 5)]))
    try settle(&raft, storage)
    #expect(storage.log.suffix(2).map(\.kind) == [.configChangeV2, .normal])
    // A new leader may have one in its log that it doesn't know to be committed.
    var (next, disk) = try makeRaft(terms: [1, 1])
    try elect(&next, disk, commits: false)
    try next.propose(ConfigChange(changes: [SingleChange(.addVoter, 5)]))
    #expect(next.log.unstable.entries.last?.kind ?? disk.log.last?.kind == .normal)
  }

  @Test func removingTheLastVoterOrExitingJointConsensusWhenNotInItBecomesANoOpEntry() throws {
    var (raft, storage) = try makeRaft(voters: [1])
    try elect(&raft, storage, votes: [])
    for changes in [[SingleChange(.remove, 1)], []] {
      try raft.propose(ConfigChange(changes: changes))
      try settle(&raft, storage)
      #expect(storage.log.last?.kind == .normal)
    }
  }

  @Test func malformedConfigChangesAreRejected() throws {
    var (raft, storage) = try makeRaft(voters: [1])
    try elect(&raft, storage, votes: [])
    let last = raft.lastIndex
    #expect(throws: RaftError.self) { try raft.propose(entries: [Entry(kind: .configChangeV2, data: [0xff])]) }
    #expect(throws: RaftError.self) { try raft.propose(entries: []) }
    #expect(raft.lastIndex == last)
  }

  @Test func learnersDoNotCountTowardTheQuorum() throws {
    var (raft, storage) = try makeRaft(voters: [1, 2], learners: [3, 4, 5])
    try elect(&raft, storage, votes: [2])
    try raft.propose([1])
    try settle(&raft, storage)
    for learner in [NodeID(3), 4, 5] {
      try raft.step(Message(.appendResponse, to: 1, from: learner, term: 1, index: raft.lastIndex))
    }
    #expect(raft.committed == raft.lastIndex - 1)
    try raft.step(Message(.appendResponse, to: 1, from: 2, term: 1, index: raft.lastIndex))
    #expect(raft.committed == raft.lastIndex)
  }

  /// The only voter has sent a promotion and another entry, lost the latter in a crash, and applied the promotion.
  @Test(arguments: [false, true]) func aLearnerLearnsOfItsPromotionFromAVoteRequest(hasOtherLog: Bool) throws {
    let promotion = ConfigChange(changes: [SingleChange(.addVoter, 2)]).entry
    var (voter, voterStorage) = try makeRaft(voters: [1], learners: [2]) { $0.votesCarryCommit = true }
    try elect(&voter, voterStorage, votes: [])
    try voter.propose(ConfigChange(changes: [SingleChange(.addVoter, 2)]))
    try settle(&voter, voterStorage)
    // A later term ends its leadership, as the crash would.
    try voter.step(Message(.appendResponse, to: 1, from: 2, term: 2))
    try voter.campaign()
    let request = try #require(try settle(&voter, voterStorage).messages.first { $0.type == .vote })

    var (learner, storage) = try makeRaft(2, voters: [1], learners: [2])
    var entries = [Entry(), promotion, Entry()]
    for place in entries.indices {
      (entries[place].term, entries[place].index) = (hasOtherLog ? 2 : 1, UInt64(place + 1))
    }
    try learner.step(Message(.append, to: 2, from: 1, term: entries[0].term, entries: entries))
    try settle(&learner, storage)
    try learner.step(request)
    #expect(try settle(&learner, storage).messages.map(\.reject) == [true])
    #expect(learner.committed == (hasOtherLog ? 0 : 2))
    #expect(learner.isPromotable == !hasOtherLog)
  }

  /// A joint configuration commits only with both quorums. The leader then leaves it automatically.
  @Test func aJointConfigurationNeedsBothQuorumsAndIsLeftAutomatically() throws {
    var (raft, storage) = try makeRaft(voters: [1])
    try elect(&raft, storage, votes: [])
    try raft.propose(ConfigChange(changes: [SingleChange(.addVoter, 2), SingleChange(.addVoter, 3)]))
    try settle(&raft, storage)
    #expect("\(raft.config)" == "voters=(1 2 3)&&(1) autoleave")
    let joint = raft.committed
    #expect(raft.lastIndex == joint + 1)
    try raft.step(Message(.appendResponse, to: 1, from: 2, term: 1, index: raft.lastIndex))
    try settle(&raft, storage)
    #expect("\(raft.config)" == "voters=(1 2 3)" && raft.committed == joint + 1)
  }

  /// A removed leader keeps leading, but its own log does not count toward the quorum.
  @Test func aRemovedLeaderDoesNotCountItselfTowardTheQuorum() throws {
    var (raft, storage) = try makeRaft()
    try elect(&raft, storage)
    try raft.propose(ConfigChange(changes: [SingleChange(.remove, 1)]))
    try raft.propose([7])
    try settle(&raft, storage)
    try raft.step(Message(.appendResponse, to: 1, from: 2, term: 1, index: raft.lastIndex - 1))
    try settle(&raft, storage)
    #expect("\(raft.config)" == "voters=(2 3)" && raft.role == .leader)
    let before = raft.committed
    try raft.step(Message(.appendResponse, to: 1, from: 2, term: 1, index: raft.lastIndex))
    #expect(raft.committed == before)
    #expect(throws: RaftError.proposalDropped) { try raft.propose([1]) }
    try raft.step(Message(.appendResponse, to: 1, from: 3, term: 1, index: raft.lastIndex))
    #expect(raft.committed == raft.lastIndex)
  }

  @Test func aRemovedLeaderStepsDownIfConfiguredTo() throws {
    var (raft, storage) = try makeRaft { $0.stepDownOnRemoval = true }
    try elect(&raft, storage)
    try raft.propose(ConfigChange(changes: [SingleChange(.remove, 1)]))
    try settle(&raft, storage)
    try raft.step(Message(.appendResponse, to: 1, from: 2, term: 1, index: raft.lastIndex))
    try settle(&raft, storage)
    #expect(raft.role == .follower && !raft.isPromotable)
  }

  @Test func aLeaderTransferWaitsForTheTargetToCatchUp() throws {
    var (raft, storage) = try makeRaft()
    try elect(&raft, storage)
    try raft.propose([1])
    try settle(&raft, storage)
    raft.transferLeader(to: 2)
    #expect(try settle(&raft, storage).messages.allSatisfy { $0.type != .timeoutNow })
    #expect(throws: RaftError.proposalDropped) { try raft.propose([1]) }
    try raft.step(Message(.appendResponse, to: 1, from: 2, term: 1, index: raft.lastIndex))
    #expect(try settle(&raft, storage).messages.contains { $0.type == .timeoutNow && $0.to == 2 })
    // The transfer did not complete, so the leader accepts proposals again after an election timeout.
    for _ in 0..<10 { raft.tick() }
    try raft.propose([1])
    // The target campaigns at once, without a pre-vote.
    var (other, disk) = try makeRaft(2, terms: [1]) { $0.preVote = true }
    try other.step(Message(.timeoutNow, to: 2, from: 1, term: 1))
    #expect(other.role == .candidate && other.term == 2)
    let votes = try settle(&other, disk).messages
    #expect(votes.allSatisfy { $0.context == Campaign.transferContext })
  }
}
