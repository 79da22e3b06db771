// Routes the confirmation of reads between `ReadIndex`, `DirectReads` and Raft.
import NeedletailRaft

extension MemberCore {
  // MARK: Rounds

  /// Grants all closed tickets if they need no round, and returns whether they do not.
  @discardableResult
  mutating func grantWithoutRound(_ effects: inout Effects) -> Bool {
    guard let floor = floorForTickets(), store.applied >= floor else { return false }
    if !reads.isIdle { reads.grantAll(now_ns: now_ns, &effects) }
    return true
  }

  /// Begins the round that is due, on the path with the fewest round trips.
  mutating func beginReadRound(_ effects: inout Effects) {
    let standing = node.standing
    if now_ns >= nextWideRound_ns() { widenReadRounds(&effects) }
    guard let (round, reason) = reads.begin(leader: standing.leader, term: standing.term, now_ns: now_ns, &effects)
    else { return }
    effects.append(.record(.readRound(isRetry: reason != .wanted)))
    switch reason {
    case .wanted where standing.role == .follower:
      let isAsked = directReads.ask(
        round: round, leader: standing.leader, node.readStanding, now_ns: now_ns,
        route: { [peers] in peers.route(to: $0, .control) }, &effects)
      if isAsked { return }
    case .wanted: break
    // A dead connection is closed by the end of the pause.
    case .timeout: directReads.pause(until_ns: now_ns + options.peerTimeout_ns)
    case .newLeader: directReads.pause(until_ns: 0)
    }
    // If Raft drops the request, it is retried like a lost one.
    try? node.readIndex(reads.context(of: round))
  }

  /// While rounds are confirmed within the interval, no voter has stalled, and a wide round only looks for nearer ones.
  /// It is then sent less often, because it costs a saturated cluster throughput.
  private mutating func nextWideRound_ns() -> UInt64 {
    let interval_ns = options.wideRoundInterval_ns
    return min(max(widened_ns, reads.confirmedSince_ns) + interval_ns, widened_ns + 10 * interval_ns)
  }

  private mutating func widenReadRounds(_ effects: inout Effects) {
    widened_ns = now_ns
    guard !mutant(.roundsStayNarrow) else { return }
    node.widenReadRound()
    directReads.widen(route: { [peers] in peers.route(to: $0, .control) }, &effects)
  }

  mutating func nextReadDeadline_ns() -> UInt64? {
    // A lease can grant the reads of a direct round that is still in flight. Nothing widens it then.
    let isNarrow =
      !lifecycle.isSoleVoter && ((directReads.awaitsNarrowRound && !reads.isIdle) || node.awaitsNarrowRound)
    return earlier(reads.nextDeadline_ns, isNarrow ? nextWideRound_ns() : nil)
  }

  // MARK: Direct reads

  mutating func receive(readQuery round: UInt64, on connection: ConnectionID, _ effects: inout Effects) {
    // Without its member table, a member cannot tell whether it is the only voter.
    guard !node.isRescuing,
      let response = DirectReads.response(
        to: round, of: identity.memberID, node.standing, node.readStanding, holdsLease: leaseEnd_ns() != 0)
    else { return }
    effects.send(.readResponse(response), on: connection)
  }

  mutating func receive(_ response: ReadResponse, from member: NodeID, _ effects: inout Effects) {
    let node = node
    guard
      let (round, index) = directReads.take(
        response, from: member, term: node.standing.term, ownVoters: node.readStanding.voters.incoming)
    else { return }
    reads.confirm(round: round, index: index, now_ns: now_ns, &effects)
  }

  /// Whether the request itself confirms this member's leadership, as a follower's ReadIndex request does. Its sender
  /// was still in this term after the client's request had arrived.
  mutating func isConfirmed(bySenderOf request: MemberRequest) -> Bool {
    guard isLeading, let sender = request.sender, request.senderTerm == node.standing.term else { return false }
    let id = identity.memberID
    return node.readStanding.voters.hasQuorum { $0 == id || $0 == sender } || mutant(.renewerIsQuorum)
  }
}
