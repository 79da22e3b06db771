// The checkpoint thread makes the tree durable in the background, so that the log can be recycled and a restart replays
// little. The durability of a write never depends on it.
import Logging
import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailServices
import NeedletailSystem

/// Reports the apply thread's progress to the checkpoint thread. Sendable: the monitor guards all state.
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

  /// Requests a checkpoint regardless of the limits.
  package func ask() { change { schedule.ask() } }

  /// Disables pacing from now on.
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

  /// Called between two steps of a checkpoint, by the thread that runs it. False after `hurry`.
  func pause(afterStep_ns step_ns: UInt64) -> Bool {
    monitor.locked {
      let now_ns = monotonicNanoseconds()
      let end_ns = now_ns + schedule.pause_ns(afterStep_ns: step_ns, now_ns: now_ns)
      while !isHurried, monotonicNanoseconds() < end_ns { monitor.wait(until_ns: end_ns) }
      return !isHurried
    }
  }
}

/// Sendable: only the node starts and joins the thread.
package final class CheckpointThread: Service, @unchecked Sendable {
  private let database: Database
  private let trigger: CheckpointTrigger
  private let status: NodeStatus
  private let latch: Latch
  private let logger: Logger
  private let recycle: @Sendable () -> Void
  private let released: @Sendable (UInt64) -> Void
  private var thread: Thread?

  /// After each checkpoint, `recycle` wakes the consensus thread, which owns the WAL segments. `released` receives the
  /// compaction revision up to which the space is free.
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

  /// Waits for the checkpoint in flight, if any.
  package func stop() {
    trigger.stop()
    thread?.join()
    // No WAL write competes for the disk any more.
    database.paceCheckpoints(nil)
  }

  private func run() {
    while trigger.awaitCheckpoint() {
      guard checkpoint() else { return }
      trigger.endCheckpoint()
      recycle()
    }
  }

  /// False if the database failed permanently. A full disk is not such a failure: the log keeps its entries, and the
  /// next checkpoint tries again.
  package func checkpoint() -> Bool {
    do {
      try database.checkpoint()
    } catch .noSpace(let bytes) {
      logger.error("no space left for a checkpoint of the database", metadata: ["bytes": .number(bytes)])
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
