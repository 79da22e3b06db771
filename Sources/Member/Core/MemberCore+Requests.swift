// Routes requests about leases and members: to this member's parts if it leads, and otherwise to the leader.
import NeedletailMessages
import NeedletailRaft

extension MemberCore {
  mutating func route(_ request: MemberRequest, _ effects: inout Effects) {
    let isLeader = node.standing.role == .leader
    switch request.rpc {
    case _ where request.target != nil && request.target != identity.memberID: forwarding.add(request, &effects)
    case .hashKV: effects.append(.serve(.peerRequest(request)))
    case .snapshot: serveSnapshot(request, &effects)
    case .leaseLeases: leases.listings.add(request, &effects)
    case .leaseKeepAlive, .leaseTimeToLive:
      if lifecycle.isSoleVoter, leases.isSettled { return serveLease(request, &effects) }
      guard isLeader || lifecycle.isSoleVoter else { return forwarding.add(request, &effects) }
      leases.add(request, round: lifecycle.isSoleVoter ? 0 : reads.wantRound(now_ns: now_ns), &effects)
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
    for request in forwarding.dispatch(now_ns: now_ns, &effects, route: peers.route) { route(request, &effects) }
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
      raftTerm: max(1, node.standing.term))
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
    if let checkpoint = leases.nextCheckpoint(now_ns: now_ns), !proposeAsLeader(checkpoint, &effects) {
      effects.log(.warning, "failed to checkpoint leases", ["why": StatusError.noSpace.message])
    }
  }

  /// The revocations are not held like other proposals, because no entry may come between the check and their append.
  mutating func revokeExpiredLeases(_ effects: inout Effects) {
    let expired = leases.takeExpired(after: node.raft.unappliedEntries)
    guard let term = leadership.ledTerm else { return }
    let commands = expired.map { command(.leaseRevoke, LeaseRequest($0)) }
    if hasSpace, proposals.submitAtOnce(commands, term: term, to: node, now_ns: now_ns, &effects) {
      for _ in expired { effects.append(.record(.leaseExpired)) }
      return
    }
    for lease in expired {
      leases.keep(lease)
      if hasSpace { continue }
      effects.log(.warning, "failed to revoke lease", ["id": "\(lease)", "why": StatusError.noSpace.message])
    }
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
    guard let undo = leases.serve(request, header, canPropose: hasSpace, now_ns: now_ns, &effects) else { return }
    _ = proposeAsLeader(undo, &effects)
  }

  /// Proposes a checkpoint that is dropped if this member's leadership ends, because a successor may have renewed the
  /// lease. False on a full disk.
  private mutating func proposeAsLeader(_ checkpoint: LeaseCheckpointRequest, _ effects: inout Effects) -> Bool {
    guard hasSpace else { return false }
    let (tag, body) = command(.leaseCheckpoint, checkpoint)
    proposals.hold(tag, body, term: leadership.ledTerm ?? 0, now_ns: now_ns, &effects)
    needsTurn = true
    return true
  }

  /// A command whose caller is the server itself.
  private func command(_ tag: CommandTag, _ request: some ProtoEncodable) -> (tag: CommandTag, body: [UInt8]) {
    let body = request.encoded()
    return store.isAuthEnabled ? (.called, body.withUnsafeBytes { Proposer.server.signed(tag, $0) }) : (tag, body)
  }
}
