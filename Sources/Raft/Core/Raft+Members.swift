// Applies configuration changes.

extension Raft {
  mutating func applied(to index: UInt64, size: UInt64) {
    let reached = max(index, log.applied)
    log.applied(to: reached, size: size)
    guard tracker.config.autoLeave, reached >= pendingConfigIndex, role == .leader else { return }
    // The joint configuration is applied, so propose to leave it. The proposal is dropped during a leadership transfer.
    // The next applied entry then retries it, on this leader or its successor.
    do {
      try handle(Message(.propose, from: id, entries: [Entry(kind: .configChangeV2)]))
      info("initiating automatic transition out of joint configuration \(tracker.config)")
    } catch {
      debug("not initiating automatic transition out of joint configuration \(tracker.config): \(error)")
    }
  }

  mutating func appliedSnapshot(_ snapshot: Snapshot) {
    log.stableSnapshot(at: snapshot.index)
    applied(to: snapshot.index, size: 0)
  }

  /// Installs a new configuration, which may change this member's role and the commit index.
  mutating func switchTo(_ membership: Membership) {
    tracker.adopt(membership)
    info("\(hex(id)) switched to configuration \(tracker.config)")
    let own = tracker.progress[id]
    isLearner = own?.isLearner ?? false
    if own == nil || isLearner, role == .leader {
      // A removed or demoted leader counts toward no quorum. By default it leads until another member is elected.
      if options.stepDownOnRemoval { becomeFollower(term: term, leader: Node.none) }
      return
    }
    if role != .leader || tracker.config.voters.incoming.isEmpty { return }
    if maybeCommit() {
      releaseReadsBeforeCommit()
      broadcastAppend()
    } else {
      // Probe new members now instead of at the next heartbeat.
      for other in tracker.progress.ids where other != id { sendAppend(to: other, evenIfEmpty: false) }
    }
    if transferee != Node.none, !tracker.config.voters.contains(transferee) { transferee = Node.none }
  }
}
