// The checkpoint thread: makes the tree durable in the background, so that the log can be recycled and a restart
// replays little. A write's durability never waits for it.
import Logging
import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailServices
import NeedletailThreads

package struct CheckpointOptions: Sendable {
  /// A checkpoint begins when commands of so many bytes were applied since the last.
  package var bytes = 64 << 20
  /// A checkpoint begins when so many commands were applied since the last; 0: their number does not matter.
  package var entries = 0
  /// A checkpoint begins when so much time has passed since the last and anything was applied.
  package var interval_ms = 30_000
  /// Whether one begins right after a start that replayed entries, so that they are not replayed again.
  package var afterReplay = true

  package init() {}
}

/// How the apply thread tells the checkpoint thread what it did.
/// Sendable: the counters are guarded by the monitor.
package final class CheckpointTrigger: @unchecked Sendable {
  enum Reason {
    case due
    case stop
  }

  private let options: CheckpointOptions
  private let monitor = Monitor()
  private var bytes = 0
  private var entries = 0
  private var isAsked = false
  private var isStopping = false

  package init(_ options: CheckpointOptions) {
    self.options = options
  }

  func applied(entries count: Int, bytes size: Int) {
    monitor.locked {
      bytes += size
      entries += count
      if isFull { monitor.signal() }
    }
  }

  /// Under the monitor.
  private var isFull: Bool { bytes >= options.bytes || (options.entries > 0 && entries >= options.entries) }

  /// One checkpoint soon, whatever the counters say.
  package func ask() {
    monitor.locked {
      isAsked = true
      monitor.signal()
    }
  }

  func stop() {
    monitor.locked {
      isStopping = true
      monitor.signal()
    }
  }

  /// Blocks until a checkpoint is due.
  func wait() -> Reason {
    let deadline = monotonicNanoseconds() + UInt64(options.interval_ms) * 1_000_000
    return monitor.locked {
      while !isStopping {
        let now = monotonicNanoseconds()
        let isTime = now >= deadline
        if isAsked || isFull || isTime {
          let isDue = isAsked || bytes > 0
          isAsked = false
          bytes = 0
          entries = 0
          if isDue { return .due }
          monitor.wait(atMost_ms: options.interval_ms)
          continue
        }
        monitor.wait(atMost_ms: Int((deadline - now) / 1_000_000) + 1)
      }
      return .stop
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
  }

  package func start() throws(ThreadError) {
    thread = try Thread("checkpoint") { self.run() }
  }

  /// Ends after the checkpoint under way, if any.
  package func stop() {
    trigger.stop()
    thread?.join()
  }

  private func run() {
    while trigger.wait() == .due {
      guard checkpoint() else { return }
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
