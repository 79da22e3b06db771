// Raft's ticks, the current leader, and leadership transfers.
import NeedletailRaft

struct Leadership {
  private let options: ConsensusOptions
  /// Boot time of the last tick.
  private var tick_ns: UInt64
  private(set) var leader = Node.none
  /// The term that this member leads, once it has applied all entries of earlier terms.
  private(set) var ledTerm: UInt64?
  private var leaderlessSince_ns: UInt64?
  /// When this member last learned of a new leader.
  private(set) var elected_ns: UInt64 = 0
  private(set) var isResigning = false
  private var nextTransfer_ns: UInt64 = 0
  /// This member has missed a tick as the leader, and has not recorded that yet.
  private var isLate = false
  private var nextAdvice_ns: UInt64 = 0

  init(_ options: ConsensusOptions, now: Instant) {
    self.options = options
    tick_ns = now.boot_ns
  }

  // MARK: Ticks

  /// Delivers one tick if any is due, and returns whether it did. The ticks that a pause has missed are dropped.
  mutating func tick(_ node: RaftNode, now: Instant) -> Bool {
    guard now.boot_ns >= tick_ns + options.heartbeat_ns else { return false }
    let due = (now.boot_ns - tick_ns) / options.heartbeat_ns
    if hasMissedTick(now: now), node.standing.role == .leader { isLate = true }
    tick_ns += due * options.heartbeat_ns
    node.tick()
    return true
  }

  /// True after a pause, until the next `tick`.
  func hasMissedTick(now: Instant) -> Bool { now.boot_ns >= tick_ns + 2 * options.heartbeat_ns }

  /// When the next tick is due, in monotonic time.
  func nextTick_ns(now: Instant) -> UInt64 {
    let due_ns = tick_ns + options.heartbeat_ns
    return now.monotonic_ns + (due_ns - min(due_ns, now.boot_ns))
  }

  // MARK: The leader

  /// True if `ledTerm` has changed.
  mutating func update(_ node: RaftNode, logs: Bool, now_ns: UInt64, _ effects: inout Effects) -> Bool {
    let standing = node.standing
    if isLate { effects.append(.record(.heartbeatsLate)) }
    isLate = false
    leaderlessSince_ns = standing.leader == Node.none ? leaderlessSince_ns ?? now_ns : nil
    if standing.leader != leader {
      leader = standing.leader
      if leader != Node.none { elected_ns = now_ns }
      let message = leader == Node.none ? "lost the leader" : "elected leader"
      if logs { effects.log(.info, message, ["leader-id": hex(leader), "term": standing.term]) }
    }
    var term: UInt64? = standing.role == .leader ? standing.term : nil
    if term != nil, term != ledTerm, !node.raft.hasAppliedOwnTerm { term = nil }
    defer { ledTerm = term }
    return term != ledTerm
  }

  func isLeaderless(now_ns: UInt64) -> Bool {
    leaderlessSince_ns.map { now_ns >= $0 + 3 * options.election_ns } ?? false
  }

  /// True once a minute while no leader is known.
  mutating func isAdviceDue(now_ns: UInt64) -> Bool {
    guard isLeaderless(now_ns: now_ns), now_ns >= nextAdvice_ns else { return false }
    nextAdvice_ns = now_ns + 60 * options.second_ns
    return true
  }

  // MARK: Transfers

  mutating func beginResigning() { isResigning = true }

  /// Requests a transfer to `successor` once per heartbeat interval, until this member no longer leads.
  mutating func resign(_ node: RaftNode, to successor: NodeID?, now_ns: UInt64, _ effects: inout Effects) {
    guard node.standing.role == .leader, let successor else {
      isResigning = false
      return effects.append(.resigned)
    }
    _ = transfer(node, to: successor, pause_ns: options.heartbeat_ns, now_ns: now_ns)
  }

  /// False if the last attempt is too recent.
  mutating func transfer(_ node: RaftNode, to successor: NodeID, pause_ns: UInt64, now_ns: UInt64) -> Bool {
    guard now_ns >= nextTransfer_ns else { return false }
    nextTransfer_ns = now_ns + pause_ns
    node.transferLeader(to: successor)
    return true
  }

  func checkInvariants() {
    precondition(ledTerm == nil || leader != Node.none)
    precondition(leaderlessSince_ns == nil || leader == Node.none)
  }
}
