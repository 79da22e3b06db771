// The leader's view of one follower's log, and the flow control for that follower.

package enum ProgressState: Sendable {
  /// At most one append per heartbeat, to find out where the logs agree.
  case probe
  /// Appends are pipelined.
  case replicate
  /// A snapshot was sent; no appends until it is known to have arrived or failed.
  case snapshot
}

package struct Progress: Equatable, Sendable {
  /// The follower's log matches the leader's up to this index. It never decreases.
  package internal(set) var match: UInt64
  /// The next entry to send. Invariant: `match < next`, and the entries in between are in flight. In `.snapshot`,
  /// `next == pendingSnapshot + 1`.
  package internal(set) var next: UInt64
  /// The highest commit index sent to the follower.
  package private(set) var sentCommit: UInt64 = 0
  package private(set) var state: ProgressState = .probe
  package internal(set) var pendingSnapshot: UInt64 = 0
  /// The follower has responded since the last quorum check.
  package internal(set) var isRecentlyActive = false
  /// Appends are paused until a heartbeat response, because a probe is in flight or the window is full.
  package internal(set) var isFlowPaused = false
  package internal(set) var inflights: Inflights
  package internal(set) var isLearner: Bool

  init(match: UInt64 = 0, next: UInt64, inflights: Inflights, isLearner: Bool, isRecentlyActive: Bool = false) {
    self.match = match
    self.next = next
    self.inflights = inflights
    self.isLearner = isLearner
    self.isRecentlyActive = isRecentlyActive
  }

  /// No append may be sent at all.
  package var isPaused: Bool { state == .snapshot || isFlowPaused }

  private mutating func enter(_ new: ProgressState) {
    isFlowPaused = false
    pendingSnapshot = 0
    state = new
    inflights.reset()
  }

  mutating func becomeProbe() {
    let afterSnapshot = state == .snapshot ? pendingSnapshot + 1 : 0
    enter(.probe)
    next = max(match + 1, afterSnapshot)
    sentCommit = min(sentCommit, next - 1)
  }

  mutating func becomeReplicate() {
    enter(.replicate)
    next = match + 1
  }

  mutating func becomeSnapshot(index: UInt64) {
    enter(.snapshot)
    pendingSnapshot = index
    next = index + 1
    sentCommit = index
  }

  /// Records that an append was sent.
  mutating func sent(entries: Int, bytes: UInt64) {
    switch state {
    case .replicate:
      if entries > 0 {
        next += UInt64(entries)
        inflights.add(lastIndex: next - 1, bytes: bytes)
      }
      // If the window is full, this message acts as a probe, and the next one waits for a heartbeat response.
      isFlowPaused = inflights.isFull
    case .probe:
      // As in etcd, an empty probe does not pause the flow.
      if entries > 0 { isFlowPaused = true }
    case .snapshot:
      preconditionFailure("an append to a follower that waits for a snapshot")
    }
  }

  mutating func sent(commit: UInt64) { sentCommit = commit }

  /// Whether sending `commit` could advance the follower's commit index.
  func canRaiseCommit(to commit: UInt64) -> Bool { commit > sentCommit && sentCommit < next - 1 }

  /// Records that the follower acknowledged `index`. Returns false if the response is stale.
  mutating func acknowledge(_ index: UInt64) -> Bool {
    if index <= match { return false }
    match = index
    next = max(next, index + 1)
    isFlowPaused = false
    return true
  }

  /// Records that the follower rejected the append after index `rejected`, and that the logs may match at `hint`.
  /// Returns false if the response is stale.
  mutating func reject(_ rejected: UInt64, hint: UInt64) -> Bool {
    if state == .replicate {
      if rejected <= match { return false }
      next = match + 1
      sentCommit = min(sentCommit, next - 1)
      return true
    }
    // Probes are sent one at a time, so a different index belongs to an earlier probe.
    if next - 1 != rejected { return false }
    next = max(min(rejected, hint + 1), match + 1)
    sentCommit = min(sentCommit, next - 1)
    isFlowPaused = false
    return true
  }
}
