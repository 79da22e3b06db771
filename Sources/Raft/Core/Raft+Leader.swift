// Message handling on a leader.

extension Raft {
  mutating func stepLeader(_ m: Message) throws(RaftError) {
    switch m.type {
    case .beat: return broadcastHeartbeat()
    case .checkQuorum: return checkQuorum()
    case .propose: return try handleProposal(m.entries)
    case .readIndex: return handleReadIndex(m)
    case .forgetLeader: return
    default: break
    }
    guard tracker.progress.contains(m.from) else {
      return debug("\(hex(id)) no progress available for \(hex(m.from))")
    }
    switch m.type {
    case .appendResponse:
      acknowledgeReads(m)
      if m.reject { handleRejectedAppend(m) } else { handleAcknowledgedAppend(m) }
    case .heartbeatResponse: handleHeartbeatResponse(m)
    case .snapshotStatus: handleSnapshotStatus(m)
    case .unreachable:
      // The pipelined appends were probably lost.
      tracker.progress.update(m.from) { if $0.state == .replicate { $0.becomeProbe() } }
      debug("\(hex(id)) failed to send message to \(hex(m.from)) because it is unreachable [\(progressText(m.from))]")
    case .transferLeader: startTransfer(to: m.from)
    default: break
    }
  }

  func progressText(_ id: NodeID) -> String { tracker.progress[id].map { "\($0)" } ?? "" }

  private mutating func checkQuorum() {
    if !tracker.isQuorumActive {
      warn("\(hex(id)) stepped down to follower since quorum is not active")
      becomeFollower(term: term, leader: Node.none)
    }
    let own = id
    tracker.progress.updateAll { id, progress in if id != own { progress.isRecentlyActive = false } }
  }

  // MARK: Proposals

  mutating func handleProposal(_ entries: consuming [Entry]) throws(RaftError) {
    // This leader was removed from the cluster, so it might never learn a proposal's outcome.
    if !tracker.progress.contains(id) { throw .proposalDropped }
    if transferee != Node.none {
      debug(
        "\(hex(id)) [term \(term)] transfer leadership to \(hex(transferee)) is in progress; dropping proposal")
      throw .proposalDropped
    }
    for i in entries.indices where entries[i].isConfigChange {
      guard let change = try ConfigChange.decode(entries[i]) else { continue }
      if let objection = objection(to: change), !options.disableConfigChangeValidation {
        info("\(hex(id)) ignoring conf change \(change.protobufText) at config \(tracker.config): \(objection)")
        entries[i] = Entry()
      } else {
        pendingConfigIndex = log.lastIndex + UInt64(i) + 1
      }
    }
    if !append(consume entries) { throw .proposalDropped }
    broadcastAppend()
  }

  /// The reason to reject a configuration change, or nil. Only one change may be unapplied at a time. Otherwise, two
  /// configurations could be active whose quorums do not overlap.
  private func objection(to change: ConfigChange) -> String? {
    if pendingConfigIndex > log.applied, !mutant(.secondConfigChange) {
      return "possible unapplied conf change at index \(pendingConfigIndex) (applied to \(log.applied))"
    }
    if mustRecallLeases { return "other members hold read leases" }
    let isJoint = tracker.config.voters.isJoint
    if isJoint, !change.changes.isEmpty { return "must transition out of joint config first" }
    if !isJoint, change.changes.isEmpty { return "not in joint state; refusing empty conf change" }
    // No change is pending, so this one will be applied to the current configuration.
    do { _ = try Changer(tracker, lastIndex: log.lastIndex).applying(change) } catch {
      return mutant(.secondConfigChange) ? nil : error.description
    }
    return nil
  }

  /// Returns false and appends nothing if the uncommitted entries would exceed their size limit.
  mutating func append(_ entries: consuming [Entry]) -> Bool {
    var index = log.lastIndex
    for i in entries.indices {
      index += 1
      entries[i].term = term
      entries[i].index = index
    }
    let size = entries.payloadSize
    let limit = options.uncommittedSizeMax == 0 ? Limits.unlimited : options.uncommittedSizeMax
    // A proposal of any size is accepted if nothing is uncommitted. Empty entries always are: each term starts with
    // one.
    let isTooMuch = uncommittedSize > 0 && size > 0 && uncommittedSize + size > limit
    if isTooMuch {
      warn(
        "\(hex(id)) appending new entries to log would exceed uncommitted entry size limit; dropping proposal")
      if !mutant(.droppedProposalCommits) { return false }
    }
    uncommittedSize += size
    log.appendAtEnd(consume entries)
    // Like a follower, the leader counts toward the quorum only once the entries are durable.
    send(Message(.appendResponse, to: id, index: log.lastIndex))
    return !isTooMuch
  }

  // MARK: Append responses

  private mutating func handleRejectedAppend(_ m: Message) {
    tracker.progress.update(m.from) { $0.isRecentlyActive = true }
    debug(
      "\(hex(id)) received MsgAppResp(rejected, hint: (index \(m.rejectHint), term \(m.logTerm))) from \(hex(m.from)) "
        + "for index \(m.index)")
    if mutant(.matchAdvancedByReject) { tracker.progress.update(m.from) { _ = $0.acknowledge(m.rejectHint) } }
    // The follower's entry at the hint has `logTerm`, so the leader's entries up to there with higher terms cannot
    // match. Skip them all, so that there is at most one probe per term.
    let probe = m.logTerm > 0 ? log.conflict(upTo: m.rejectHint, term: m.logTerm).index : m.rejectHint
    let isFresh = tracker.progress.update(m.from) { $0.reject(m.index, hint: probe) } ?? false
    guard isFresh else { return }
    debug("\(hex(id)) decreased progress of \(hex(m.from)) to [\(progressText(m.from))]")
    tracker.progress.update(m.from) { if $0.state == .replicate { $0.becomeProbe() } }
    sendAppend(to: m.from)
  }

  private mutating func handleAcknowledgedAppend(_ m: Message) {
    let isFresh =
      tracker.progress.update(m.from) { progress in
        progress.isRecentlyActive = true
        // A probe response that does not advance `match` still shows that the logs match, so resume replication.
        return progress.acknowledge(m.index) || (progress.match == m.index && progress.state == .probe)
      } ?? false
    guard isFresh else { return }
    leaveProbeOrSnapshot(m)
    if maybeCommit() {
      releaseReadsBeforeCommit()
      broadcastAppend()
    } else if mutant(.onlyResponsesWait), announcedCommit() > log.committed {
      broadcastAppend()
    } else if id != m.from, tracker.progress[m.from]?.canRaiseCommit(to: log.committed) == true {
      sendAppend(to: m.from)
    }
    if id != m.from {
      // The in-flight window may have space again.
      while sendAppend(to: m.from, evenIfEmpty: false) {}
    }
    if m.from == transferee, tracker.progress[m.from]?.match == log.lastIndex {
      info("\(hex(id)) sent MsgTimeoutNow to \(hex(m.from)) after received MsgAppResp")
      sendTimeoutNow(to: m.from)
    }
  }

  private mutating func leaveProbeOrSnapshot(_ m: Message) {
    guard let state = tracker.progress.update(m.from, { $0.state }) else { return }
    switch state {
    case .probe: tracker.progress.update(m.from) { $0.becomeReplicate() }
    case .snapshot:
      guard let progress = tracker.progress[m.from] else { return }
      // Resume once the log can continue from the follower's position, regardless of which snapshot got it there.
      if progress.match + 1 < log.firstIndex || mutant(.snapshotPeerNeverResumed) { return }
      debug(
        "\(hex(id)) recovered from needing snapshot, resumed sending replication messages to \(hex(m.from)) "
          + "[\(progress)]")
      tracker.progress.update(m.from) {
        $0.becomeProbe()
        $0.becomeReplicate()
      }
    case .replicate: tracker.progress.update(m.from) { $0.inflights.free(through: m.index) }
    }
  }

  /// Returns true if the commit index advanced.
  mutating func maybeCommit() -> Bool {
    var quorum = tracker.committedIndex()
    if mutant(.removedLeaderCountsItself), !tracker.progress.contains(id) {
      var counted = tracker.config.voters.incoming
      counted.insert(id)
      quorum = counted.committedIndex { $0 == id ? log.lastIndex : tracker.progress[$0]?.match }
    }
    if let commitLimit, !mutant(.commitIgnoresHolders) { quorum = min(quorum, commitLimit) }
    return log.commitIfCurrent(quorum, term: term)
  }

  /// The commit index for appends. It must obey the limit too, because the followers' reads and watches reveal an entry.
  @inline(__always) mutating func announcedCommit() -> UInt64 {
    guard mutant(.onlyResponsesWait) else { return log.committed }
    let quorum = tracker.committedIndex()
    return log.termOrZero(at: quorum) == term ? max(quorum, log.committed) : log.committed
  }

  // MARK: Other responses and reports

  private mutating func handleHeartbeatResponse(_ m: Message) {
    guard let progress = tracker.progress[m.from] else { return }
    tracker.progress.update(m.from) {
      $0.isRecentlyActive = true
      if !mutant(.pausedPeerNeverResumed) { $0.isFlowPaused = false }
    }
    // The appends in flight may all have been lost. Another append, possibly empty, detects that.
    if options.repeatsProbesEmpty, progress.state == .probe, progress.isFlowPaused {
      sendAppend(to: m.from, evenIfEmpty: true, withEntries: false)
      tracker.progress.update(m.from) { if $0.state == .probe { $0.isFlowPaused = true } }
    } else if progress.match < log.lastIndex || progress.state == .probe {
      sendAppend(to: m.from)
    }
    acknowledgeReads(m)
  }

  private mutating func handleSnapshotStatus(_ m: Message) {
    guard tracker.progress[m.from]?.state == .snapshot else { return }
    tracker.progress.update(m.from) {
      if m.reject { $0.pendingSnapshot = 0 }
      $0.becomeProbe()
    }
    debug(
      "\(hex(id)) snapshot \(m.reject ? "failed" : "succeeded"), resumed sending replication messages to "
        + "\(hex(m.from)) [\(progressText(m.from))]")
    // After a success, wait for the follower's response. After a failure, wait for a heartbeat before retrying.
    tracker.progress.update(m.from) { $0.isFlowPaused = true }
  }

  // MARK: Leadership transfer

  mutating func startTransfer(to other: NodeID) {
    guard let progress = tracker.progress[other] else { return }
    if progress.isLearner { return debug("\(hex(id)) is learner. Ignored transferring leadership") }
    if commitLimit != nil, !mutant(.transferWithoutRecall) {
      nextTransferee = other == id ? Node.none : other
      return
    }
    if transferee != Node.none {
      if transferee == other {
        return info(
          "\(hex(id)) [term \(term)] transfer leadership to \(hex(other)) is in progress, ignores request to same node "
            + "\(hex(other))")
      }
      let previous = transferee
      transferee = Node.none
      info("\(hex(id)) [term \(term)] abort previous transferring leadership to \(hex(previous))")
    }
    if other == id {
      return debug("\(hex(id)) is already leader. Ignored transferring leadership to self")
    }
    info("\(hex(id)) [term \(term)] starts to transfer leadership to \(hex(other))")
    // The transfer must finish within one election timeout.
    electionElapsed = 0
    transferee = other
    if progress.match == log.lastIndex {
      sendTimeoutNow(to: other)
      info(
        "\(hex(id)) sends MsgTimeoutNow to \(hex(other)) immediately as \(hex(other)) already has up-to-date log")
    } else {
      sendAppend(to: other)
    }
  }

  private mutating func sendTimeoutNow(to other: NodeID) {
    // The transferee may be elected as soon as this arrives, however late, so the lease is void for this term.
    if !mutant(.leaseAfterTimeoutNow) { isLeaseVoid = true }
    send(Message(.timeoutNow, to: other))
  }
}
