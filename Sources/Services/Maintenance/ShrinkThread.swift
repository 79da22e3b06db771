// The shrink thread: gives the free end of the database's file back to the file system, because a client asks for it
// (Defragment) or because it is worth it. It has a thread of its own because it waits: for what a compaction is still
// removing, and for readers that need pages at the end. Checkpoints, and with them the log, go on meanwhile.
import Logging
import NeedletailBackend
import NeedletailMember
import NeedletailMessages
import NeedletailThreads

package struct ShrinkOptions: Sendable {
  /// How long a client's request waits for the removal of what was compacted at most.
  package var removal_ms: UInt64 = 60_000
  /// How long it then waits for readers. Less than the 5 s that etcdctl waits by itself: it shall hear who was in the
  /// way.
  package var readers_ms = 3_000

  package init() {}
}

/// Sendable: worker and count are made for it; the rest belongs to the thread.
package final class ShrinkThread: WorkerService, @unchecked Sendable {
  enum Message: Sendable {
    case shrink(ReplyAddress)
    /// There may be more to give back.
    case look
  }

  /// Free space that is not worth the work unasked, and the least time between two attempts.
  private static let worthBytes: UInt64 = 64 << 20
  private static let interval_ns: UInt64 = 60 * 1_000_000_000

  private let database: Database
  private let status: NodeStatus
  private let askForCheckpoint: @Sendable () -> Void
  private let sink: any ReplySink
  private let latch: Latch
  private let options: ShrinkOptions
  private let logger: Logger
  let worker = Worker<Message>("shrink")
  /// Clients, all together.
  private let waiting = Waiting(atMost: 64)
  private var due_ns: UInt64 = 0

  package init(
    _ database: Database, status: NodeStatus, sink: any ReplySink, latch: Latch, options: ShrinkOptions, logger: Logger,
    askForCheckpoint: @escaping @Sendable () -> Void
  ) {
    self.database = database
    self.status = status
    self.askForCheckpoint = askForCheckpoint
    self.sink = sink
    self.latch = latch
    self.options = options
    self.logger = logger
  }

  /// Whoever waits is told so.
  package func stop() {
    for client in clients(worker.stop()) { answer(client, .stopped) }
  }

  /// Any thread; never blocks. The answer comes when all that can be given back now is, and else says what was in the
  /// way.
  func ask(reply: ReplyAddress) throws(StatusError) {
    try waiting.post(.shrink(reply), to: worker)
  }

  /// Any thread: after a checkpoint there may be more to give back.
  package func look() { worker.post(.look) }

  // MARK: The thread

  private var goesOn: Bool { !worker.isStopping }

  func run() {
    while let messages = worker.next() {
      let clients = clients(messages)
      waiting.begun(clients.count)
      if !goesOn {
        for client in clients { answer(client, .stopped) }
      } else if !clients.isEmpty {
        let begun_ns = monotonicNanoseconds()
        status.storage.isDefragmenting.store(true, ordering: .relaxed)
        let isRemoved = waitForRemoval()
        let refusal = shrink(readers_ms: options.readers_ms, tries: 3) ?? (isRemoved ? nil : Self.removalGoesOn)
        status.storage.isDefragmenting.store(false, ordering: .relaxed)
        status.defragmentations.record(monotonicNanoseconds() - begun_ns, times: 1)
        for client in clients { answer(client, refusal) }
      } else if !messages.isEmpty, isWorthIt {
        _ = shrink(readers_ms: 0, tries: 1)
      }
    }
  }

  /// Who asked: one shrinking is for all of them.
  private func clients(_ messages: [Message]) -> [ReplyAddress] {
    messages.compactMap { if case .shrink(let client) = $0 { client } else { nil } }
  }

  /// Less than half of the file is in use, and it was not looked at just now.
  private var isWorthIt: Bool {
    let figures = database.statistics
    let now = monotonicNanoseconds()
    guard figures.fileBytes > 2 * (figures.liveBytes + figures.pendingBytes) + Self.worthBytes, now >= due_ns else {
      return false
    }
    due_ns = now + Self.interval_ns
    return true
  }

  /// What a compaction gave up is free when it is removed, a moment later. False where that takes too long. On a full
  /// disk removal waits itself, and what is free now helps.
  private func waitForRemoval() -> Bool {
    let deadline = monotonicNanoseconds() + options.removal_ms * 1_000_000
    while status.isRemoving.load(ordering: .acquiring), !status.isApplyStalled.load(ordering: .relaxed) {
      guard monotonicNanoseconds() < deadline else { return false }
      guard worker.pause(ns: 10_000_000) else { return true }
    }
    return true
  }

  /// Nil, or what kept the file from being as short as it could be.
  private func shrink(readers_ms: Int, tries: Int) -> StatusError? {
    do throws(DatabaseError) {
      var report = try database.shrink(readers_ms: readers_ms) { goesOn }
      for _ in 1..<tries where report.outcome == .needed {
        report = try database.shrink(readers_ms: readers_ms) { goesOn }
      }
      // What became durable on the way frees log, and answers compactions: the checkpoint thread tells.
      askForCheckpoint()
      switch report.outcome {
      case .shrunk:
        logger.notice(
          "returned free space to the file system",
          metadata: ["before": "\(report.before)", "after": "\(report.after)"])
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
      // Scrubbing and reads will say so too; a shorter file is not worth stopping for.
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
    "needletail: no space was reclaimed: a snapshot, a hash or a long range is still reading the end of the database "
      + "file; try again when it has finished")
  private static let isNeeded = StatusError(
    .failedPrecondition,
    "needletail: no space was reclaimed: concurrent writes are using the free pages of the database file; try again "
      + "when there are fewer writes")
  private static let removalGoesOn = StatusError(
    .failedPrecondition,
    "needletail: space was only partly reclaimed: compacted revisions are still being removed; try again later")

  private func answer(_ client: ReplyAddress, _ refusal: StatusError?) {
    if let refusal { return sink.refuse(client, refusal) }
    sink.reply(to: client, status: 0, body: UnsafeRawBufferPointer(start: nil, count: 0))
  }
}
