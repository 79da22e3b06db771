// The apply thread, the only writer of the tree. It applies the entries committed since its last round as one commit,
// and responds once readers can see them. While it is idle, the consensus thread may apply instead: see `applyInline`.
import Glibc
import Logging
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages
import NeedletailServices
import NeedletailThreads
import Synchronization

package struct ApplyOptions: Sendable {
  /// Commits that take longer are logged and counted.
  package var slow_ms: UInt64 = 100
  /// The most rows that one step of removal deletes.
  package var removalRows = 1000

  package init() {}
}

/// Sendable: the inbox is guarded by the monitor; the rest belongs to the thread.
final class ApplyThread: Service, @unchecked Sendable {
  /// Limits on the commands in one commit, so that the first response does not wait long for the last command.
  private static let commitBytes = 4 << 20
  private static let commitEntries = 4096
  /// A commit also ends with the command that brings its responses to this size.
  private static let responseBytes = 16 << 20
  /// The retry interval on a full disk.
  static let stall_ms = 200

  private let options: ApplyOptions
  let applier: Applier
  let isReplica: Bool
  let status: NodeStatus
  let publisher: CommitPublisher
  private let sink: Replies
  @exclusivity(unchecked) private var responses: [Applier.Response] = []
  let feed: EventFeed
  /// Nil if the v2 API is disabled.
  let v2: V2Service?
  let physicalCompactions = PhysicalCompactions()
  let failure: StoreFailure
  let checkpoints: CheckpointTrigger
  let logger: Logger
  private let monitor = Monitor()
  private let consensusThread = ThreadOwner()
  @exclusivity(unchecked) private var inbox = ProposalList()
  /// A snapshot file to install once the inbox is empty.
  private var installPath: String?
  /// Entries that were taken from the inbox and are not yet being applied.
  @exclusivity(unchecked) private var rest = ProposalList()
  private let timeout: RequestTimeout
  private var isStopping = false
  /// The thread is idle, and touches no state until it receives work.
  private var isIdle = false
  private var thread: Thread?
  private var isRemoving: Bool { status.isRemoving.load(ordering: .relaxed) }
  /// Whether rows were removed since removal last requested a checkpoint.
  private var hasRemoved = false
  @exclusivity(unchecked) private var removal: RemovalPace
  /// Set once removal has met corruption. No removal runs until the next start or install.
  var removalFailure: StatusError?
  /// The apply time of the compaction whose removal is in progress.
  private var compactionBegun_ns: UInt64?
  /// The earliest time to log a full disk again.
  private var stallNoticeDue_ns: UInt64 = 0
  private var hasLoggedStall = false

  /// The inbox starts with the entries that the replay did not apply.
  init(
    _ recovered: some OpenedStore, _ context: ServiceContext, _ failure: StoreFailure, checkpoints: CheckpointTrigger,
    feed: EventFeed, v2: V2Service?,
    options: ApplyOptions
  ) {
    (applier, inbox) = (recovered.applier, recovered.rest)
    (status, sink, self.failure, logger) = (context.status, context.sink, failure, context.logger)
    (self.checkpoints, self.feed, self.v2, self.options) = (checkpoints, feed, v2, options)
    removal = RemovalPace(rowsMax: options.removalRows)
    isReplica = recovered.store.isReplica
    timeout = RequestTimeout(status, sink: sink)
    publisher = CommitPublisher(applier, context.inbox, context.quota) { context.logger.log($0) }
  }

  func start() throws(ThreadError) {
    thread = try Thread("apply") { self.run() }
  }

  /// Queues committed entries, in order. Consensus thread only.
  func hand(_ list: ProposalList) {
    guard !list.isEmpty else { return }
    consensusThread.assertHere()
    monitor.locked {
      inbox.append(list)
      monitor.signal()
    }
  }

  /// Like `hand`, but if this thread is idle, the caller applies a few small writes itself. A wakeup would cost more
  /// than they do.
  func applyInline(_ list: ProposalList) {
    guard list.isSmallBatch, monitor.locked({ isIdle && inbox.isEmpty && installPath == nil }) else {
      return hand(list)
    }
    var part = list
    let begun = monotonicNanoseconds()
    status.applyingInline_ns.store(begun, ordering: .relaxed)
    defer { status.applyingInline_ns.store(0, ordering: .relaxed) }
    do {
      try commit(&part, responseBytesMax: .max, begun: begun)
      finish(&part)
    } catch .storage(.noSpace) {
      hand(part)
    } catch {
      fail(part, error)
      part.freeAll()
      // No later entry may be applied after the failed ones.
      stop()
    }
  }

  /// Consensus thread only. It must queue no entries until the install has finished.
  func install(_ path: String) {
    monitor.locked {
      installPath = path
      monitor.signal()
    }
  }

  /// Applies the queued entries and stops the thread. The consensus thread must have stopped first.
  func stop() {
    monitor.locked {
      isStopping = true
      monitor.signal()
    }
    thread?.join()
  }

  private func run() {
    while let list = next() {
      rest = list
      while !rest.isEmpty {
        var part = nextPart()
        guard apply(&part) else { return abandon(part) }
        guard !part.isEmpty else { continue }
        finish(&part)
        guard keepUpWithCommit() else { return abandon(part) }
      }
      if list.isEmpty, let path = monitor.locked({ inbox.isEmpty ? installPath.take() : nil }), !runInstall(path) {
        return
      }
      if isRemoving, monotonicNanoseconds() >= removal.due_ns, !removeCompacted() { return }
    }
  }

  /// Drops the unapplied entries when the thread exits early. They remain in the log, and the next start applies them.
  private func abandon(_ part: ProposalList) {
    let late = monitor.locked {
      defer { inbox = ProposalList() }
      return inbox
    }
    for var list in [part, rest, late] {
      // After a failure the process exits, so no responses are sent.
      if failure.context.latch.failure == nil { timeout.rejectAll(in: list) }
      list.freeAll()
    }
    rest = ProposalList()
  }

  /// Takes the entries for the next commit.
  private func nextPart() -> ProposalList {
    var part = ProposalList()
    while let first = rest.first, part.count < ApplyThread.commitEntries,
      part.isEmpty || part.byteCount + first.pointee.byteCount <= ApplyThread.commitBytes
    {
      guard let taken = rest.removeFirst() else { break }
      part.append(taken)
    }
    return part
  }

  /// Waits for entries. Returns an empty list if an install or a step of removal is due, and nil once stopped and
  /// drained.
  private func next() -> ProposalList? {
    monitor.locked {
      while inbox.isEmpty, !isStopping {
        guard installPath == nil else { return ProposalList() }
        guard isRemoving else {
          isIdle = true
          monitor.wait()
          isIdle = false
          continue
        }
        guard monotonicNanoseconds() < removal.due_ns else { return ProposalList() }
        monitor.wait(until_ns: removal.due_ns)
      }
      let list = inbox
      inbox = ProposalList()
      return list.isEmpty ? nil : list
    }
  }

  /// Removes more compacted rows than the last commit added, if any are left. False if the store failed.
  private func keepUpWithCommit() -> Bool {
    if isRemoving { removal.noteCommit(addedRows: applier.addedRows) }
    while isRemoving, removal.isBehind {
      guard removeCompacted() else { return false }
    }
    return true
  }

  /// Takes one step of removal. False if the store failed.
  private func removeCompacted() -> Bool {
    let begun = monotonicNanoseconds()
    if let removalFailure {
      abandonRemoval(removalFailure)
      return true
    }
    do {
      publisher.publishRemoval(isFinished: try !applier.removeCompacted(rowsMax: removal.rows))
      hasRemoved = hasRemoved || isRemoving
      recordRemoval(begun_ns: begun)
      checkpoints.applied(entries: 0, bytes: applier.takeAppliedBytes())
      removal.noteStep(begun_ns: begun, ended_ns: monotonicNanoseconds())
      if !isRemoving { endRemoval() }
      return true
    } catch .storage(.noSpace) {
      // Removal must allocate pages before it frees any. Those that it has freed so far wait for a checkpoint.
      checkpoints.ask()
      publisher.requestSpace()
      removal.noteFullDisk(restingUntil_ns: begun + UInt64(ApplyThread.stall_ms) * 1_000_000)
      return true
    } catch {
      return survivesRemoval(error)
    }
  }

  private func endRemoval() {
    removal.rest(until_ns: 0)
    // The space becomes free only after a checkpoint.
    if exchange(&hasRemoved, with: false) { checkpoints.ask() }
  }

  /// Handles a failed step of removal, whose batch was discarded. False if the server stops.
  private func survivesRemoval(_ error: MVCCError) -> Bool {
    guard failure.tolerates(error, in: "the history") else {
      failure.stop("removing compacted revisions", error)
      return false
    }
    logger.error(
      "compacted revisions cannot be removed, so space is no longer reclaimed", metadata: ["why": "\(error)"])
    // A read reports this error as Unavailable, but a retry of a compaction cannot succeed.
    abandonRemoval(StatusError(.dataLoss, error.message))
    return true
  }

  /// Releases all that waits for the removal: physical compactions, defragmentation and the NOSPACE alarm.
  private func abandonRemoval(_ error: StatusError) {
    (removalFailure, compactionBegun_ns) = (error, nil)
    publisher.publishRemoval(isFinished: true)
    physicalCompactions.rejectAll(error, sink)
    endRemoval()
  }

  /// Every start and install also runs a removal. Only a removal that follows a compaction is timed.
  private func recordRemoval(begun_ns: UInt64) {
    let (figures, now_ns) = (status.storage, monotonicNanoseconds())
    figures.compactedVersions.wrappingAdd(applier.removedVersions, ordering: .relaxed)
    guard let compactionBegun_ns else { return }
    guard !isRemoving else { return figures.compactionPauses.record(now_ns - begun_ns, times: 1) }
    figures.compactions.record(now_ns - compactionBegun_ns, times: 1)
    figures.lastCompaction_s.store(UInt64(clamping: time(nil)), ordering: .relaxed)
    self.compactionBegun_ns = nil
  }

  /// A committed entry cannot be rejected or skipped, so on a full disk this waits and retries. Entries that did not
  /// fit in the commit return to `rest`. Entries that do not continue a replica's store are dropped.
  ///
  /// False if the store failed permanently, or if the server stops while the disk is full. The log still has the
  /// entries.
  private func apply(_ part: inout ProposalList) -> Bool {
    let begun = monotonicNanoseconds()
    while true {
      do {
        try commit(&part, responseBytesMax: ApplyThread.responseBytes, begun: begun)
        return true
      } catch .storage(.noSpace) {
        if !status.isApplyStalled.exchange(true, ordering: .relaxed) {
          // A checkpoint frees the pages that the previous one pinned. Each new stall requests one.
          checkpoints.ask()
          if begun >= stallNoticeDue_ns {
            stallNoticeDue_ns = begun + 60 * 1_000_000_000
            hasLoggedStall = true
            logger.error("no space left for the database: applying is paused until disk space is freed")
          }
        }
        guard waitForRoom(part) else { return false }
      } catch .diverged(let why) {
        publisher.reportDivergence(part, why: why)
        part.freeAll()
        return true
      } catch {
        fail(part, error)
        return false
      }
    }
  }

  private func fail(_ part: ProposalList, _ error: MVCCError) {
    let index = applier.failedIndex > 0 ? applier.failedIndex : part.first?.pointee.index ?? 0
    failure.stop("applying entry \(index)", error)
  }

  private func commit(_ part: inout ProposalList, responseBytesMax: Int, begun: UInt64) throws(MVCCError) {
    feed.prepare(applier)
    let count = try applier.commit(part, responseBytesMax: responseBytesMax)
    if count < part.count {
      var late = part.removeAll(after: count)
      late.append(rest)
      rest = late
    }
    if status.isApplyStalled.exchange(false, ordering: .relaxed), hasLoggedStall {
      hasLoggedStall = false
      logger.notice("disk space is available again: applying resumed")
    }
    let took_ns = monotonicNanoseconds() - begun
    applier.recordCommit(took_ns: took_ns, in: status)
    let took_ms = took_ns / 1_000_000
    if took_ms > options.slow_ms {
      status.slowApplies.wrappingAdd(1, ordering: .relaxed)
      logger.warning("apply took too long", metadata: ["took_ms": .number(took_ms), "entries": .number(part.count)])
    }
  }

  /// Waits until the next retry on a full disk. Requests in any list that exceed their timeout fail, but their entries
  /// are in the log and will still be applied. False when the server stops.
  private func waitForRoom(_ part: ProposalList) -> Bool {
    let goesOn = monitor.locked {
      if !isStopping { monitor.wait(atMost_ms: ApplyThread.stall_ms) }
      timeout.rejectExpired(in: inbox, now_ns: monotonicNanoseconds())
      return !isStopping
    }
    timeout.rejectExpired(in: part, now_ns: monotonicNanoseconds())
    timeout.rejectExpired(in: rest, now_ns: monotonicNanoseconds())
    return goesOn
  }

  private func finish(_ part: inout ProposalList) {
    do { try publisher.publish(part) } catch { failure.stop("reading alarms", error) }
    let changed = applier.changes()
    if changed.compaction, compactionBegun_ns == nil { compactionBegun_ns = monotonicNanoseconds() }
    // If the log is corrupted, recovery needs the database to list the members that have its entries.
    if changed.members { checkpoints.ask() }
    // Watchers are authorized again before they receive the events of the same commit.
    if changed.users { feed.permissionsChanged() }
    // Before the responses, so that a change is queued for watchers by the time its client hears of it.
    feed.published(applier)
    if let v2, changed.v2 { v2.applied(applier.v2Events) }
    if isReplica { do { try publisher.reportToReplica() } catch { failure.stop("reading the revision", error) } }
    respond()
    let count = part.count
    part.freeAll()
    checkpoints.applied(entries: count, bytes: applier.takeAppliedBytes())
  }

  private func respond() {
    applier.forEachResponse { response in
      if let revision = response.physicalRevision {
        physicalCompactions.add(revision, response.address, response.body)
      } else {
        responses.append(response)
      }
    }
    sink.reply(responses)
    responses.removeAll(keepingCapacity: true)
  }
}

extension ProposalList {
  /// Only puts and guarded writes qualify. Other commands can be slow even if they are small.
  fileprivate var isSmallBatch: Bool {
    guard let first, count <= 8, byteCount <= 32 << 10 else { return false }
    return sequence(first: first) { $0.pointee.next }.allSatisfy { Command.key(ofSingleWrite: $0.bytes) != nil }
  }
}
