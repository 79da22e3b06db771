// Dispatches a message: first by its term, then by this member's role.

extension Raft {
  /// `m` must be validated or locally generated.
  mutating func handle(_ m: Message) throws(RaftError) {
    if withholdsVote(from: m) { return info("\(hex(id)) ignored \(m.type) from \(hex(m.from)): it withholds its vote") }
    if m.term > term {
      if !handleHigherTerm(m) { return }
    } else if m.term != 0, m.term < term {
      if !(m.type == .storageAppendResponse && mutant(.asyncAppendABA)) { return try handleLowerTerm(m) }
    }
    switch m.type {
    case .hup: campaignIfAllowed(options.preVote ? .preElection : .election)
    case .storageAppendResponse:
      if m.index != 0 { log.stable(to: EntryID(term: m.logTerm, index: m.index)) }
      if let snapshot = m.snapshot { appliedSnapshot(snapshot) }
    case .storageApplyResponse: if let receipt = ApplyReceipt(m.entries) { didApply(receipt) }
    case .vote, .preVote: handleVoteRequest(m)
    default:
      switch role {
      case .leader: try stepLeader(m)
      case .follower: try stepFollower(m)
      case .candidate, .preCandidate: try stepCandidate(m)
      }
    }
  }

  /// Returns false if the message must be ignored.
  private mutating func handleHigherTerm(_ m: Message) -> Bool {
    if m.type == .vote || m.type == .preVote, m.context != Campaign.transferContext, hasRecentLeader {
      info(
        "\(hex(id)) \(position(log.lastID)) ignored \(m.type) from \(hex(m.from)) [logterm: \(m.logTerm), index: "
          + "\(m.index)] at term \(term): lease is not expired (remaining ticks: "
          + "\(options.electionTicks - electionElapsed))")
      return false
    }
    switch m.type {
    case .preVote where !mutant(.preVoteBumpsTerm): break
    // A granted pre-vote carries the future term. This member moves to it only when a quorum has granted.
    case .preVoteResponse where !m.reject: break
    default:
      info(
        "\(hex(id)) [term: \(term)] received a \(m.type) message with higher term from \(hex(m.from)) "
          + "[term: \(m.term)]")
      let fromLeader = m.type == .append || m.type == .heartbeat || m.type == .snapshot
      let keepsTimer = m.type == .vote && role != .leader && options.deniedVotesKeepTimer
      let elapsed = keepsTimer ? electionElapsed : 0
      becomeFollower(term: m.term, leader: fromLeader ? m.from : Node.none)
      electionElapsed = elapsed
    }
    return true
  }

  private mutating func handleLowerTerm(_ m: Message) throws(RaftError) {
    if mutant(.timerResetByStaleAppend), m.type == .append { electionElapsed = 0 }
    let mustRespond = options.checkQuorum || options.preVote || promised != nil
    switch m.type {
    case .heartbeat where mustRespond, .append where mustRespond:
      // This member's term advanced while it was partitioned. The stale leader ignores its vote requests, so this
      // response is what makes that leader step down.
      send(Message(.appendResponse, to: m.from))
    case .preVote:
      // Dropping the request could deadlock a cluster that is enabling pre-vote.
      info(
        "\(hex(id)) \(position(log.lastID)) rejected \(m.type) from \(hex(m.from)) [logterm: \(m.logTerm), index: "
          + "\(m.index)] at term \(term)")
      send(Message(.preVoteResponse, to: m.from, term: term, reject: true))
    case .storageAppendResponse:
      // The entries may have been replaced since, and a write that restores them may still be in flight (the ABA
      // problem). They must stay unstable. The first write of the new term confirms them again.
      if m.index != 0 {
        info(
          "\(hex(id)) [term: \(term)] ignored entry appends from a \(m.type) message with lower term [term: \(m.term)]")
      }
      // A snapshot holds only committed state, so it is valid in any term.
      if let snapshot = m.snapshot { appliedSnapshot(snapshot) }
    default:
      info(
        "\(hex(id)) [term: \(term)] ignored a \(m.type) message with lower term from \(hex(m.from)) [term: \(m.term)]")
    }
  }

  /// Queues a message. Vote responses and append responses wait until all currently unstable state is durable.
  mutating func send(_ m: consuming Message) {
    if m.from == Node.none { m.from = id }
    switch m.type {
    case .vote, .voteResponse, .preVote, .preVoteResponse:
      precondition(m.term != 0, "a vote without a term")
    case .propose, .readIndex: m.term = 0
    default: m.term = term
    }
    switch m.type {
    case .appendResponse, .voteResponse, .preVoteResponse:
      if mutant(.answersBeforeDurable), m.to != id {
        messages.append(m)
      } else {
        messagesAfterAppend.append(m)
      }
    default:
      precondition(m.to != id, "a message to itself")
      messages.append(m)
    }
  }
}
