// One step of applying: commits the next waiting entries, and then tells the core, the watchers and the clients. The server
// and the simulator run the same step, and differ only in their `ApplyHost`.
import NeedletailMVCC
import NeedletailMember
import NeedletailSystem

/// The threads and services of a driver.
package protocol ApplyHost {
  func requestCheckpoint()
  /// Readers see the commit. The watch hub and the clients have not heard of it yet.
  func didPublish(_ commit: AppliedCommit)
  func respond(_ responses: [Applier.Response], after commit: AppliedCommit)
}

/// One thread uses it at a time, and no call re-enters.
package final class ApplyRunner {
  /// Limits on one commit, so that the first response does not wait long for the last command.
  package struct Limits {
    package var entries = 4096
    package var commandBytes = 4 << 20
    /// A commit ends with the command that brings its responses to this size.
    package var responseBytes = 16 << 20

    package init() {}
  }

  package enum Outcome {
    /// `finish` must follow.
    case committed(AppliedCommit)
    /// The disk is full. A committed entry cannot be rejected or skipped, so the entries keep waiting.
    case stalled
    /// The entries did not continue a replica's store.
    case dropped
  }

  package let applier: Applier
  package let publisher: CommitPublisher
  /// Nil in a process without watchers.
  private let feed: EventFeed?
  private let status: NodeStatus
  private let isReplica: Bool
  /// Committed entries that are not yet applied, in order.
  @exclusivity(unchecked) package private(set) var waiting = ProposalList()
  /// The entries between `commit` and `finish`.
  @exclusivity(unchecked) package private(set) var part = ProposalList()
  @exclusivity(unchecked) private var responses: [Applier.Response] = []

  /// It starts with the entries that the replay did not apply.
  package init(
    _ opened: some OpenedStore, _ inbox: MemberInbox, _ quota: Quota, feed: EventFeed?,
    log: @escaping (LogRecord) -> Void
  ) {
    applier = opened.applier
    publisher = CommitPublisher(applier, inbox, quota, log: log)
    self.feed = feed
    status = inbox.status
    isReplica = opened.store.isReplica
    waiting = opened.rest
  }

  /// Whether the consensus thread should apply the entries itself, because a wake-up would cost more than they do. Only
  /// puts and guarded writes qualify: other commands can be slow even if they are small.
  ///
  /// `mayBlock` is that of `StorageEffect.apply`. `isIdle`: the apply thread has no work, not even a removal or an install.
  @inline(__always)
  package static func appliesInline(_ list: ProposalList, mayBlock: Bool, isIdle: () -> Bool) -> Bool {
    mayBlock && 1...8 ~= list.count && list.byteCount <= 32 << 10
      && list.allSatisfy { Command.key(ofSingleWrite: $0.bytes) != nil } && isIdle()
  }

  package func add(_ list: ProposalList) { waiting.append(list) }

  /// Removes all entries. The caller owns them.
  package func takeAll() -> ProposalList {
    part.append(exchange(&waiting, with: ProposalList()))
    return exchange(&part, with: ProposalList())
  }

  /// Applies at least one waiting entry in one commit. After an error, none is applied.
  package func commit(within limits: Limits = Limits(), on host: some ApplyHost) throws(MVCCError) -> Outcome {
    assert(part.isEmpty && !waiting.isEmpty)
    takePart(within: limits)
    feed?.prepare(applier)
    do {
      let commit = try applier.commit(part, responseBytesMax: limits.responseBytes)
      if commit.count < part.count { putBack(after: commit.count) }
      status.isApplyStalled.store(false, ordering: .relaxed)
      return .committed(commit)
    } catch .diverged(let why) {
      publisher.reportDivergence(part, why: why)
      part.freeAll()
      return .dropped
    } catch {
      putBack(after: 0)
      guard case .storage(.noSpace) = error else { throw error }
      // A checkpoint frees the pages that the previous one pinned. Each new stall requests one.
      if !status.isApplyStalled.exchange(true, ordering: .relaxed) { host.requestCheckpoint() }
      return .stalled
    }
  }

  private func takePart(within limits: Limits) {
    if waiting.count <= limits.entries, waiting.byteCount <= limits.commandBytes { return swap(&part, &waiting) }
    while let next = waiting.first, part.count < limits.entries,
      part.isEmpty || part.byteCount + next.pointee.byteCount <= limits.commandBytes
    {
      _ = waiting.removeFirst()
      part.append(next)
    }
  }

  private func putBack(after count: Int) {
    var late = part.removeAll(after: count)
    late.append(waiting)
    waiting = late
  }

  /// Publishes the commit and responds. An error is a failure of the store.
  package func finish(_ commit: AppliedCommit, on host: some ApplyHost) throws(MVCCError) {
    try publisher.publish(commit, of: part)
    host.didPublish(commit)
    if let consequences = commit.consequences {
      // If the log is corrupted, recovery needs the database to list the members that have its entries.
      if !consequences.memberChanges.isEmpty { host.requestCheckpoint() }
      // Watchers are authorized again before they receive the events of the same commit.
      if consequences.hasChangedUsers { feed?.permissionsChanged() }
    }
    // Before the responses, so that a change is queued for watchers by the time its client hears of it.
    feed?.published(commit, applier)
    if isReplica { try publisher.reportToReplica() }
    applier.forEachResponse { responses.append($0) }
    host.respond(responses, after: commit)
    responses.removeAll(keepingCapacity: true)
    part.freeAll()
  }

  /// Takes one step of removing compacted rows. False if the disk is full.
  package func removeCompacted(rowsMax: Int) throws(MVCCError) -> Bool {
    do { publisher.publishRemoval(isFinished: try !applier.removeCompacted(rowsMax: rowsMax)) } catch {
      guard case .storage(.noSpace) = error else { throw error }
      publisher.requestSpace()
      return false
    }
    return true
  }

  /// Call after a snapshot or a base copy has replaced the store.
  package func publishInstall() throws(MVCCError) {
    let revision = try publisher.publishInstall()
    feed?.permissionsChanged()
    if isReplica { feed?.installedBaseCopy(at: revision) } else { feed?.skipped(through: revision) }
  }
}
