// Confirms a follower's reads in one round trip, if the follower and the leader are no quorum.
//
// The follower asks the leader and the other voters at once. Each responds with its term, and the leader adds its commit
// index and its voters. A later leader needs the votes of a quorum, and a vote raises a member's term. So if a quorum
// reports no later term, no later leader existed when the round began, and the index covers all writes acknowledged by
// then. That needs no clock.
//
// A response to a round also counts for all earlier rounds, so the state is per member, and not per round.
import NeedletailRaft

struct DirectReads {
  typealias Route = (NodeID) -> ConnectionID?

  private let id: NodeID
  /// The responses that report no later term than this member had when they arrived.
  private var confirmations = Confirmations()
  /// The latest response with an index.
  private var leading: (round: UInt64, term: UInt64, index: ReadResponse.Index)?
  private var (lastAsked, lastConfirmed) = (UInt64(0), UInt64(0))
  /// The voters that the last round has left out.
  private var skipped: [NodeID] = []
  /// The next round goes to all voters.
  private var isWide = false
  private var pausedUntil_ns: UInt64 = 0

  init(_ id: NodeID) { self.id = id }

  /// Whether `widen` would send queries.
  var awaitsNarrowRound: Bool { !skipped.isEmpty }

  // MARK: Asking

  /// Sends the round's queries. Returns false if the round must take Raft's path instead.
  mutating func ask(
    round: UInt64, leader: NodeID, _ reads: ReadStanding, now_ns: UInt64, route: Route, _ effects: inout Effects
  ) -> Bool {
    let (id, voters) = (id, reads.voters)
    // Before the first commit of the term, the leader may have no index. In Raft, the request waits for one.
    guard reads.hasCommittedInTerm, now_ns >= pausedUntil_ns, voters.incoming.contains(leader),
      !voters.hasQuorum(where: { $0 == id || $0 == leader }), route(leader) != nil,
      voters.hasQuorum(where: { $0 == id || route($0) != nil })
    else { return false }
    let others = voters.incoming.ids.filter { $0 != id && $0 != leader && route($0) != nil }
    let needed = leading?.index.isFinal == true ? 0 : voters.incoming.count / 2 - (voters.contains(id) ? 1 : 0)
    let asked = (isWide ? nil : confirmations.soonest(needed, where: others.contains)) ?? others
    (lastAsked, isWide) = (round, false)
    skipped = others.filter { !asked.contains($0) }
    send(to: [leader] + asked, route, &effects)
    return true
  }

  /// Like `Raft.widenReadRound`.
  mutating func widen(route: Route, _ effects: inout Effects) {
    isWide = skipped.isEmpty
    guard !isWide else { return }
    send(to: skipped, route, &effects)
    skipped = []
  }

  private func send(to members: [NodeID], _ route: Route, _ effects: inout Effects) {
    for member in members { if let line = route(member) { effects.send(.readQuery(round: lastAsked), on: line) } }
  }

  /// Leaves the rounds to Raft until then. A member may reach the leader, and yet no quorum.
  mutating func pause(until_ns: UInt64) { (pausedUntil_ns, skipped) = (until_ns, []) }

  /// Returns the last round that is now confirmed, and its index. `term` and `ownVoters` are this member's.
  mutating func take(
    _ response: ReadResponse, from member: NodeID, term: UInt64, ownVoters: @autoclosure () -> MemberSet
  ) -> (round: UInt64, index: UInt64)? {
    guard response.round <= lastAsked, response.term <= term || mutant(.answerOfLaterTerm) else { return nil }
    let round = mutant(.answerOfEarlierRound) ? lastAsked : response.round
    confirmations.record(round, from: member)
    if let index = response.index, response.term == term, round > leading?.round ?? 0 {
      leading = (round, term, index)
    }
    // This member's own term must be no later than the leader's either.
    guard let leading, leading.term == term else { return nil }
    // Only the leader's voters are certain to overlap with the next leader's.
    let voters = mutant(.askersVoters) ? ownVoters() : leading.index.voters
    let confirmed = leading.index.isFinal ? leading.round : min(leading.round, quorumRound(of: voters))
    guard confirmed > lastConfirmed else { return nil }
    lastConfirmed = confirmed
    if confirmed == lastAsked { skipped = [] }
    return (confirmed, leading.index.committed)
  }

  private func quorumRound(of voters: MemberSet) -> UInt64 {
    var counted = voters
    if mutant(.learnerCountsItself), !voters.contains(id),
      let last = voters.ids.min(by: { confirmations[$0] ?? 0 < confirmations[$1] ?? 0 })
    {
      counted.remove(last)
      counted.insert(id)
    }
    return counted.committedIndex { $0 == id ? .max : confirmations[$0] }
  }

  // MARK: Responding

  /// Nil from the only voter until it leads. At its start it has committed its whole log, so it has in effect replaced
  /// the leader of its term.
  static func response(
    to round: UInt64, of id: NodeID, _ standing: Standing, _ reads: ReadStanding, holdsLease: Bool
  ) -> ReadResponse? {
    var response = ReadResponse(round: round, term: standing.term)
    guard standing.role == .leader else { return reads.voters.isAlone(id) ? nil : response }
    if reads.hasCommittedInTerm, !reads.voters.isJoint {
      response.index = .init(committed: standing.committed, voters: reads.voters.incoming, isFinal: holdsLease)
    }
    return response
  }

  func checkInvariants() {
    precondition(lastConfirmed <= lastAsked && leading?.round ?? 0 <= lastAsked)
    precondition(skipped.isEmpty || lastConfirmed < lastAsked)
  }
}
