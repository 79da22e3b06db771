// Feeds `AuthRecovery`, and lets the reactors serve clients once it is complete.
import NeedletailMember
import NeedletailRaft
import NeedletailServices

extension ConsensusThread {
  /// Call before `start`.
  func awaitAuthState(_ recovery: AuthRecovery) {
    authRecovery = recovery
    status.users.isRecovering.store(true, ordering: .releasing)
    logger.info("client requests wait until this member has the cluster's authentication state")
  }

  /// A heartbeat does not count: its commit index stops at what this member has acknowledged.
  func noteLeaderCommit(in message: Message) {
    guard message.from == replica.standing.leader else { return }
    if message.type == .append { authRecovery?.leaderHasCommitted(message.commit) }
    if let snapshot = message.snapshot { authRecovery?.leaderHasCommitted(snapshot.index) }
  }

  func checkAuthRecovery() {
    // A leader's log has every committed entry.
    if replica.standing.role == .leader { authRecovery?.leaderHasCommitted(replica.standing.committed) }
    let index = replica.standing.applied
    guard let term = try? replica.entries.term(at: index),
      authRecovery?.isComplete(applied: EntryID(term: term, index: index)) == true
    else { return }
    endAuthRecovery()
  }

  func endAuthRecovery() {
    guard authRecovery.take() != nil else { return }
    status.users.isRecovering.store(false, ordering: .releasing)
    logger.info("this member has the cluster's authentication state and serves client requests")
  }
}
