// Campaigns and votes.

enum Campaign {
  case preElection
  case election
  /// Requested by the leader. It skips the pre-vote, and members vote even if they have heard from a leader.
  case transfer

  /// The context of a vote request that is part of a leadership transfer.
  static let transferContext = Array("CampaignTransfer".utf8)
}

extension Raft {
  /// A candidate votes for itself.
  var mayCampaign: Bool { !withholdsVotes || mutant(.promiserCampaigns) }

  /// A transfer is exempt, because its leader gave up the lease when it sent TimeoutNow.
  func withholdsVote(from m: Message) -> Bool {
    guard withholdsVotes, m.type == .vote || m.type == .preVote, m.context != Campaign.transferContext else {
      return false
    }
    return m.term > term || !mutant(.promiseIgnoredInOwnTerm)
  }

  mutating func campaignIfAllowed(_ kind: Campaign) {
    if role == .leader { return debug("\(hex(id)) ignoring MsgHup because already leader") }
    if !isPromotable { return warn("\(hex(id)) is unpromotable and can not campaign") }
    if kind != .transfer, !mayCampaign { return info("\(hex(id)) withholds its vote and can not campaign") }
    if hasUnappliedConfigChanges {
      return warn(
        "\(hex(id)) cannot campaign at term \(term) since there are still pending configuration changes to apply")
    }
    info("\(hex(id)) is starting a new election at term \(term)")
    campaign(kind)
  }

  /// A member with a stale configuration might count the wrong voters.
  private var hasUnappliedConfigChanges: Bool {
    var next = log.applied + 1
    while next <= log.committed {
      // Scan in pages to bound memory use.
      guard let page = try? log.slice(next..<log.committed + 1, encodedSizeMax: log.applyingSizeMax), !page.isEmpty
      else { return true }
      if page.contains(where: \.isConfigChange) { return true }
      next += UInt64(page.count)
    }
    return false
  }

  mutating func campaign(_ kind: Campaign) {
    let request: MessageType
    let asked: UInt64
    if kind == .preElection {
      becomePreCandidate()
      request = .preVote
      asked = term + 1
    } else {
      becomeCandidate()
      request = .vote
      asked = term
    }
    let last = log.lastID
    for voter in tracker.config.voters.all.ids {
      if voter == id {
        // Like any other vote, this member's own counts only once it is durable.
        send(Message(request.voteResponse, to: voter, term: asked))
        continue
      }
      info(
        "\(hex(id)) [logterm: \(last.term), index: \(last.index)] sent \(request) request to \(hex(voter)) at term "
          + "\(term)")
      send(
        Message(
          request, to: voter, term: asked, logTerm: last.term, index: last.index,
          commit: options.votesCarryCommit ? log.committed : 0,
          context: kind == .transfer ? Campaign.transferContext : []))
    }
  }

  /// Handles a vote request of the current term, or a pre-vote request, which may be for a later term.
  mutating func handleVoteRequest(_ m: Message) {
    let last = log.lastID
    let candidate = EntryID(term: m.logTerm, index: m.index)
    // A promoted learner with the longer log would otherwise neither grant its vote nor campaign. If it has the
    // candidate's last entry, it has all entries that the candidate knows to be committed.
    if isLearner, m.commit > log.committed, log.has(candidate) { log.commit(to: min(m.commit, m.index)) }
    let mayVote =
      vote == m.from || (vote == Node.none && leader == Node.none) || (m.type == .preVote && m.term > term)
    // Learners vote too: a member that was promoted may not know it yet, and its vote may be needed.
    if mayVote, log.isUpToDate(candidate), coversLostLog(candidate) {
      info(
        "\(hex(id)) \(position(last)) cast \(m.type) for \(hex(m.from)) [logterm: \(m.logTerm), index: \(m.index)] at "
          + "term \(term)")
      // Respond with the request's term, because a candidate ignores responses from an earlier term.
      send(Message(m.type.voteResponse, to: m.from, term: m.term))
      if m.type == .vote {
        electionElapsed = 0
        vote = m.from
      }
    } else {
      info(
        "\(hex(id)) \(position(last)) rejected \(m.type) from \(hex(m.from)) [logterm: \(m.logTerm), index: \(m.index)]"
          + " at term \(term)")
      if mutant(.timerResetByDeniedVote) { electionElapsed = 0 }
      send(Message(m.type.voteResponse, to: m.from, term: term, reject: true))
    }
  }

  /// Whether this member heard from a leader so recently that it must not vote for another.
  var hasRecentLeader: Bool {
    options.checkQuorum && electionElapsed < options.electionTicks && leader != Node.none
  }

  mutating func stepCandidate(_ m: Message) throws(RaftError) {
    switch m.type {
    case .propose:
      info("\(hex(id)) no leader at term \(term); dropping proposal")
      throw .proposalDropped
    case .append:
      becomeFollower(term: m.term, leader: m.from)
      handleAppend(m)
    case .heartbeat:
      becomeFollower(term: m.term, leader: m.from)
      handleHeartbeat(m)
    case .snapshot:
      becomeFollower(term: m.term, leader: m.from)
      try handleSnapshot(m)
    case .voteResponse where role == .candidate, .preVoteResponse where role == .preCandidate:
      handleVoteResponse(m)
    case .timeoutNow:
      debug("\(hex(id)) [term \(term) state \(role)] ignored MsgTimeoutNow from \(hex(m.from))")
    default: break
    }
  }

  private mutating func handleVoteResponse(_ m: Message) {
    info("\(hex(id)) received \(m.type)\(m.reject ? " rejection" : "") from \(hex(m.from)) at term \(term)")
    tracker.recordVote(m.from, granted: !m.reject)
    let tally = tracker.tally()
    info("\(hex(id)) has received \(tally.granted) \(m.type) votes and \(tally.rejected) vote rejections")
    switch tally.result {
    case .won where role == .preCandidate: if mayCampaign { campaign(.election) }
    case .won:
      // The others can form a quorum before this member's term and vote are durable. If it led now and crashed, it
      // could win the same term again, and append other entries at the same indexes.
      guard tracker.hasVoted(id) || mutant(.leadsBeforeOwnVote) else { return }
      becomeLeader()
      broadcastAppend()
    case .lost: becomeFollower(term: term, leader: Node.none)
    case .pending: break
    }
  }
}
