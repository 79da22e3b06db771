// Routes offers and replies between `ReadLeases`, `ReadGrants` and `HeldLease`, and passes their results to Raft and to the
// reactors.
import NeedletailRaft

extension MemberCore {
  // MARK: Reads

  /// When this leader's lease ends, in lease time. 0 if it has none now.
  mutating func leaseEnd_ns() -> UInt64 {
    readLeases.isUsed ? readLeases.end_ns(node.standing, node.readStanding, now: now) : 0
  }

  /// When the lease that the leader has granted ends, in lease time. 0 if this member has none, or may not use it.
  private mutating func heldLeaseEnd_ns() -> UInt64 {
    heldLease.isEnabled && canHoldLease ? heldLease.end_ns(in: node.standing.term, now: now) : 0
  }

  private var canHoldLease: Bool { (lifecycle.state == .voter || lifecycle.state == .learner) && !node.isInstalling }

  /// The entry that must be applied before all closed tickets can be granted. Nil if they need a round.
  mutating func floorForTickets() -> UInt64? {
    // The only voter's learners can apply an entry before it does.
    if lifecycle.isSoleVoter { return isOnlyMember ? 0 : node.standing.committed }
    return heldLeaseEnd_ns() == 0 ? nil : heldLease.floor
  }

  var isOnlyMember: Bool { lifecycle.isSoleVoter && (!lifecycle.hasOthers || mutant(.soleVoterIgnoresCommit)) }

  /// For the `ReadGate`, so the end is in boot time.
  mutating func publishedLease() -> (end_ns: UInt64, floor: UInt64) {
    if lifecycle.isSoleVoter { return isOnlyMember ? (0, 0) : (.max, node.standing.committed) }
    guard readLeases.isUsed else { return (0, 0) }
    if node.standing.role == .leader {
      let end_ns = lifecycle.state == .voter ? leaseEnd_ns() : 0
      return (publishedEnd.bootTime(of: end_ns, now: now), end_ns == 0 ? 0 : node.standing.committed)
    }
    let end_ns = heldLeaseEnd_ns()
    let floor = end_ns == 0 ? 0 : heldLease.needsTicket(now_ns: now_ns) ? .max : heldLease.floor
    return (publishedEnd.bootTime(of: end_ns, now: now), floor)
  }

  // MARK: Raft

  /// Call before Raft gets a tick, a message or a turn.
  @inline(__always) mutating func updateLease() { if readLeases.isUsed { passLeaseToRaft() } }

  private mutating func passLeaseToRaft() {
    let withholdsVotes = readLeases.withholdsVotes(in: node.standing.term, voters: node.readStanding.voters, now: now)
    node.setLease(withholdsVotes: withholdsVotes, holdsLease: leaseEnd_ns() != 0)
    node.withholding_ns = readLeases.lengthToRecord_ns(now: now)
    followGrants()
    if !grants.isUnused { node.limitCommits(to: grants.commitLimit) }
  }

  private mutating func followGrants() {
    grants.follow(node.standing, hasMissedTick: leadership.hasMissedTick(now: now), now_ns: now.leaseTime_ns)
  }

  mutating func nextLeaseDeadline_ns() -> UInt64? {
    grants.isUnused ? nil : grants.nextEnd_ns.map { now_ns + ($0 - min($0, now.leaseTime_ns)) }
  }

  // MARK: The leader

  /// Call after Raft's work.
  mutating func makeOffers() -> [(ConnectionID, LeaseOffer)] {
    let standing = node.standing
    followGrants()
    let isForAll = readLeases.takeDueOffer(standing)
    guard isForAll || !grants.isUnused else { return [] }
    grants.raiseFloor(node.storedIndexes, committed: standing.committed)
    let (leaseEnd_ns, leases, table) = (endOfGrants_ns(), readLeases, membership.table)
    func limit_ns(_ id: NodeID) -> UInt64 {
      guard leaseEnd_ns != 0, table[id] != nil else { return 0 }
      // Without the member's own promise as a limit, one that cannot hear the leader would stall writes for good.
      if mutant(.grantsToDeafHolder) { return leaseEnd_ns }
      return min(mutant(.grantOutlivesLease) ? .max : leaseEnd_ns, leases.promiseEnd_ns(of: id))
    }
    let recipients = isForAll ? peers.ids : grants.due(now_ns: now.leaseTime_ns, limit_ns: limit_ns)
    guard !recipients.isEmpty else { return [] }
    let head = readLeases.nextOffer(floor: grants.floor, now: now)
    var offers: [(ConnectionID, LeaseOffer)] = []
    for id in recipients {
      guard let connection = peers.route(to: id, .control) else { continue }
      let grant = grants.grant(to: id, head, end_ns: limit_ns(id))
      if grant != nil { readLeases.withholdVote(until_ns: grants.end_ns(of: id)) }
      offers.append((connection, LeaseOffer(head: head, grant: grant)))
    }
    // Raft must have the limit before a grant leaves.
    passLeaseToRaft()
    return offers
  }

  /// The latest end of a new grant, in lease time. 0 if leases are being recalled.
  private mutating func endOfGrants_ns() -> UInt64 {
    let reads = node.readStanding
    guard !reads.isTransferring, !membership.awaitsRecall, readLeases.isRecorded(node.termFile.withholding_ns) else {
      return 0
    }
    if mutant(.soleVoterGrants), reads.voters.isAlone(identity.memberID) { return .max }
    return readLeases.end_ns(node.standing, reads, now: now)
  }

  mutating func receive(_ reply: LeaseReply, from member: NodeID) {
    followGrants()
    guard readLeases.take(reply, from: member, now: now), node.standing.role == .leader,
      reply.offer.term == node.standing.term || mutant(.replyOfOtherTerm)
    else { return }
    grants.take(reply, from: member, now_ns: now.leaseTime_ns)
  }

  /// Until when this leader waits for the member, in lease time. The simulator checks it.
  package func grantEnd_ns(of member: NodeID) -> UInt64 {
    now.lease_ns + grants.end_ns(of: member) - now.leaseTime_ns
  }

  // MARK: The other members

  mutating func receive(_ offer: LeaseOffer, from peer: NodeID, on connection: ConnectionID, _ effects: inout Effects) {
    // A leader that gets no other response counts as lost. Promises to it would keep this member from noticing that.
    guard !node.isRescuing, peers.canRespond(to: peer, now_ns: now_ns),
      var reply = readLeases.reply(to: offer, node.standing, recorded_ns: node.termFile.withholding_ns, now: now),
      heldLease.take(offer, now: now) || mutant(.promiseInOtherTerm)
    else { return }
    reply.wantsGrant = canHoldLease && !store.isStalled && heldLease.isWanted(now_ns: now_ns)
    heldLease.replied(reply, to: offer)
    if mutant(.replyBeforePublish) { return effects.send(.leaseReply(reply), on: connection) }
    // It replaces the replies to earlier offers of this turn.
    unsentReply = (connection, reply)
  }

  // MARK: Missing leases

  /// Call at each of Raft's ticks.
  mutating func explainMissingLeases(_ effects: inout Effects) {
    guard options.readLeases != .none else { return }
    let missing = node.standing.role == .leader ? leasesMissingAtLeader() : leasesMissingAtFollower()
    missingLeases.follow(missing, now_ns: now_ns, &effects)
  }

  private mutating func leasesMissingAtLeader() -> [MissingLeases.Lack] {
    let (reads, id) = (node.readStanding, identity.memberID)
    let askers = grants.waitingAskers(now_ns: now.leaseTime_ns)
    guard leaseEnd_ns() == 0 else { return askers }
    guard !askers.isEmpty || heldLease.hasReaders(now_ns: now_ns) else { return [] }
    if reads.voters.isAlone(id) { return askers.map { ($0.id, .onlyVoter) } }
    guard reads.permitsLease else { return [(id, reads.isLeaseVoid ? .failedTransfer : nil)] }
    let (leases, now_ns) = (readLeases, now.leaseTime_ns)
    return [
      (id, .noQuorum(silent: reads.voters.incoming.ids.filter { $0 != id && leases.promiseEnd_ns(of: $0) <= now_ns }))
    ]
  }

  private mutating func leasesMissingAtFollower() -> [MissingLeases.Lack] {
    let (standing, id) = (node.standing, identity.memberID)
    guard heldLease.isEnabled, heldLease.hasReaders(now_ns: now_ns), standing.leader != Node.none, canHoldLease,
      heldLeaseEnd_ns() == 0
    else { return [] }
    guard heldLease.hasOffer(in: standing.term) else { return [(id, .noOffers(leader: standing.leader))] }
    return [(id, heldLease.isQuiet ? nil : .frequentWrites(roundTrip_ns: peers.roundTrip_ns(to: standing.leader)))]
  }

  // MARK: The end of a turn

  /// Call after the turn's view is published. A reply tells the leader that the reactors know the offer's floor.
  mutating func send(_ offers: [(ConnectionID, LeaseOffer)], _ effects: inout Effects) {
    if let (connection, reply) = unsentReply.take() { effects.send(.leaseReply(reply), on: connection) }
    for (connection, offer) in offers { effects.send(.leaseOffer(offer), on: connection) }
    guard !grants.isUnused else { return }
    grants.measure(
      quorum: node.storedIndexes.quorum, committed: node.standing.committed, now_ns: now.leaseTime_ns, &effects)
  }

  /// Call before the turn's view is published.
  mutating func followLeader() {
    let standing = node.standing
    heldLease.follow(
      committed: standing.committed, roundTrip_ns: peers.roundTrip_ns(to: standing.leader), now_ns: now_ns)
  }
}
