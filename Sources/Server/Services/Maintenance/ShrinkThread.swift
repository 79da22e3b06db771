// The shrink thread returns the free end of the database file to the file system, on a Defragment request or when
// enough space is free. It is a separate thread because it waits: for the removal of compacted revisions, and for
// readers that pin pages at the end of the file. Checkpoints, and therefore the log, continue meanwhile.
import Logging
import NeedletailBackend
import NeedletailMember
import NeedletailMessages
import NeedletailSystem

package struct ShrinkOptions: Sendable {
  /// The longest that a Defragment request waits for the removal of compacted revisions.
  package var removal_ms: UInt64 = 60_000
  /// The longest that a Defragment request then waits for readers. It is below etcdctl's default timeout of 5 s, so
  /// that the client learns the cause of a failure.
  package var readers_ms = 3_000

  package init() {}
}

/// Sendable: the worker and the count are thread-safe. The rest belongs to the thread.
package final class ShrinkThread: WorkerService, @unchecked Sendable {
  enum Message: Sendable {
    case shrink(ReplyAddress)
    /// More space may have become reclaimable.
    case look
  }

  /// The least free space that justifies an automatic shrink, and the minimum time between two attempts.
  private static let automaticBytesMin: UInt64 = 64 << 20
  private static let interval_ns: UInt64 = 60 * 1_000_000_000

  private let database: Database
  private let status: NodeStatus
  private let requestCheckpoint: @Sendable () -> Void
  private let sink: any ReplySink
  private let latch: Latch
  private let options: ShrinkOptions
  private let logger: Logger
  let worker = Worker<Message>("shrink")
  /// The waiting requests of all clients.
  private let waiting = Waiting(atMost: 64)
  private var due_ns: UInt64 = 0

  package init(
    _ database: Database, status: NodeStatus, sink: any ReplySink, latch: Latch, options: ShrinkOptions, logger: Logger,
    requestCheckpoint: @escaping @Sendable () -> Void
  ) {
    self.database = database
    self.status = status
    self.requestCheckpoint = requestCheckpoint
    self.sink = sink
    self.latch = latch
    self.options = options
    self.logger = logger
  }

  /// Fails the waiting requests.
  package func stop() {
    for client in clients(worker.stop()) { respond(client, .stopped) }
  }

  /// Any thread; never blocks. The response follows once all reclaimable space is returned. Otherwise the error names
  /// the obstacle.
  func ask(reply: ReplyAddress) throws(StatusError) {
    try waiting.post(.shrink(reply), to: worker)
  }

  /// Any thread. Call after a checkpoint, which may make more space reclaimable.
  package func look() { worker.post(.look) }

  // MARK: The thread

  private var goesOn: Bool { !worker.isStopping }

  func run() {
    while let messages = worker.next() {
      let clients = clients(messages)
      waiting.begun(clients.count)
      if !goesOn {
        for client in clients { respond(client, .stopped) }
      } else if !clients.isEmpty {
        let begun_ns = monotonicNanoseconds()
        status.storage.isDefragmenting.store(true, ordering: .relaxed)
        let isRemoved = waitForRemoval()
        let rejection = shrink(readers_ms: options.readers_ms, tries: 3) ?? (isRemoved ? nil : Self.removalInProgress)
        status.storage.isDefragmenting.store(false, ordering: .relaxed)
        status.defragmentations.record(monotonicNanoseconds() - begun_ns, times: 1)
        for client in clients { respond(client, rejection) }
      } else if !messages.isEmpty, shouldShrink {
        _ = shrink(readers_ms: 0, tries: 1)
      }
    }
  }

  /// The clients that sent these messages. One shrink serves them all.
  private func clients(_ messages: [Message]) -> [ReplyAddress] {
    messages.compactMap { if case .shrink(let client) = $0 { client } else { nil } }
  }

  /// Whether less than half of the file is in use and no attempt was made recently. A true result starts a new
  /// interval.
  private var shouldShrink: Bool {
    let figures = database.statistics
    let now = monotonicNanoseconds()
    guard figures.fileBytes > 2 * (figures.liveBytes + figures.pendingBytes) + Self.automaticBytesMin, now >= due_ns
    else {
      return false
    }
    due_ns = now + Self.interval_ns
    return true
  }

  /// Waits until compacted revisions are removed, because only then is their space free. False on timeout. On a full
  /// disk, removal itself stalls, so the wait ends and the space that is already free is returned.
  private func waitForRemoval() -> Bool {
    let deadline = monotonicNanoseconds() + options.removal_ms * 1_000_000
    while status.isRemoving.load(ordering: .acquiring), !status.isApplyStalled.load(ordering: .relaxed) {
      guard monotonicNanoseconds() < deadline else { return false }
      guard worker.pause(ns: 10_000_000) else { return true }
    }
    return true
  }

  /// Nil on success, or the reason why the file could not reach its minimum size.
  private func shrink(readers_ms: Int, tries: Int) -> StatusError? {
    do throws(DatabaseError) {
      var report = try database.shrink(readers_ms: readers_ms) { goesOn }
      for _ in 1..<tries where report.outcome == .needed {
        report = try database.shrink(readers_ms: readers_ms) { goesOn }
      }
      if tries > 1, report.outcome == .shrunk, report.after > 2 * database.sizes.liveBytes + (4 << 20) {
        // A reader that has since finished may have held the free pages at the start of the file.
        report.after = try database.shrink(readers_ms: 0) { goesOn }.after
      }
      // Shrinking made a newer state durable. Wake the checkpoint thread to report that state, which frees WAL segments
      // and completes physical compactions.
      requestCheckpoint()
      switch report.outcome {
      case .shrunk:
        logger.notice(
          "returned free space to the file system",
          metadata: ["before": .number(report.before), "after": .number(report.after)])
        return nil
      case .compact: return nil
      case .needed: return Self.isNeeded
      case .stopped: return .stopped
      case .held:
        logger.info("a reader keeps the database file from shrinking")
        return Self.isHeld
      }
    } catch .noSpace {
      return .noSpace
    } catch .corrupt(let page, let reason) {
      // The scrub and reads also report the corruption. A failed shrink does not justify stopping the server.
      logger.error(
        "a corrupt page keeps the database file from shrinking", metadata: ["page": "\(page)", "reason": "\(reason)"])
      return StatusError(.dataLoss, "needletail: page \(page) is corrupt: \(reason)")
    } catch {
      latch.fail("shrinking the database: \(error)")
      return .stopped
    }
  }

  private static let isHeld = StatusError(
    .failedPrecondition,
    "needletail: no space was reclaimed: a snapshot, a hash or a long range is still reading old pages of the "
      + "database file; try again when it has finished, or a minute after a snapshot's download was interrupted")
  private static let isNeeded = StatusError(
    .failedPrecondition,
    "needletail: no space was reclaimed: concurrent writes are using the free pages of the database file; try again "
      + "when there are fewer writes")
  private static let removalInProgress = StatusError(
    .failedPrecondition,
    "needletail: space was only partly reclaimed: compacted revisions are still being removed; try again later")

  private func respond(_ client: ReplyAddress, _ rejection: StatusError?) {
    if let rejection { return sink.reject(client, rejection) }
    sink.reply(to: client, status: 0, body: UnsafeRawBufferPointer(start: nil, count: 0))
  }
}
