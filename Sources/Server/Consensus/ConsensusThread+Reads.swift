// Word for the reads that wait at the gate: when the leader is asked, and when they may be served.
import NeedletailMember
import NeedletailRaft
import NeedletailServices

extension ConsensusThread {
  /// Under way at a time. Reactors see to it that there are few: see `ReadPacing`.
  private static var questionsMax: Int { 8 }

  func ask(_ now: UInt64) {
    guard !status.reads.isOpen.load(ordering: .relaxed) else {
      // Those who came before this member was alone.
      if status.reads.isWanted || questions.isWaiting { grantAll() }
      return
    }
    // A new leader knows nothing of what its predecessor was asked.
    let overdue = hasNewLeader() ? questions.takeUnanswered() : questions.takeOverdue(now_ns: now)
    let isDue = status.reads.isWanted && questions.askedCount < Self.questionsMax
    guard let ticket = isDue ? status.reads.close() : overdue else { return }
    status.reads.rounds.wrappingAdd(1, ordering: .relaxed)
    if overdue != nil { status.reads.repeatedRounds.wrappingAdd(1, ordering: .relaxed) }
    skipPause()
    try? replica.readIndex(questions.ask(for: ticket, now_ns: now))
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
    questions.removeAll()
    for reactor in status.reads.grant(status.reads.close(), reactors: reactors) { sink.deliver(.wakeUp, to: reactor) }
  }

  func grant(_ applied: UInt64) {
    // Until a new tree is durable, the reactors may have to reject the requests that this would release.
    guard !replica.isInstalling, let ticket = questions.takeGranted(applied: applied) else { return }
    // This member has now applied everything that was committed before it started.
    if authRecovery != nil { endAuthRecovery() }
    for reactor in status.reads.grant(ticket, reactors: reactors) { sink.deliver(.wakeUp, to: reactor) }
  }
}
