// The leader's validation of membership changes, with etcd's rules and error texts.
import NeedletailMessages
import NeedletailRaft

struct MemberRules {
  let table: MemberTable
  /// Members, the leader among them, that have been heard from since the request arrived.
  let live: Set<UInt64>
  /// The live members that have also been connected for a while.
  let stable: Set<UInt64>
  /// Each member's replication progress.
  let progress: ProgressMap
  let leader: UInt64
  let learnersMax: Int
  /// Rejects changes that would lose the quorum.
  let isStrict: Bool

  static let unhealthy = StatusError(.unavailable, "etcdserver: unhealthy cluster")
  static let tooManyLearners = StatusError(.failedPrecondition, "etcdserver: too many learner members in cluster")
  static let learnerNotReady = StatusError(
    .failedPrecondition, "etcdserver: can only promote a learner member which is in sync with leader")
  static let notLeader = StatusError(.failedPrecondition, "etcdserver: not leader")

  private var voters: [UInt64] { table.config.voters }

  private func isStarted(_ id: UInt64) -> Bool { table[id]?.member.name.isEmpty == false }

  /// A new member's ID, derived from its URLs and the time in seconds. If that ID was ever used, as when a member is
  /// replaced within one second, the following seconds are tried.
  func unusedID(_ peerURLs: [String], now_s: Int) -> UInt64 {
    var second = now_s
    while true {
      let id = MemberID.of(peerURLs, salt: "\(second)")
      if table[id] == nil, !table.removed.contains(id) { return id }
      second += 1
    }
  }

  func checkURLs(of member: Member) throws(StatusError) {
    let others = table.members.filter { $0.id != member.id }.flatMap(\.peerURLs)
    guard Set(others).isDisjoint(with: member.peerURLs) else { throw StatusError.peerURLExists }
  }

  func checkAdding(_ member: Member) throws(StatusError) {
    guard table[member.id] == nil, !table.removed.contains(member.id) else {
      throw StatusError(.failedPrecondition, "etcdserver: member ID already exist")
    }
    try checkURLs(of: member)
    if member.isLearner {
      guard table.config.learners.count < learnersMax else { throw MemberRules.tooManyLearners }
      return
    }
    guard isStrict else { return }
    let started = voters.count(where: isStarted)
    let all = voters.count + 1
    // Growing from one member to two is exempt, because the new member cannot start before it is added.
    guard started >= all / 2 + 1 || (started == 1 && all == 2) else { throw StatusError.notEnoughStarted }
    guard voters.count == 1 || stable.intersection(voters).count >= all / 2 + 1 else { throw MemberRules.unhealthy }
  }

  func checkRemoving(_ id: UInt64) throws(StatusError) {
    guard table[id] != nil else { throw StatusError.memberNotFound }
    guard voters.contains(id) else { return }
    guard voters.count > 1 else { throw StatusError.notEnoughStarted }
    guard isStrict else { return }
    let rest = voters.filter { $0 != id }
    guard rest.count(where: isStarted) >= rest.count / 2 + 1 else { throw StatusError.notEnoughStarted }
    // Removing a member that is down costs no vote, so it need not wait for the others to be stable.
    let counted = live.contains(id) ? stable : live
    guard counted.intersection(rest).count >= rest.count / 2 + 1 else { throw MemberRules.unhealthy }
  }

  func checkPromoting(_ id: UInt64) throws(StatusError) {
    guard table[id] != nil else { throw StatusError.memberNotFound }
    guard table.config.learners.contains(id) else { throw StatusError.memberNotLearner }
    let (mine, its) = (progress[leader]?.match ?? 0, progress[id]?.match ?? 0)
    guard its > 0, its >= mine / 10 * 9 else { throw MemberRules.learnerNotReady }
    guard isStrict else { return }
    // Also require the learner to be live. In an idle cluster, one that is down still matches the leader's log.
    guard live.contains(id) else { throw MemberRules.learnerNotReady }
    let all = voters + [id]
    guard all.count(where: isStarted) >= all.count / 2 + 1 else { throw StatusError.notEnoughStarted }
    guard live.intersection(all).count >= all.count / 2 + 1 else { throw MemberRules.unhealthy }
  }
}
