// Linearizable reads: see `ReadRounds`.

/// What the application needs to confirm reads by other means than `Raft.readIndex`.
package struct ReadStanding {
  package let voters: JointQuorum
  /// Only then does a leader's commit index cover all that earlier leaders have committed.
  package let hasCommittedInTerm: Bool
  /// This member leads, and no other can be elected while a quorum of `voters` withholds its votes.
  package let permitsLease: Bool
  /// A leadership transfer has been requested. It waits until there is no commit limit.
  package internal(set) var isTransferring = false
  /// A transfer has begun in this term, so the leader has no lease for the rest of it.
  package internal(set) var isLeaseVoid = false
}

/// The last entries that a leader knows to be durable.
package struct StoredIndexes {
  package let own: UInt64
  package let quorum: UInt64
}

extension Raft {
  private var hasCommittedInTerm: Bool {
    log.termOrZero(at: log.committed) == term || mutant(.readsBeforeTermCommits)
  }

  /// A pending change may leave another member as the only voter. That member withholds no vote, and commits its whole
  /// log at a restart.
  private var permitsLease: Bool {
    role == .leader && !isLeaseVoid && hasCommittedInTerm && (!isChangingMembers || mutant(.leaseDuringChange))
  }

  /// Mutating for the same reason as `standing()`.
  package mutating func readStanding() -> ReadStanding {
    ReadStanding(
      voters: tracker.config.voters, hasCommittedInTerm: hasCommittedInTerm, permitsLease: permitsLease,
      isTransferring: nextTransferee != Node.none || (transferee != Node.none && !mutant(.transferWithoutRecall)),
      isLeaseVoid: isLeaseVoid)
  }

  /// Whether a membership change must wait for `limitCommits(to: nil)`.
  package var mustRecallLeases: Bool { commitLimit != nil && !mutant(.changeWithoutRecall) }

  package mutating func storedIndexes() -> StoredIndexes {
    StoredIndexes(own: tracker.progress.match(of: id) ?? 0, quorum: tracker.committedIndex())
  }

  /// Makes this leader commit nothing beyond `limit`, while other members hold read leases. A transfer would bypass the
  /// promises that those leases rest on, so it waits until the limit is nil. Set no limit while `isTransferring`.
  package mutating func limitCommits(to limit: UInt64?) {
    guard role == .leader, limit != commitLimit else { return }
    precondition(limit == nil || transferee == Node.none || mutant(.transferWithoutRecall), "a limit during a transfer")
    commitLimit = limit
    if maybeCommit() {
      releaseReadsBeforeCommit()
      broadcastAppend()
    }
    if limit == nil, nextTransferee != Node.none { startTransfer(to: exchange(&nextTransferee, with: Node.none)) }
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
    if holdsLease, permitsLease { return respondToRead(m, index: log.committed) }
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

  /// Records the read context that a follower echoed in a response of this term.
  mutating func acknowledgeReads(_ m: Message) {
    guard !m.context.isEmpty else { return }
    reads.acknowledge(m.context, from: m.from)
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

  // MARK: Rounds

  private mutating func beginRound() {
    let (voters, own) = (tracker.config.voters, id)
    guard options.minimizesReadRounds, !voters.isJoint, voters.incoming.contains(id) else {
      return broadcastHeartbeat()
    }
    if !reads.isWide,
      let nearest = reads.confirmations.soonest(voters.incoming.count / 2, where: { $0 != own && voters.contains($0) })
    {
      return sendHeartbeats(to: nearest)
    }
    reads.askedAllVoters()
    sendHeartbeats(to: voters.incoming.ids.filter { $0 != own })
  }

  /// Sends the next round to all voters, and sends it at once if a read waits for a round to fewer. Their responses show
  /// which voters are nearest now. With `minimizesReadRounds`, call it every few milliseconds while reads wait: that
  /// interval bounds what a stalled follower adds to a read.
  package mutating func widenReadRound() {
    reads.isWide = true
    if reads.awaitsNarrowRound { reads.needsRound = true }
  }

  /// Whether `widenReadRound` would send a round. Mutating for the same reason as `standing()`.
  package mutating func awaitsNarrowRound() -> Bool { reads.awaitsNarrowRound }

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
