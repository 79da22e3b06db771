// Who leads: the rest of the server is told, and a leader that stops or whose disk fails it has another one lead.
import NeedletailMember
import NeedletailRaft
import NeedletailServices

extension ConsensusThread {
  /// Tells who leads.
  func lead(_ now: UInt64) {
    let leader = replica.standing.leader
    leaderless_ns = leader != nobody ? 0 : leaderless_ns == 0 ? now : leaderless_ns
    let isLeaderless = leaderless_ns != 0 && now >= leaderless_ns + 3 * options.election_ms * 1_000_000
    if isLeaderless != status.isLeaderless.load(ordering: .relaxed) {
      status.isLeaderless.store(isLeaderless, ordering: .relaxed)
    }
    if status.leader.load(ordering: .relaxed) != leader {
      if leader != nobody {
        status.leaderChanges.wrappingAdd(1, ordering: .relaxed)
        elected_ns = now
      }
      status.leader.store(leader, ordering: .releasing)
      if hasOthers {
        logger.info(
          leader == nobody ? "lost the leader" : "elected leader",
          metadata: ["leader-id": "\(String(leader, radix: 16))", "term": "\(replica.standing.term)"])
      }
    }
    var term: UInt64? = replica.standing.role == .leader ? replica.standing.term : nil
    if term != nil, term != ledTerm, !replica.raft.hasAppliedOwnTerm { term = nil }
    guard term != ledTerm else { return }
    ledTerm = term
    news.leads(term)
  }

  /// Being the only voter is not being the leader. Reads need no confirmation once this member leads, and has applied
  /// everything that a former voter may have acknowledged to a client.
  func checkSoleLeadership() {
    guard let last = soleVoterAfter, ledTerm != nil, replica.standing.applied >= last else { return }
    soleVoterAfter = nil
    endAuthRecovery()
    status.reads.isOpen.store(true, ordering: .sequentiallyConsistent)
    mustTurn = true
  }

  /// Asks the best of the others to lead, until that is so.
  func resign(_ now: UInt64) {
    guard replica.standing.role == .leader, let heir = heir() else {
      return isResigning.store(false, ordering: .sequentiallyConsistent)
    }
    guard now >= resignDue_ns else { return }
    resignDue_ns = now + options.heartbeat_ms * 1_000_000
    replica.transferLeader(to: heir)
  }

  /// A member whose disk is full or does not answer can apply nothing: it stands for no election, and as a leader it hands over. Where
  /// the others are no better off, they don't take over.
  func mindDisk(_ now: UInt64) {
    let election_ns = options.election_ms * 1_000_000
    let waited_ns = submissions.first.map { now - min(now, $0.at_ns) } ?? 0
    status.logStall_ns.store(waited_ns, ordering: .relaxed)
    let hasNoRoom = isFull || status.isApplyStalled.load(ordering: .relaxed)
    let isUnfit = hasOthers && (hasNoRoom || waited_ns > election_ns) && !status.reads.isOpen.load(ordering: .relaxed)
    if isUnfit != replica.isUnfit {
      replica.isUnfit = isUnfit
      if isUnfit, !hasNoRoom {
        logger.warning(
          "disk stall: a write-ahead log write has not completed", metadata: ["took_ms": "\(waited_ns / 1_000_000)"])
      }
    }
    guard isUnfit, replica.standing.role == .leader, now >= resignDue_ns, let heir = heir(),
      hasNoRoom || replica.raft.progress[heir]?.match ?? 0 > replica.log.durable.index
    else { return }
    // No write is taken during an attempt, which lasts for an election's time.
    resignDue_ns = now + 3 * election_ns
    replica.transferLeader(to: heir)
  }
}
