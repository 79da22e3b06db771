// The apply thread, the only writer of the tree. It drives an `ApplyRunner`, paces the removal of compacted rows, and waits
// while the disk is full. While it is idle, the consensus thread may apply instead.
import Glibc
import Logging
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages
import NeedletailServices
import NeedletailSystem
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
  /// The retry interval on a full disk.
  static let stall_ms = 200

  private let options: ApplyOptions
  let runner: ApplyRunner
  var applier: Applier { runner.applier }
  var publisher: CommitPublisher { runner.publisher }
  let isReplica: Bool
  let status: NodeStatus
  private let sink: Replies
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
  @exclusivity(unchecked) private var hasLoggedStall = false

  init(
    _ recovered: some OpenedStore, _ context: ServiceContext, _ failure: StoreFailure, checkpoints: CheckpointTrigger,
    feed: EventFeed, v2: V2Service?,
    options: ApplyOptions
  ) {
    runner = ApplyRunner(recovered, context.inbox, context.quota, feed: feed) { context.logger.log($0) }
    inbox = runner.takeAll()
    (status, sink, self.failure, logger) = (context.status, context.sink, failure, context.logger)
    (self.checkpoints, self.feed, self.v2, self.options) = (checkpoints, feed, v2, options)
    removal = RemovalPace(rowsMax: options.removalRows)
    isReplica = recovered.store.isReplica
    timeout = RequestTimeout(status, sink: sink)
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

  /// Like `hand`, but the caller may apply the entries itself.
  func apply(_ list: ProposalList, mayBlock: Bool) {
    let isInline = ApplyRunner.appliesInline(list, mayBlock: mayBlock) {
      monitor.locked { isIdle && inbox.isEmpty && installPath == nil }
    }
    guard isInline else { return hand(list) }
    let begun = monotonicNanoseconds()
    status.applyingInline_ns.store(begun, ordering: .relaxed)
    defer { status.applyingInline_ns.store(0, ordering: .relaxed) }
    runner.add(list)
    let hasFailed = step(begun_ns: begun) == .failed
    var left = runner.takeAll()
    guard hasFailed else { return hand(left) }
    left.freeAll()
    // No later entry may be applied after the failed ones.
    stop()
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
      runner.add(list)
      while !runner.waiting.isEmpty {
        guard applyNext(), keepUpWithCommit() else { return abandon() }
      }
      if list.isEmpty, let path = monitor.locked({ inbox.isEmpty ? installPath.take() : nil }), !runInstall(path) {
        return
      }
      if isRemoving, monotonicNanoseconds() >= removal.due_ns, !removeCompacted() { return }
    }
  }

  /// Drops the unapplied entries when the thread exits early. They remain in the log, and the next start applies them.
  private func abandon() {
    runner.add(monitor.locked { exchange(&inbox, with: ProposalList()) })
    var list = runner.takeAll()
    // After a failure the process exits, so no responses are sent.
    if failure.context.latch.failure == nil { timeout.rejectAll(in: list) }
    list.freeAll()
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
      guard try runner.removeCompacted(rowsMax: removal.rows) else {
        // Removal must allocate pages before it frees any. Those that it has freed so far wait for a checkpoint.
        checkpoints.ask()
        removal.noteFullDisk(restingUntil_ns: begun + UInt64(ApplyThread.stall_ms) * 1_000_000)
        return true
      }
      hasRemoved = hasRemoved || isRemoving
      recordRemoval(begun_ns: begun)
      checkpoints.applied(entries: 0, bytes: applier.takeAppliedBytes())
      removal.noteStep(begun_ns: begun, ended_ns: monotonicNanoseconds())
      if !isRemoving { endRemoval() }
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

  private enum Step { case done, stalled, failed }

  /// Takes a step, and repeats it while the disk is full. False if the store failed, or if the server stops meanwhile. The
  /// log still has the entries.
  private func applyNext() -> Bool {
    let begun = monotonicNanoseconds()
    while true {
      let step = step(begun_ns: begun)
      guard step == .stalled else { return step == .done }
      guard waitForRoom() else { return false }
    }
  }

  private func step(begun_ns: UInt64) -> Step {
    do {
      switch try runner.commit(on: self) {
      case .committed(let commit):
        record(commit, took_ns: monotonicNanoseconds() - begun_ns)
        try runner.finish(commit, on: self)
        checkpoints.applied(entries: commit.count, bytes: applier.takeAppliedBytes())
        if isRemoving { removal.noteCommit(addedRows: applier.addedRows) }
      case .stalled: return .stalled
      case .dropped: break
      }
      return .done
    } catch {
      let first = runner.part.first ?? runner.waiting.first
      failure.stop("applying entry \(applier.failedIndex > 0 ? applier.failedIndex : first?.pointee.index ?? 0)", error)
      return .failed
    }
  }

  private func record(_ commit: AppliedCommit, took_ns: UInt64) {
    if exchange(&hasLoggedStall, with: false) { logger.notice("disk space is available again: applying resumed") }
    applier.recordCommit(took_ns: took_ns, in: status)
    let took_ms = took_ns / 1_000_000
    guard took_ms > options.slow_ms else { return }
    status.slowApplies.wrappingAdd(1, ordering: .relaxed)
    logger.warning("apply took too long", metadata: ["took_ms": .number(took_ms), "entries": .number(commit.count)])
  }

  /// Waits until the next retry on a full disk. Requests that exceed their timeout fail, but their entries are in the log
  /// and will still be applied. False when the server stops.
  private func waitForRoom() -> Bool {
    if !hasLoggedStall, monotonicNanoseconds() >= stallNoticeDue_ns {
      stallNoticeDue_ns = monotonicNanoseconds() + 60 * 1_000_000_000
      hasLoggedStall = true
      logger.error("no space left for the database: applying is paused until disk space is freed")
    }
    let goesOn = monitor.locked {
      if !isStopping { monitor.wait(atMost_ms: ApplyThread.stall_ms) }
      timeout.rejectExpired(in: inbox, now_ns: monotonicNanoseconds())
      return !isStopping
    }
    timeout.rejectExpired(in: runner.waiting, now_ns: monotonicNanoseconds())
    return goesOn
  }
}

extension ApplyThread: ApplyHost {
  func requestCheckpoint() { checkpoints.ask() }

  func didPublish(_ commit: AppliedCommit) {
    guard let consequences = commit.consequences else { return }
    if consequences.hasCompacted, compactionBegun_ns == nil { compactionBegun_ns = monotonicNanoseconds() }
    if !consequences.v2Events.isEmpty { v2?.applied(consequences.v2Events) }
  }

  func respond(_ responses: [Applier.Response], after commit: AppliedCommit) {
    guard commit.consequences?.hasCompacted == true else { return sink.reply(responses) }
    for response in responses {
      if let revision = response.physicalRevision { physicalCompactions.add(revision, response.address, response.body) }
    }
    sink.reply(responses.filter { $0.physicalRevision == nil })
  }
}
