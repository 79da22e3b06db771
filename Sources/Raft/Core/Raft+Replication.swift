// Sends appends, snapshots and heartbeats to followers.

extension Raft {
  mutating func broadcastAppend() {
    for other in tracker.progress.ids where other != id { sendAppend(to: other) }
  }

  mutating func sendAppend(to other: NodeID) { sendAppend(to: other, evenIfEmpty: true) }

  /// Sends the follower its next entries, or a snapshot if they are compacted. With `evenIfEmpty`, it also sends an
  /// append without entries, which carries the commit index. Returns false if nothing was sent.
  @discardableResult
  mutating func sendAppend(to other: NodeID, evenIfEmpty: Bool, withEntries: Bool = true) -> Bool {
    guard let progress = tracker.progress[other], !progress.isPaused else { return false }
    let previous = progress.next - 1
    guard let previousTerm = try? log.term(at: previous) else { return sendSnapshot(to: other) }
    var entries: [Entry] = []
    // If the window is full, send an empty append. Its response reveals whether the appends in flight were all lost.
    if withEntries, progress.state != .replicate || !progress.inflights.isFull {
      do {
        entries = try log.entries(from: progress.next, encodedSizeMax: options.messageSizeMax)
      } catch .temporarilyUnavailable {
        // The follower's next response triggers a retry.
        return false
      } catch {
        return sendSnapshot(to: other)
      }
    }
    if entries.isEmpty, !evenIfEmpty { return false }
    send(
      Message(
        .append, to: other, logTerm: previousTerm, index: previous, entries: entries, commit: announcedCommit(),
        context: reads.context))
    let commit = log.committed
    tracker.progress.update(other) {
      $0.sent(entries: entries.count, bytes: entries.payloadSize)
      $0.sent(commit: commit)
    }
    return true
  }

  private mutating func sendSnapshot(to other: NodeID) -> Bool {
    guard let progress = tracker.progress[other] else { return false }
    if !progress.isRecentlyActive {
      debug("ignore sending snapshot to \(hex(other)) since it is not recently active")
      return false
    }
    guard let snapshot = try? log.snapshot(), !snapshot.isEmpty else {
      debug("\(hex(id)) failed to send snapshot to \(hex(other)) because snapshot is temporarily unavailable")
      return false
    }
    debug(
      "\(hex(id)) [firstindex: \(log.firstIndex), commit: \(log.committed)] sent snapshot[index: \(snapshot.index), "
        + "term: \(snapshot.term)] to \(hex(other)) [\(progress)]")
    tracker.progress.update(other) { $0.becomeSnapshot(index: snapshot.index) }
    debug("\(hex(id)) paused sending replication messages to \(hex(other)) [\(progressText(other))]")
    send(Message(.snapshot, to: other, snapshot: snapshot))
    return true
  }

  mutating func broadcastHeartbeat() {
    // A wide round that is due stays due, because a heartbeat without waiting reads shows no member's distance.
    if !reads.waiting.isEmpty { reads.askedAllVoters() }
    sendHeartbeats(to: tracker.progress.ids.filter { $0 != id })
  }

  mutating func sendHeartbeats(to others: [NodeID]) {
    let context = reads.context
    for other in others {
      guard let progress = tracker.progress[other] else { continue }
      // Cap the commit index at `match`. Beyond it, the follower's entries may differ from the leader's.
      let commit = min(progress.match, log.committed)
      send(Message(.heartbeat, to: other, commit: commit, context: context))
      tracker.progress.update(other) { $0.sent(commit: commit) }
    }
    reads.needsRound = false
  }
}
