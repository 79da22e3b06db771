// The checkpoint thread: makes the tree durable in the background, so that the log can be recycled and a restart
// replays little. A write's durability never waits for it.
import Logging
import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailServices
import NeedletailThreads

/// How the apply thread tells the checkpoint thread what it did.
/// Sendable: all state is guarded by the monitor.
package final class CheckpointTrigger: @unchecked Sendable {
  private let monitor = Monitor()
  @exclusivity(unchecked) private var schedule: CheckpointSchedule
  private var isHurried = false
  private var isStopping = false

  package init(_ options: CheckpointOptions) {
    schedule = CheckpointSchedule(options, now_ns: monotonicNanoseconds())
  }

  func applied(entries count: Int, bytes size: Int) {
    monitor.locked {
      schedule.applied(entries: count, bytes: size)
      if schedule.isFull { monitor.signal() }
    }
  }

  /// One checkpoint soon, whatever the counters say.
  package func ask() { change { schedule.ask() } }

  /// No checkpoint is paced any more.
  func hurry() { change { isHurried = true } }

  func stop() { change { isStopping = true } }

  private func change(_ body: () -> Void) {
    monitor.locked {
      body()
      monitor.signal()
    }
  }

  /// Blocks until a checkpoint is due. False when the server stops.
  func awaitCheckpoint() -> Bool {
    monitor.locked {
      while !isStopping {
        if schedule.begin(now_ns: monotonicNanoseconds()) { return true }
        monitor.wait(until_ns: schedule.deadline_ns)
      }
      return false
    }
  }

  func endCheckpoint() { monitor.locked { schedule.end(now_ns: monotonicNanoseconds()) } }

  /// Between two steps of a checkpoint, on any thread that runs one. False after `hurry`.
  func pause(afterStep_ns step_ns: UInt64) -> Bool {
    monitor.locked {
      let now_ns = monotonicNanoseconds()
      let end_ns = now_ns + schedule.pause_ns(afterStep_ns: step_ns, now_ns: now_ns)
      while !isHurried, monotonicNanoseconds() < end_ns { monitor.wait(until_ns: end_ns) }
      return !isHurried
    }
  }
}

/// Sendable: the thread is started and joined by the node alone.
package final class CheckpointThread: Service, @unchecked Sendable {
  private let database: Database
  private let trigger: CheckpointTrigger
  private let status: NodeStatus
  private let latch: Latch
  private let logger: Logger
  private let recycle: @Sendable () -> Void
  private let released: @Sendable (UInt64) -> Void
  private var thread: Thread?

  /// `recycle` wakes the log thread after each checkpoint: it owns the segments. `released` is told up to which
  /// compaction the space is free.
  package init(
    _ database: Database, trigger: CheckpointTrigger, status: NodeStatus, latch: Latch, logger: Logger,
    released: @escaping @Sendable (UInt64) -> Void, recycle: @escaping @Sendable () -> Void
  ) {
    self.released = released
    self.database = database
    self.trigger = trigger
    self.status = status
    self.latch = latch
    self.logger = logger
    self.recycle = recycle
    database.observeSyncs { [storage = status.storage] pages_ns, final_ns in
      storage.pageSyncs.record(pages_ns, times: 1)
      storage.finalSyncs.record(final_ns, times: 1)
    }
    database.paceCheckpoints { step_ns in
      // On a full disk, writes wait for the checkpoint and not for the device.
      let isFull = status.isLogFull.load(ordering: .relaxed) || status.isApplyStalled.load(ordering: .relaxed)
      return !isFull && trigger.pause(afterStep_ns: step_ns)
    }
  }

  package func start() throws(ThreadError) {
    thread = try Thread("checkpoint") { self.run() }
  }

  /// Ends after the checkpoint under way, if any.
  package func stop() {
    trigger.stop()
    thread?.join()
    // No write waits for the disk any more.
    database.paceCheckpoints(nil)
  }

  private func run() {
    while trigger.awaitCheckpoint() {
      guard checkpoint() else { return }
      trigger.endCheckpoint()
      recycle()
    }
  }

  /// False when the database failed for good. A full disk is no such failure: the log keeps what it has, and the next
  /// round tries again.
  package func checkpoint() -> Bool {
    do {
      try database.checkpoint()
    } catch .noSpace(let bytes) {
      logger.error("no space left for a checkpoint of the database", metadata: ["bytes": "\(bytes)"])
      return true
    } catch {
      latch.fail("checkpoint: \(error)")
      return false
    }
    let words = database.durableWords
    status.checkpointed.store(words[StoreWord.appliedIndex], ordering: .releasing)
    released(words[StoreWord.removedRevision])
    status.checkpoints.wrappingAdd(1, ordering: .relaxed)
    return true
  }
}
