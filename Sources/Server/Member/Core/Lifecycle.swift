// The member's lifecycle state, and whether it is the sole voter.
import NeedletailRaft

struct Lifecycle {
  private let id: NodeID
  private(set) var state = MemberState.bootstrapping
  /// Nil once the auth state can be trusted.
  private var authRecovery: AuthRecovery?
  private let startedWithState: Bool
  private var isRescuing: Bool
  private var hasVote = false
  private(set) var isLearner = false
  /// Whether any other member exists, voter or learner.
  private(set) var hasOthers = false
  /// Whether reads need no confirmation. This member must be the only voter, and must have applied all entries that a
  /// former voter may have acknowledged. See `update`.
  private(set) var isSoleVoter: Bool
  /// The entry that the only voter must apply before its reads need no confirmation.
  private var soleVoterAfter: UInt64?
  private(set) var stopBy_ns: UInt64?

  /// A member that starts as the only voter has applied its whole log.
  init(_ id: NodeID, _ table: MemberTable, authRecovery: AuthRecovery?, hasState: Bool) {
    self.id = id
    self.authRecovery = authRecovery
    (startedWithState, isRescuing) = (hasState, table.awaitsRescue)
    isSoleVoter = table.config.isAlone(id)
    take(table)
    enter(table.removed.contains(id) ? .removed : servingState)
  }

  /// The state depends on entries that are committed and not yet applied.
  var awaitsApply: Bool { authRecovery != nil || soleVoterAfter != nil }

  private var servingState: MemberState {
    guard !isRescuing else { return .rescuing }
    guard authRecovery == nil else { return startedWithState ? .recovering : .joining }
    return hasVote ? .voter : .learner
  }

  private mutating func enter(_ next: MemberState) {
    guard next != state, !state.successors.isEmpty else { return }
    assert(state.successors.contains(next), "\(state) cannot become \(next)")
    state = next
  }

  private mutating func take(_ table: MemberTable) {
    hasVote = table.config.voters.contains(id) || table.config.votersOutgoing.contains(id)
    isLearner = table.config.learners.contains(id)
    hasOthers = !table.config.isAlone(id) || !table.config.learners.isEmpty
  }

  // MARK: Events

  mutating func membersChanged(_ table: MemberTable, _ node: RaftNode, _ effects: inout Effects) {
    take(table)
    if table.removed.contains(id) { remove("the member has been permanently removed from the cluster", &effects) }
    guard table.config.isAlone(id) else { return (isSoleVoter, soleVoterAfter) = (false, nil) }
    if !isSoleVoter {
      soleVoterAfter = node.standing.lastIndex
      if mutant(.survivorWaitsForLeader) { return }
    }
    // No other member can win an election, so there is no reason to wait for the timeout.
    if node.standing.role != .leader, node.raft.isPromotable { try? node.campaign() }
  }

  /// Makes reads need confirmation until the membership change at `index` is applied. The change may add a voter, which
  /// may apply it first and acknowledge writes that this member has not applied yet.
  mutating func proposedChange(at index: UInt64) {
    guard isSoleVoter || soleVoterAfter != nil, !mutant(.soleVoterIgnoresPendingChange) else { return }
    (isSoleVoter, soleVoterAfter) = (false, index)
  }

  /// Passes the leader's commit index from an append or a snapshot offer to `authRecovery`. Heartbeats are ignored,
  /// because their commit index stops at what this member has acknowledged.
  mutating func noteLeaderCommit(in message: Message, leader: NodeID) {
    guard authRecovery != nil, message.from == leader else { return }
    if message.type == .append { authRecovery?.leaderHasCommitted(message.commit) }
    if let snapshot = message.snapshot { authRecovery?.leaderHasCommitted(snapshot.index) }
  }

  /// `hasConfirmedRead`: a ReadIndex round has just completed, so this member has applied all that was committed before it started.
  mutating func update(_ node: RaftNode, isLeading: Bool, hasConfirmedRead: Bool, _ effects: inout Effects) {
    isRescuing = node.isRescuing
    guard !isRescuing else { return }
    // Reads need no confirmation once this member leads, and has applied all that a former voter may have acknowledged.
    if let last = soleVoterAfter, isLeading, node.standing.applied >= last {
      (isSoleVoter, soleVoterAfter) = (true, nil)
    }
    if authRecovery != nil, hasConfirmedRead || isSoleVoter || hasRecoveredAuth(node) {
      authRecovery = nil
      effects.log(.info, "this member has the cluster's authentication state and serves client requests")
    }
    if state != .draining { enter(servingState) }
  }

  private mutating func hasRecoveredAuth(_ node: RaftNode) -> Bool {
    // A leader's log has every committed entry.
    if node.standing.role == .leader { authRecovery?.leaderHasCommitted(node.standing.committed) }
    let index = node.standing.applied
    guard let term = try? node.entries.term(at: index) else { return false }
    return authRecovery?.isComplete(applied: EntryID(term: term, index: index)) == true
  }

  // MARK: Exit

  mutating func beginStop(by_ns: UInt64) {
    stopBy_ns = stopBy_ns ?? by_ns
    enter(.draining)
  }

  mutating func remove(_ why: String, _ effects: inout Effects) {
    enter(.removed)
    effects.append(.exit(.removed(why)))
  }

  mutating func fail() { enter(.failed) }

  func checkInvariants() {
    precondition(!isSoleVoter || (hasVote && soleVoterAfter == nil && authRecovery == nil))
    precondition(state != .draining || stopBy_ns != nil)
    precondition(authRecovery == nil || (state != .voter && state != .learner))
  }
}
