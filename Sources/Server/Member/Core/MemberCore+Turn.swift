// The end of a turn: pending work goes to Raft, Raft runs once, and its results become effects.
import NeedletailMVCC
import NeedletailMessages
import NeedletailRaft
import NeedletailWAL

extension MemberCore {
  mutating func expire(_ effects: inout Effects) {
    updateLease()
    if needsTicks, leadership.tick(node, now: now) {
      readLeases.isOfferDue = true
      explainMissingLeases(&effects)
    }
    if proposals.isExpiryDue(now_ns: now_ns) {
      let cause = TimeoutCause(
        id: identity.memberID, leader: node.standing.leader, voters: membership.table.config.voters,
        elected_ns: leadership.elected_ns, election_ns: options.election_ns, peers: peers.liveness)
      proposals.expire(handed: node.lastHanded, cause, now_ns: now_ns, &effects)
    }
    forwarding.expire(now_ns: now_ns, &effects)
    membership.expire(now_ns: now_ns, &effects)
    leases.expireRequests(now_ns: now_ns, &effects)
  }

  mutating func flush(_ effects: inout Effects) throws(RaftNodeError) {
    needsTurn = false
    updateLease()
    submit(&effects)
    try runRaft(&effects)
    let output = node.takeOutput()
    if let output {
      for record in output.logs { effects.append(.log(record)) }
      for read in output.reads { reads.confirm(read, now_ns: now_ns, &effects) }
    }
    updateState(&effects)
    if heldLease.isEnabled { followLeader() }
    let offers = readLeases.isUsed ? makeOffers() : nil
    // Publish before anything is sent. A message can announce a commit or start an election.
    publish(&effects)
    if let output {
      if !output.committed.isEmpty { try apply(output.committed, &effects) }
      if !output.messages.isEmpty { send(output.messages, &effects) }
    }
    if let offers { send(offers, &effects) }
    if reads.granted.ticket > grantedTicket {
      grantedTicket = reads.granted.ticket
      effects.append(.record(.readsGranted(ticket: grantedTicket, at_ns: now_ns)))
      effects.append(.grantReads(ticket: grantedTicket))
    }
    maintainLeases(&effects)
    if quotaAlarm.isDue { raiseQuotaAlarm(&effects) }
    try maintain(&effects)
    forwarding.recountChanges()
    if lifecycle.state == .removed, !proposals.isEmpty, !node.holdsCommitted {
      // No leader will send this member another commit.
      proposals.forgetWaiting(&effects)
      proposals.rejectHeld(.timedOut, &effects)
    }
    finishStop(&effects)
  }

  /// Passes new and postponed work to Raft.
  private mutating func submit(_ effects: inout Effects) {
    dropAbandoned(&effects)
    forward(&effects)
    changeMembers(&effects)
    if leases.hasCommands(now_ns: now_ns), isLeading { proposeLeaseCommands(&effects) }
    let standing = node.standing
    if !peerProposals.isEmpty { peerProposals.retry(node, now_ns: now_ns) }
    if log.isFull {
      proposals.rejectHeld(.noSpace, &effects)
    } else if proposals.isHolding, !proposals.isUndecided(before: standing.term),
      standing.role == .leader || canForwardProposals
    {
      if proposals.submit(to: node, now_ns: now_ns, &effects) { needsTurn = true }
    }
    if !grantWithoutRound(&effects) { beginReadRound(&effects) }
    if leadership.isResigning { leadership.resign(node, to: successor(), now_ns: now_ns, &effects) }
  }

  /// Whether the leader is reachable and the pause after a failed send has ended. The pause needs no timer, because
  /// Raft's next tick starts a turn.
  private var canForwardProposals: Bool {
    now_ns >= proposals.pausedUntil_ns && peers.route(to: node.standing.leader, .data) != nil
  }

  private mutating func runRaft(_ effects: inout Effects) throws(RaftNodeError) {
    try write(&effects) { (node) throws(RaftNodeError) in try node.work() }
    if case .some = installed { try restartAfterInstall(&effects) }
  }

  private mutating func restartAfterInstall(_ effects: inout Effects) throws(RaftNodeError) {
    guard !log.isFull, let summary = installed else { return }
    var hasRestarted = false
    try write(&effects) { (node) throws(RaftNodeError) in
      hasRestarted = try node.endInstall(applied: summary.applied, members: summary.members.config)
    }
    guard hasRestarted else { return }
    installed = nil
    adopt(summary, &effects)
    needsTurn = true
  }

  private mutating func write(_ effects: inout Effects, _ work: (RaftNode) throws(RaftNodeError) -> Void)
    throws(RaftNodeError)
  {
    guard try log.write(node, now_ns: now_ns, &effects, work) else { return }
    proposals.timeOut(after: node.log.isFull ? node.log.durable.index : node.submittedIndex, &effects)
  }

  /// Follows Raft's role and the applied index.
  private mutating func updateState(_ effects: inout Effects) {
    let leader = leadership.leader
    if leadership.update(node, logs: lifecycle.hasOthers, now_ns: now_ns, &effects) {
      if leadership.ledTerm != nil { leases.restart(now_ns: now_ns) } else { leases.endLeadership() }
      needsTurn = true
    }
    if leadership.leader != leader {
      membership.follow(leader: leadership.leader, &effects)
      needsTurn = true
    }
    // Grant no reads during an install. Until the new store is durable, reactors may have to reject them.
    let hasConfirmedRead = !node.isInstalling && reads.grant(applied: store.applied, now_ns: now_ns, &effects)
    lifecycle.update(node, isLeading: isLeading, hasConfirmedRead: hasConfirmedRead, &effects)
    if !reads.isIdle { grantWithoutRound(&effects) }
  }

  mutating func view() -> MemberView {
    let (lease, isUp) = (publishedLease(), lifecycle.state != .failed)
    return MemberView(
      state: lifecycle.state, term: max(1, node.standing.term), leader: leadership.leader,
      isLeaderless: leadership.isLeaderless(now_ns: now_ns), isLearner: lifecycle.isLearner,
      learnerReads: heldLease.isEnabled, isSoleVoter: lifecycle.isSoleVoter && isUp, isOnlyMember: isOnlyMember && isUp,
      isLogFull: log.isFull, logStall_ns: log.stall_ns(now_ns: now_ns), leaseEnd_ns: isUp ? lease.end_ns : 0,
      leaseFloor: lease.floor, leaseHolders: grants.isUnused ? 0 : grants.holderCount)
  }

  mutating func publish(_ effects: inout Effects) {
    let view = view()
    guard view != published else { return }
    published = view
    effects.append(.publish(view))
  }

  private mutating func apply(_ entries: [Entry], _ effects: inout Effects) throws(RaftNodeError) {
    let list = try proposals.commit(entries, &effects)
    leases.willApply(list, isSoleVoter: lifecycle.isSoleVoter)
    effects.append(.storage(.apply(list, mayBlock: !lifecycle.hasOthers)))
    if proposals.retryLost(before: entries.last?.term ?? 0, &effects) { needsTurn = true }
  }

  private mutating func raiseQuotaAlarm(_ effects: inout Effects) {
    let isServing = (lifecycle.state == .voter || lifecycle.state == .learner) && !node.isInstalling
    let context = QuotaAlarm.Context(
      canPropose: isServing && hasSpace && node.standing.leader != Node.none, isProposing: proposals.contains(.noSpace),
      grantedRound: reads.granted.round, applied: store.applied, now_ns: now_ns)
    switch quotaAlarm.next(context) {
    case .confirm:
      let round = reads.wantRound(now_ns: now_ns)
      quotaAlarm.awaitConfirmation(round: round, committed: node.standing.committed, now_ns: now_ns)
    case .propose:
      effects.log(.warning, "applied writes have exceeded this member's quota: proposing the NOSPACE alarm")
      let alarm = AlarmMember(Alarm(.noSpace, member: identity.memberID))
      proposals.hold(.noSpace, alarm.encoded(), now_ns: now_ns, &effects)
      needsTurn = true
    case nil: break
    }
  }

  private mutating func maintain(_ effects: inout Effects) throws(RaftNodeError) {
    let isShortOfSpace = !hasSpace
    if lifecycle.hasOthers {
      for peer in retention.offersToRepeat(node, now_ns: now_ns) where peers.isActive(peer) {
        node.reportSnapshot(peer, isSent: true)
      }
      if history.needsID { agreeOnHistory(&effects) }
      if node.isRescuing, lifecycle.stopBy_ns == nil { continueRescue(&effects) }
      if history.isDiverged { giveUpLeadership() }
      advise(&effects)
    }
    if firstContact.isWaiting { awaitPeers(&effects) }
    history.write(now_ns: now_ns, &effects)
    if lifecycle.hasOthers || node.isUnfit { checkDisk(isShortOfSpace: isShortOfSpace, &effects) }
    try retention.trim(node, hasOthers: lifecycle.hasOthers, isShortOfSpace: isShortOfSpace, &effects)
    do { if store.isStalled { try node.log.dropSpares() } } catch { throw .log(error) }
    if peers.nextDeadline_ns ?? .max <= now_ns {
      let leader = proposals.isWaiting ? node.standing.leader : Node.none
      peers.maintain(now_ns: now_ns, &effects) { [forwarding] in $0 == leader || forwarding.awaits($0) }
    }
    if snapshots.isFetching { snapshots.request(now_ns: now_ns, &effects) { [peers] in peers.route(to: $0, .data) } }
  }

  /// A member whose disk is full or stalled can apply nothing. It does not campaign, and a leader transfers leadership
  /// to a healthier member.
  private mutating func checkDisk(isShortOfSpace: Bool, _ effects: inout Effects) {
    let stall_ns = log.stall_ns(now_ns: now_ns)
    let isUnfit =
      (isShortOfSpace || stall_ns > options.election_ns) && !membership.table.config.isAlone(identity.memberID)
    if isUnfit, !node.isUnfit, !isShortOfSpace {
      effects.log(
        .warning, "disk stall: a write-ahead log write has not completed", ["took_ms": stall_ns / 1_000_000])
    }
    if isUnfit != node.isUnfit { node.isUnfit = isUnfit }
    guard isUnfit, node.standing.role == .leader, let successor = successor(),
      isShortOfSpace || node.raft.progress[successor]?.match ?? 0 > node.log.durable.index
    else { return }
    // Pause between transfer attempts, because each blocks writes for up to an election timeout.
    if leadership.transfer(node, to: successor, pause_ns: 3 * options.election_ns, now_ns: now_ns) { needsTurn = true }
  }

  /// A member whose data differs still campaigns, because its log is intact and may be the only complete one. It then
  /// leads only until another voter has every committed entry.
  private mutating func giveUpLeadership() {
    guard node.standing.role == .leader else { return }
    let (progress, committed, pause_ns) = (node.raft.progress, node.standing.committed, 3 * options.election_ns)
    let ready = node.raft.config.voters.incoming.ids.filter(peers.isActive).filter {
      progress[$0]?.match ?? 0 >= committed
    }
    guard !ready.isEmpty else { return }
    // They take turns, because one may be unable to campaign.
    let successor = ready[Int(now_ns / pause_ns) % ready.count]
    if leadership.transfer(node, to: successor, pause_ns: pause_ns, now_ns: now_ns) { needsTurn = true }
  }

  /// The connected voter with the highest match index.
  private func successor() -> NodeID? {
    let progress = node.raft.progress
    return node.raft.config.voters.incoming.ids.filter(peers.isActive)
      .max { (progress[$0]?.match ?? 0) < (progress[$1]?.match ?? 0) }
  }
}
