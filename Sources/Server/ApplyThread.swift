// The apply thread: the only writer of the tree. Everything that was agreed on since the last round is one commit; its
// answers go out once readers can see it. While it rests, the consensus thread may do its work: see `applyHere`.
import Glibc
import Logging
import NeedletailMVCC
import NeedletailMember
import NeedletailServices
import NeedletailThreads
import Synchronization

package struct ApplyOptions: Sendable {
  /// Commits that take longer are logged and counted.
  package var slow_ms: UInt64 = 100
  /// Rows of a part of a removal at most.
  package var removalRows = 1000

  package init() {}
}

/// Sendable: the inbox is guarded by the monitor; the rest belongs to the thread.
final class ApplyThread: Service, @unchecked Sendable {
  /// A commit takes at most so many bytes of commands, so that the first answer does not wait for the last command.
  private static let commitBytes = 4 << 20
  private static let commitEntries = 4096
  /// And ends with the command whose answer makes all of its answers as large as this.
  private static let answerBytes = 16 << 20
  /// How long a full disk is given before the next try.
  static let stall_ms = 200

  private let options: ApplyOptions
  let applier: Applier
  let status: NodeStatus
  let publisher: CommitPublisher
  private let sink: Replies
  @exclusivity(unchecked) private var answers: [Applier.Answer] = []
  private let quota: Quota
  let feed: EventFeed
  /// Nil where the v2 API is not served.
  let v2: V2Service?
  let physicalCompactions = PhysicalCompactions()
  let latch: Latch
  let checkpoints: CheckpointTrigger
  let logger: Logger
  private let monitor = Monitor()
  private let consensusThread = ThreadOwner()
  @exclusivity(unchecked) private var inbox = ProposalList()
  /// A snapshot file to install after all that is in the inbox.
  private var installPath: String?
  /// What it has taken out of the inbox and not begun.
  @exclusivity(unchecked) private var rest = ProposalList()
  private let timeout: RequestTimeout
  private var isStopping = false
  /// The thread touches nothing until it is handed something.
  private var isResting = false
  private var thread: Thread?
  private var isRemoving: Bool {
    get { status.isRemoving.load(ordering: .relaxed) }
    set { status.isRemoving.store(newValue, ordering: .releasing) }
  }
  /// Whether anything was removed that no checkpoint was asked for yet.
  private var hasRemoved = false
  @exclusivity(unchecked) private var removal: RemovalPace
  /// When the compaction was applied whose removal is in progress.
  private var compactionBegun_ns: UInt64?
  /// Earliest time to say again that the disk is full.
  private var stallNoticeDue_ns: UInt64 = 0
  private var hasToldOfStall = false

  /// It begins with the entries that the replay has left.
  init(
    _ recovered: Recovered, _ context: ServiceContext, checkpoints: CheckpointTrigger, feed: EventFeed, v2: V2Service?,
    options: ApplyOptions
  ) {
    (applier, inbox) = (recovered.applier, recovered.rest)
    (status, sink, quota, latch, logger) = (context.status, context.sink, context.quota, context.latch, context.logger)
    (self.checkpoints, self.feed, self.v2, self.options) = (checkpoints, feed, v2, options)
    removal = RemovalPace(rowsMax: options.removalRows)
    timeout = RequestTimeout(status, sink: sink)
    publisher = CommitPublisher(applier, context.inbox, quota) { context.logger.log($0) }
  }

  func start() throws(ThreadError) {
    thread = try Thread("apply") { self.run() }
  }

  /// Takes over agreed entries, in order. The consensus thread only.
  func hand(_ list: ProposalList) {
    guard !list.isEmpty else { return }
    consensusThread.assertHere()
    monitor.locked {
      inbox.append(list)
      monitor.signal()
    }
  }

  /// As `hand`, but a few small puts are applied by the caller where this thread rests: waking it would cost more than they do.
  func applyHere(_ list: ProposalList) {
    guard list.areFewPuts, monitor.locked({ isResting && inbox.isEmpty && installPath == nil }) else {
      return hand(list)
    }
    var part = list
    let begun = monotonicNanoseconds()
    status.applyingInline_ns.store(begun, ordering: .relaxed)
    defer { status.applyingInline_ns.store(0, ordering: .relaxed) }
    do {
      try commit(&part, answersMax: .max, begun: begun)
      finish(&part)
    } catch .storage(.noSpace) {
      hand(part)
    } catch {
      fail(part, error)
      part.freeAll()
      // Nothing may be applied behind the gap.
      stop()
    }
  }

  /// The consensus thread only; it hands nothing over until the install has ended.
  func install(_ path: String) {
    monitor.locked {
      installPath = path
      monitor.signal()
    }
  }

  /// Applies what it was handed, then ends. The consensus thread has ended before.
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
        finish(&part)
      }
      if list.isEmpty, let path = monitor.locked({ inbox.isEmpty ? installPath.take() : nil }), !runInstall(path) {
        return
      }
      guard removeCompacted() else { return }
    }
  }

  /// The thread ends before its work: the log has what is left, and the next start applies it.
  private func abandon(_ part: ProposalList) {
    let late = monitor.locked {
      defer { inbox = ProposalList() }
      return inbox
    }
    for var list in [part, rest, late] {
      // After a failure nobody is told anything: the process ends.
      if latch.failure == nil { timeout.rejectAll(in: list) }
      list.freeAll()
    }
    rest = ProposalList()
  }

  /// What the next commit takes.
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

  /// Waits for entries; an empty list when an install or a part of a removal is due first; nil when stopped and nothing is left.
  private func next() -> ProposalList? {
    monitor.locked {
      while inbox.isEmpty, !isStopping {
        guard installPath == nil else { return ProposalList() }
        guard isRemoving else {
          isResting = true
          monitor.wait()
          isResting = false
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

  /// A part of what compactions gave up, when it is due. Writes wait for one part at most. False when the store failed.
  private func removeCompacted() -> Bool {
    let begun = monotonicNanoseconds()
    guard isRemoving, begun >= removal.due_ns else { return true }
    do {
      isRemoving = try applier.removeCompacted(rowsMax: removal.rows)
      hasRemoved = hasRemoved || isRemoving
      recordRemoval(begun_ns: begun)
      quota.settle(0, used: applier.bytesInUse)
      checkpoints.applied(entries: 0, bytes: applier.takeAppliedBytes())
      // Whoever waits for the space waits for a checkpoint.
      if !isRemoving, hasRemoved {
        hasRemoved = false
        checkpoints.ask()
      }
      removal.notePart(begun_ns: begun, ended_ns: monotonicNanoseconds())
      return true
    } catch .storage(.noSpace) {
      // Removal needs pages before it gives any back.
      removal.postpone(until_ns: begun + UInt64(ApplyThread.stall_ms) * 1_000_000)
      return true
    } catch {
      latch.fail("removing compacted revisions: \(error)")
      return false
    }
  }

  /// Each start and each install looks for something to remove, so only a removal after a compaction is timed.
  private func recordRemoval(begun_ns: UInt64) {
    let (figures, now_ns) = (status.storage, monotonicNanoseconds())
    figures.compactedVersions.wrappingAdd(applier.removedVersions, ordering: .relaxed)
    guard let compactionBegun_ns else { return }
    guard !isRemoving else { return figures.compactionPauses.record(now_ns - begun_ns, times: 1) }
    figures.compactions.record(now_ns - compactionBegun_ns, times: 1)
    figures.lastCompaction_s.store(UInt64(clamping: time(nil)), ordering: .relaxed)
    self.compactionBegun_ns = nil
  }

  /// A committed entry can't be refused: on a full disk this waits and tries again, and never skips. False when the
  /// store failed for good, or the server stops while the disk is full (the log still has the entries). What the commit did not take
  /// goes back to the rest.
  private func apply(_ part: inout ProposalList) -> Bool {
    let begun = monotonicNanoseconds()
    while true {
      do {
        try commit(&part, answersMax: ApplyThread.answerBytes, begun: begun)
        return true
      } catch .storage(.noSpace) {
        if !status.isApplyStalled.exchange(true, ordering: .relaxed) {
          // It gives back the pages that the last one held: on a disk that stays full, again and again.
          checkpoints.ask()
          if begun >= stallNoticeDue_ns {
            stallNoticeDue_ns = begun + 60 * 1_000_000_000
            hasToldOfStall = true
            logger.error("no space left for the database: applying is paused until disk space is freed")
          }
        }
        guard waitForRoom(part) else { return false }
      } catch {
        fail(part, error)
        return false
      }
    }
  }

  private func fail(_ part: ProposalList, _ error: MVCCError) {
    let index = applier.failedIndex > 0 ? applier.failedIndex : part.first?.pointee.index ?? 0
    latch.fail("applying entry \(index): \(error)")
  }

  private func commit(_ part: inout ProposalList, answersMax: Int, begun: UInt64) throws(MVCCError) {
    feed.prepare(applier)
    let count = try applier.commit(part, answersMax: answersMax)
    if count < part.count {
      var late = part.removeAll(after: count)
      late.append(rest)
      rest = late
    }
    if status.isApplyStalled.exchange(false, ordering: .relaxed), hasToldOfStall {
      hasToldOfStall = false
      logger.notice("disk space is available again: applying resumed")
    }
    let took_ns = monotonicNanoseconds() - begun
    applier.recordCommit(took_ns: took_ns, in: status)
    removal.noteCommit(took_ns: took_ns)
    let took_ms = took_ns / 1_000_000
    if took_ms > options.slow_ms {
      status.slowApplies.wrappingAdd(1, ordering: .relaxed)
      logger.warning("apply took too long", metadata: ["took_ms": "\(took_ms)", "entries": "\(part.count)"])
    }
  }

  /// Until the next try of a full disk. Those who have waited for too long are told, whichever list they are in; what
  /// they asked for is in the log, and will be applied. False when the server stops.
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
    do { try publisher.publish(part) } catch { latch.fail("reading alarms: \(error)") }
    let changed = applier.changes()
    if changed.compaction, compactionBegun_ns == nil { compactionBegun_ns = monotonicNanoseconds() }
    // Should the log be damaged, the tree has to know who else has its entries.
    if changed.members { checkpoints.ask() }
    // Watchers are checked again before they get the events that came with the change.
    if changed.users { feed.rightsChanged() }
    // Before the responses: a client that has one finds its change on the way to watchers.
    feed.published(applier)
    if let v2, changed.v2 { v2.applied(applier.v2Events) }
    respond()
    let count = part.count
    part.freeAll()
    checkpoints.applied(entries: count, bytes: applier.takeAppliedBytes())
  }

  private func respond() {
    applier.forEachAnswer { answer in
      if let revision = answer.physicalRevision {
        physicalCompactions.add(revision, answer.address, answer.body)
      } else {
        answers.append(answer)
      }
    }
    sink.reply(answers)
    answers.removeAll(keepingCapacity: true)
  }
}

extension ProposalList {
  /// Other commands may take long however short they are.
  fileprivate var areFewPuts: Bool {
    guard let first, count <= 8, byteCount <= 32 << 10 else { return false }
    return sequence(first: first) { $0.pointee.next }.allSatisfy { Command.key(ofPut: $0.bytes) != nil }
  }
}
