// Linearizable reads: see `ReadRounds`.

extension Raft {
  private var hasCommittedInTerm: Bool {
    log.termOrZero(at: log.committed) == term || mutant(.readsBeforeTermCommits)
  }

  /// The context for appends and heartbeats. Responses echo it, which confirms reads and renews the lease.
  var readContext: [UInt8] {
    if reads.waiting.isEmpty, options.readMode != .leaseBased { return [] }
    return ReadRounds.Position(read: reads.latest, tick: now).context
  }

  /// The number of pending read contexts.
  var waitingReads: Int { reads.contexts + readsToForward.count }

  /// Handles a ReadIndex request on the leader.
  mutating func handleReadIndex(_ m: Message) {
    if waitingReads + m.entries.count > options.waitingReadsMax {
      return warn("\(hex(id)) too many reads wait; dropping \(m.entries.count)")
    }
    // Until it commits an entry of its own term, the leader does not know what earlier terms committed.
    if hasCommittedInTerm { startRead(m) } else { reads.postpone(m) }
  }

  mutating func releaseReadsBeforeCommit() {
    if !hasCommittedInTerm { return }
    for m in reads.takePostponed() { startRead(m) }
  }

  private mutating func startRead(_ m: Message) {
    if options.readMode == .leaseBased, holdsLease { return respondToRead(m, index: log.committed) }
    if formsQuorumWithLeader(m) { return respondToRead(m, index: log.committed) }
    reads.add(m, commit: log.committed)
    respondToConfirmedReads()
  }

  /// A follower sends its ReadIndex request, with its term, after its reads have arrived. That proves as much as its
  /// response in a round would. If that follower and the leader form a quorum, no round is needed.
  private func formsQuorumWithLeader(_ m: Message) -> Bool {
    guard options.minimizesReadRounds, m.from != id, m.logTerm == term || mutant(.askerOfOtherTermCounted) else {
      return false
    }
    return tracker.config.voters.voteResult { $0 == id || $0 == m.from } == .won || mutant(.askerIsQuorum)
  }

  /// Whether no other leader can have been elected yet, assuming bounded clock drift.
  ///
  /// A quorum grants no vote for `electionTicks` of its own ticks after it heard from this leader. The members' ticks
  /// are not aligned, so up to one tick at either end may take no real time. `leaseDriftTicks` is the remaining margin.
  package var holdsLease: Bool { leaseTicks > 0 }

  /// The number of ticks for which the lease remains valid, including the current one.
  package var leaseTicks: UInt64 {
    guard role == .leader, !isLeaseVoid, hasCommittedInTerm,
      let start = reads.leaseStart(tracker.config.voters, leader: id, now: now)
    else { return 0 }
    let end = start + UInt64(options.electionTicks)
    return end - min(end, now + 1 + UInt64(options.leaseDriftTicks))
  }

  /// Records the read context that a follower echoed in a response of this term.
  mutating func acknowledgeReads(_ m: Message) {
    guard let position = ReadRounds.Position(m.context) else { return }
    reads.acknowledge(m.from, position, now: now)
    respondToConfirmedReads()
  }

  private mutating func respondToConfirmedReads() {
    for read in reads.takeConfirmed(tracker.config.voters, leader: id) {
      respondToRead(read.request, index: read.index)
    }
  }

  private mutating func respondToRead(_ request: Message, index: UInt64) {
    if request.from == Node.none || request.from == id {
      readStates += request.entries.map { ReadState(index: index, context: $0.data) }
    } else {
      send(Message(.readIndexResponse, to: request.from, index: index, entries: request.entries))
    }
  }

  private mutating func beginRound() {
    let voters = tracker.config.voters
    guard options.minimizesReadRounds, !voters.isJoint, voters.incoming.contains(id) else {
      return broadcastHeartbeat()
    }
    let needed = voters.incoming.ids.count / 2
    let others = reads.mostRecentlyConfirming(needed, of: voters.incoming, leader: id)
    if others.count == needed { sendHeartbeats(to: others) } else { broadcastHeartbeat() }
  }

  // MARK: Batches

  /// Sends the reads that arrived since the last batch: as one round on the leader, or as one message on a follower.
  mutating func flushReads() {
    if role == .leader {
      if reads.needsRound {
        if reads.waiting.isEmpty { reads.needsRound = false } else { beginRound() }
      }
      if !readsToForward.isEmpty {
        let own = readsToForward
        readsToForward = []
        handleReadIndex(Message(.readIndex, from: id, entries: own))
        if reads.needsRound { flushReads() }
      }
    } else if !readsToForward.isEmpty {
      let entries = readsToForward
      readsToForward = []
      if leader == Node.none {
        info("\(hex(id)) no leader at term \(term); dropping index reading msg")
      } else {
        var question = Message(.readIndex, to: leader, entries: entries)
        if options.minimizesReadRounds { question.logTerm = term }
        send(question)
      }
    }
  }
}
