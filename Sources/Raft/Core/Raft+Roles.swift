// Role transitions and timers.

extension Raft {
  /// Whether this member may campaign: it is a voter, and its state is complete.
  package var isPromotable: Bool {
    guard let own = tracker.progress[id] else { return false }
    return !own.isLearner && !log.hasSnapshotPending && !isUnfit && coversLostLog(log.lastID)
  }

  /// Whether a log that ends at `last` covers all entries that this member may have acknowledged and then lost.
  func coversLostLog(_ last: EntryID) -> Bool {
    guard let promised, !mutant(.promiseIgnored) else { return true }
    return last >= promised
  }

  /// The common part of becoming follower, candidate or leader.
  private mutating func reset(term new: UInt64) {
    if term != new {
      term = new
      if !mutant(.voteKeptAcrossTerms) { vote = Node.none }
    }
    leader = Node.none
    electionElapsed = 0
    heartbeatElapsed = 0
    randomizeElectionTicks()
    transferee = Node.none
    tracker.resetVotes()
    let (own, last, none) = (id, log.lastIndex, tracker.emptyInflights)
    tracker.progress.updateAll { id, progress in
      progress = Progress(
        match: id == own ? last : 0, next: last + 1, inflights: none, isLearner: progress.isLearner)
    }
    pendingConfigIndex = 0
    uncommittedSize = 0
    reads = ReadRounds()
    (holdsLease, isLeaseVoid, commitLimit, nextTransferee) = (false, false, nil, Node.none)
  }

  mutating func becomeFollower(term: UInt64, leader: NodeID) {
    reset(term: term)
    self.leader = leader
    role = .follower
    info("\(hex(id)) became follower at term \(self.term)")
  }

  mutating func becomeCandidate() {
    precondition(role != .leader, "invalid transition [leader -> candidate]")
    reset(term: term + 1)
    vote = id
    role = .candidate
    info("\(hex(id)) became candidate at term \(term)")
  }

  /// Changes neither term nor vote, so the cluster is not disrupted unless the election can be won.
  mutating func becomePreCandidate() {
    precondition(role != .leader, "invalid transition [leader -> pre-candidate]")
    tracker.resetVotes()
    leader = Node.none
    role = .preCandidate
    info("\(hex(id)) became pre-candidate at term \(term)")
  }

  mutating func becomeLeader() {
    precondition(role != .follower, "invalid transition [follower -> leader]")
    reset(term: term)
    leader = id
    role = .leader
    tracker.progress.update(id) {
      $0.becomeReplicate()
      $0.isRecentlyActive = true
    }
    // The uncommitted entries may include a configuration change, so accept no other until all of them are applied.
    pendingConfigIndex = log.lastIndex
    // An empty entry is exempt from the size limit.
    _ = append([Entry()])
    info("\(hex(id)) became leader at term \(term)")
  }

  // MARK: Time

  /// Between one and two election timeouts, so that members seldom campaign at once.
  private mutating func randomizeElectionTicks() {
    // splitmix64: every seed, also 0, gives a good sequence.
    random &+= 0x9e37_79b9_7f4a_7c15
    var mixed = random
    mixed = (mixed ^ (mixed >> 30)) &* 0xbf58_476d_1ce4_e5b9
    mixed = (mixed ^ (mixed >> 27)) &* 0x94d0_49bb_1331_11eb
    mixed ^= mixed >> 31
    randomizedElectionTicks = options.electionTicks + Int(mixed % UInt64(options.electionTicks))
  }

  mutating func tickElection() {
    electionElapsed += 1
    // The timer keeps running while votes are withheld, so the campaign follows at the first tick afterwards.
    if isPromotable, electionElapsed >= randomizedElectionTicks, mayCampaign {
      electionElapsed = 0
      attempt("election") { (raft) throws(RaftError) in try raft.handle(Message(.hup, from: raft.id)) }
    }
  }

  mutating func tickHeartbeat() {
    heartbeatElapsed += 1
    electionElapsed += 1
    if electionElapsed >= options.electionTicks {
      electionElapsed = 0
      if options.checkQuorum {
        attempt("checking sending heartbeat") { (raft) throws(RaftError) in
          try raft.handle(Message(.checkQuorum, from: raft.id))
        }
      }
      // Abort a transfer that has taken an election timeout, and accept proposals again.
      if role == .leader, transferee != Node.none { transferee = Node.none }
    }
    if role != .leader { return }
    if heartbeatElapsed >= options.heartbeatTicks {
      heartbeatElapsed = 0
      attempt("checking sending heartbeat") { (raft) throws(RaftError) in
        try raft.handle(Message(.beat, from: raft.id))
      }
    }
  }

  private mutating func attempt(_ what: String, _ body: (inout Raft) throws(RaftError) -> Void) {
    do { try body(&self) } catch { debug("error occurred during \(what): \(error)") }
  }
}
