// Word for the reads that wait at the gate: when the leader is asked, and when they may be served.
import NeedletailRaft
import NeedletailReplica
import NeedletailServices

extension ConsensusThread {
  private static let manyReads = 32
  private static let questionsMax = 8
  private static let askPauseMin_ns: UInt64 = 200_000
  private static let askPauseMax_ns: UInt64 = 1_000_000

  func ask(_ now: UInt64) {
    guard !status.reads.isOpen.load(ordering: .relaxed) else {
      // Those who came before this member was alone.
      if status.reads.isWanted { grantAll() }
      return
    }
    // A new leader knows nothing of what its predecessor was asked.
    let overdue = hasNewLeader() ? questions.takeUnanswered() : questions.takeOverdue(now_ns: now)
    askDue_ns = .max
    var ticket = overdue
    if status.reads.isWanted, mayAsk(now) {
      // As long as it takes to serve them: who is served asks again.
      askPause_ns = min(max(Self.askPauseMin_ns, UInt64(status.reads.joinedCount) * 1_000), Self.askPauseMax_ns)
      ticket = status.reads.close()
    }
    guard let ticket else { return }
    asked_ns = now
    status.reads.rounds.wrappingAdd(1, ordering: .relaxed)
    if overdue != nil { status.reads.repeatedRounds.wrappingAdd(1, ordering: .relaxed) }
    skipPause()
    try? replica.readIndex(questions.ask(for: ticket, now_ns: now))
  }

  /// Few reads are asked for at once. Many share a question, and those that come meanwhile the next: each costs all members some
  /// processor time.
  private func mayAsk(_ now: UInt64) -> Bool {
    guard status.reads.joinedCount >= Self.manyReads else { return questions.askedCount < Self.questionsMax }
    guard questions.askedCount == 0 else { return false }
    guard now < asked_ns + askPause_ns else { return true }
    askDue_ns = asked_ns + askPause_ns
    return false
  }

  /// Before messages leave: they tell followers of commits, or have another member lead.
  func showLease() {
    let ticks = replica.raft.leaseTicks
    status.reads.showLease(
      until_ns: ticks == 0 ? 0 : tick_ns + ticks * options.heartbeat_ms * 1_000_000,
      committed: replica.standing.committed)
  }

  private func hasNewLeader() -> Bool {
    let now = (replica.standing.leader, replica.standing.term)
    guard now.0 != nobody, now != askedLeader else { return false }
    askedLeader = now
    return true
  }

  private func grantAll() {
    for reactor in status.reads.grant(status.reads.close(), reactors: reactors) { sink.deliver(.wakeUp, to: reactor) }
  }

  func grant(_ applied: UInt64) {
    guard let ticket = questions.takeGranted(applied: applied) else { return }
    for reactor in status.reads.grant(ticket, reactors: reactors) { sink.deliver(.wakeUp, to: reactor) }
  }
}
