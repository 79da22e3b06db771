// An empty member contacts its peers before its first vote.
//
// An initial member is empty until its log has an entry, unless it was restored. It cannot tell a new cluster from the
// loss of its data directory, and a quorum of such members would serve an empty store. Only a peer knows the difference.
// A vote alone leaves the member empty, because without pre-vote an isolated member votes for itself.
import NeedletailRaft

struct FirstContact {
  /// The last index of the log at the start. Nil if the member did not start empty.
  private let emptyIndex: UInt64?
  /// The wait is bounded, so that a quorum can bootstrap without the other members. Raft's ticks wake the core for it.
  private let deadline_ns: UInt64
  private(set) var isWaiting: Bool
  private var mustWarnOfFlags: Bool

  init(_ recovered: Recovered, _ options: ConsensusOptions, now_ns: UInt64) {
    emptyIndex = recovered.isEmptyMember ? recovered.opened.entries.lastIndex : nil
    deadline_ns = now_ns + options.peerTimeout_ns
    isWaiting = emptyIndex != nil && !mutant(.votesBeforeContact)
    mustWarnOfFlags = recovered.flagsBootstrapAlone && !mutant(.bootstrapFlagsUnreported)
  }

  /// The first member of a grown cluster has no peers in its flags, so after a wipe it would wait for none. Only its
  /// flags can prevent that. Warns once in each process.
  mutating func warnOfFlags(hasOthers: Bool, _ effects: inout Effects) {
    guard hasOthers, exchange(&mustWarnOfFlags, with: false) else { return }
    effects.log(
      .warning,
      "this member's cluster has other members, but with an empty data directory its flags would start a new cluster "
        + "of one: add --initial-cluster-state existing to its flags")
  }

  func isEmpty(_ node: RaftNode) -> Bool { node.standing.lastIndex == emptyIndex }

  /// `missing` are the peers that have not accepted this member. A refused connection does not end the wait, because
  /// the peer may be starting.
  mutating func update(_ node: RaftNode, missing: [NodeID], now_ns: UInt64, _ effects: inout Effects) {
    if missing.isEmpty || !isEmpty(node) { isWaiting = false }
    guard isWaiting, now_ns >= deadline_ns else { return }
    isWaiting = false
    effects.log(
      .warning,
      "bootstrapping the cluster without some of its initial members. If one of them has the cluster's data, stop this "
        + "member", ["unreachable": missing.map(hex).joined(separator: ",")])
  }

  func checkInvariants() { precondition(!isWaiting || emptyIndex != nil) }
}
