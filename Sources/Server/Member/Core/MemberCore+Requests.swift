// Routes requests about leases and members: to this member's parts if it leads, and otherwise to the leader.
import NeedletailMessages
import NeedletailRaft

extension MemberCore {
  /// Takes a request of this member's own client.
  mutating func admit(_ request: consuming MemberRequest, _ effects: inout Effects) {
    if request.rpc == .leaseKeepAlive, !mutant(.reordersRenewals) { request.reply = renewals.admit(request.reply) }
    route(request, &effects)
  }

  mutating func orderRenewals(_ effects: inout Effects) {
    effects.list = renewals.order(effects.list) { if case .respond(let reply, _, _) = $0 { reply } else { nil } }
  }

  mutating func route(_ request: MemberRequest, _ effects: inout Effects) {
    let isLeader = node.standing.role == .leader
    switch request.rpc {
    case _ where request.target != nil && request.target != identity.memberID: forwarding.add(request, &effects)
    case .hashKV: effects.append(.serve(.peerRequest(request)))
    case .snapshot: serveSnapshot(request, &effects)
    case .leaseLeases: leases.listings.add(request, &effects)
    case .leaseKeepAlive, .leaseTimeToLive:
      if lifecycle.isSoleVoter, leases.isSettled, !mayLagLearner(request) { return serveLease(request, &effects) }
      guard isLeader || lifecycle.isSoleVoter else { return forwarding.add(request, &effects) }
      awaitConfirmation(of: request, &effects)
    case .moveLeader where !isLeader: effects.reject(request.reply, MemberRules.notLeader)
    case .moveLeader, .memberAdd, .memberRemove, .memberPromote, .memberUpdate:
      guard isLeader else { return forwarding.add(request, &effects) }
      membership.add(request, committed: node.standing.committed, &effects)
    default: effects.reject(request.reply, StatusError(.internal, "needletail: \(request.rpc.name) has no route"))
    }
  }

  private mutating func authorize(_ request: MemberRequest, _ effects: inout Effects) {
    guard lifecycle.stopBy_ns == nil else { return effects.reject(request.reply, .stopped) }
    authorizations += 1
    if request.isAboutLease { leases.beginAuthorizing(request) }
    effects.append(.authorize(request))
  }

  mutating func authorized(_ checked: MemberRequest, _ error: StatusError?, _ effects: inout Effects) {
    authorizations -= 1
    if checked.isAboutLease { leases.endAuthorizing() }
    if let error { return effects.reject(checked.reply, error) }
    var request = checked
    request.isAuthorized = true
    if request.isAboutLease { serveLease(request, &effects) } else { route(request, &effects) }
  }

  mutating func forward(_ effects: inout Effects) {
    forwarding.follow(leader: node.standing.leader, &effects)
    for connection in peers.takeClosed() { forwarding.connectionClosed(connection) }
    guard forwarding.hasUnsent else { return }
    forwarding.term = node.standing.term
    let now_ns = now_ns
    let own = forwarding.dispatch(now_ns: now_ns, &effects) { member, channel in
      guard let connection = peers.route(to: member, channel) else { return nil }
      peers.sentRequest(on: connection, now_ns: now_ns)
      return connection
    }
    for request in own { route(request, &effects) }
  }

  mutating func dropAbandoned(_ effects: inout Effects) {
    guard !abandoned.isEmpty else { return }
    proposals.drop(abandoned, &effects)
    membership.drop(abandoned, &effects)
    forwarding.drop(abandoned, &effects)
    abandoned = AbandonedCalls()
  }

  private func header(revision: UInt64 = 0) -> ResponseHeader {
    ResponseHeader(
      clusterID: identity.clusterID, memberID: identity.memberID, revision: Int64(clamping: revision),
      raftTerm: max(1, store.term))
  }

  // MARK: Members

  mutating func changeMembers(_ effects: inout Effects) {
    if !membership.isPublished, node.standing.leader != Node.none, lifecycle.stopBy_ns == nil,
      let record = membership.publication(logs: lifecycle.hasOthers, now_ns: now_ns, &effects)
    {
      proposals.hold(.memberAttributes, record, now_ns: now_ns, &effects)
    }
    while membership.hasRequests {
      let context = Membership.Context(
        node: node, peers: peers.liveness, name: proposals.nextName, isLeading: isLeading,
        isAuthEnabled: store.isAuthEnabled, now: now)
      switch membership.next(context, &effects) {
      case .forward(let request):
        forwarding.add(request, &effects)
        needsTurn = true
      case .authorize(let request): authorize(request, &effects)
      case .propose(let change, let request):
        proposals.propose(change, for: request, node, &effects)
        lifecycle.proposedChange(at: node.standing.lastIndex)
      case nil: return
      }
    }
  }

  mutating func confirmRemovals(of removed: [NodeID], _ effects: inout Effects) {
    guard !forwarding.isIdle else { return }
    let (header, members) = (header(), membership.table.members)
    func response(_ id: NodeID) -> MemberResponse {
      var response = MemberResponse()
      (response.header, response.members) = (header, members.filter { $0.id != id })
      return response
    }
    forwarding.confirmRemovals(of: removed, response: response, &effects)
  }

  // MARK: Leases

  /// For the only voter: a lease's keys must include those that a learner has returned already.
  private func mayLagLearner(_ request: MemberRequest) -> Bool { !isOnlyMember && request.rpc == .leaseTimeToLive }

  private mutating func awaitConfirmation(of request: MemberRequest, _ effects: inout Effects) {
    if lifecycle.isSoleVoter {
      leases.add(request, round: 0, index: mayLagLearner(request) ? node.standing.committed : 0, &effects)
    } else if isConfirmed(bySenderOf: request) {
      // Without this index, a lease that was just granted would look missing.
      leases.add(request, round: 0, index: mutant(.renewalIgnoresCommit) ? 0 : node.standing.committed, &effects)
    } else {
      leases.add(request, round: reads.wantRound(now_ns: now_ns), &effects)
    }
  }

  mutating func maintainLeases(_ effects: inout Effects) {
    guard !leases.isUnused else { return }
    // A full disk must not block the list. It may then miss the commit with which the stall begins or ends.
    leases.list(applied: store.isStalled ? .max : store.applied, header(revision: store.revision), &effects)
    let round = lifecycle.isSoleVoter ? .max : reads.granted.round
    let servesHere = lifecycle.isSoleVoter || node.standing.role == .leader
    for request in servesHere ? leases.takeConfirmed(round: round) : leases.takeAll() { serveLease(request, &effects) }
    guard isLeading else { return }
    if leases.needsConfirmation(now_ns: now_ns) {
      leases.awaitConfirmation(round: lifecycle.isSoleVoter ? 0 : reads.wantRound(now_ns: now_ns), now_ns: now_ns)
    }
    leases.findExpired(round: round, now_ns: now_ns)
    if leases.hasExpired { needsTurn = true }
  }

  /// These commands are not held like other proposals, because no entry may come between their check and their append.
  mutating func proposeLeaseCommands(_ effects: inout Effects) {
    let node = node
    let batch = leases.takeCommands(after: node.raft.unappliedEntries, now_ns: now_ns)
    var commands = batch.revocations.map { command(.leaseRevoke, LeaseRequest($0)) }
    if let checkpoint = batch.checkpoint { commands.append(command(.leaseCheckpoint, checkpoint)) }
    guard hasSpace else { return leases.lackedSpace(for: batch, &effects) }
    guard proposals.submitAtOnce(commands, to: node, now_ns: now_ns, &effects) else { return leases.dropped(batch) }
    leases.appended(batch, through: node.standing.lastIndex)
    for _ in batch.revocations { effects.append(.record(.leaseExpired)) }
  }

  /// Called when the request's round is granted, or when this member has stopped leading.
  private mutating func serveLease(_ request: MemberRequest, _ effects: inout Effects) {
    guard isLeading || lifecycle.isSoleVoter else {
      needsTurn = true
      return route(request, &effects)
    }
    guard !request.needsAuthorization(isAuthEnabled: store.isAuthEnabled) else {
      return authorize(request, &effects)
    }
    let header = header(revision: store.revision)
    if !leases.serve(request, header, canPropose: hasSpace, now_ns: now_ns, &effects) { needsTurn = true }
  }

  /// A command whose caller is the server itself.
  private func command(_ tag: CommandTag, _ request: some ProtoEncodable) -> (tag: CommandTag, body: [UInt8]) {
    let body = request.encoded()
    return store.isAuthEnabled ? (.called, body.withUnsafeBytes { Proposer.server.signed(tag, $0) }) : (tag, body)
  }
}
