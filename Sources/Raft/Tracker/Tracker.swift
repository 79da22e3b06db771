// The active configuration, the progress of each member, and the votes of an election.

package struct MemberConfig: Equatable, Sendable {
  package var voters = JointQuorum()
  /// The joint configuration is left automatically once it is applied.
  package var autoLeave = false
  /// Invariant: no learner is a voter, in either half.
  package var learners = MemberSet()
  /// Outgoing voters that become learners when the joint configuration is left.
  package var learnersNext = MemberSet()

  package init() {}
}

package struct Tracker: Equatable, Sendable {
  package internal(set) var config = MemberConfig()
  package internal(set) var progress = ProgressMap()
  private var votes: [(id: NodeID, granted: Bool)] = []
  let inflightMessagesMax: Int
  let inflightBytesMax: UInt64

  package init(inflightMessagesMax: Int, inflightBytesMax: UInt64) {
    self.inflightMessagesMax = inflightMessagesMax
    self.inflightBytesMax = inflightBytesMax
  }

  package static func == (one: Tracker, other: Tracker) -> Bool {
    one.config == other.config && one.progress == other.progress
      && one.votes.elementsEqual(other.votes) { $0.id == $1.id && $0.granted == $1.granted }
  }

  var emptyInflights: Inflights { Inflights(messagesMax: inflightMessagesMax, bytesMax: inflightBytesMax) }

  package var configState: ConfigState {
    ConfigState(
      voters: config.voters.incoming.ids, votersOutgoing: config.voters.outgoing.ids, learners: config.learners.ids,
      learnersNext: config.learnersNext.ids, autoLeave: config.autoLeave)
  }

  /// The largest index that a quorum of voters has acknowledged. Mutating, so that the compiler does not copy the
  /// tracker for the closure.
  mutating func committedIndex() -> UInt64 {
    if mutant(.learnersCounted) {
      return config.voters.incoming.union(config.learners).committedIndex { progress[$0]?.match }
    }
    return config.voters.committedIndex { progress.match(of: $0) }
  }

  /// Whether a quorum of voters has responded since the last quorum check.
  var isQuorumActive: Bool {
    config.voters.voteResult { id in
      guard let progress = progress[id], !progress.isLearner else { return nil }
      return progress.isRecentlyActive
    } == .won
  }

  mutating func resetVotes() { votes.removeAll(keepingCapacity: true) }

  /// Only a member's first vote counts.
  mutating func recordVote(_ id: NodeID, granted: Bool) {
    if !hasVoted(id) { votes.append((id, granted)) }
  }

  func hasVoted(_ id: NodeID) -> Bool { votes.contains { $0.id == id } }

  func tally() -> (granted: Int, rejected: Int, result: VoteResult) {
    var granted = 0
    var rejected = 0
    for id in progress.ids {
      guard let progress = progress[id], !progress.isLearner else { continue }
      guard let vote = votes.first(where: { $0.id == id }) else { continue }
      if vote.granted { granted += 1 } else { rejected += 1 }
    }
    if mutant(.selfCountedTwice), granted + 1 > config.voters.incoming.count / 2 { return (granted, rejected, .won) }
    let result = config.voters.voteResult { id in votes.first { $0.id == id }?.granted }
    return (granted, rejected, result)
  }
}

extension Tracker {
  /// Installs the result of a `Changer`.
  package mutating func adopt(_ membership: Membership) {
    config = membership.config
    progress = membership.progress
  }
}
