// The thread that makes published updates durable without being asked: after `DatabaseOptions.syncInterval`, and for a
// writer that takes turns also after a second, or when another process wants the turn or a sync. It exists only while
// there are such updates, so a program whose updates are all durable has no thread.

import Glibc
import NeedletailSystem

/// Unchecked Sendable: `mutex` guards `database`.
final class BackgroundSync: @unchecked Sendable {
  /// Other writers wait for the turn until the updates are durable, and a stopped process cannot hear their request.
  private static var turnInterval_ns: UInt64 { 1_000_000_000 }

  let interval_ns: UInt64
  /// A writer that takes turns sleeps on this lock, so that other processes can wake it. Others sleep on `parker`.
  private let turnLock: TurnLock?
  private let parker = Parker()
  private let mutex = PlainMutex()
  /// Not retained, because releasing the last reference must close the database.
  private var database: Unmanaged<Database>?

  /// Nil if neither calls for background syncs.
  init?(interval: Duration?, _ turnLock: TurnLock?) {
    guard interval != nil || turnLock != nil else { return nil }
    // Half of the range leaves room for adding the current time.
    let wanted_ns = UInt64(Int64(clamping: (interval?.attoseconds ?? .max) / 1_000_000_000))
    interval_ns = turnLock == nil ? wanted_ns : min(wanted_ns, Self.turnInterval_ns)
    self.turnLock = turnLock
  }

  func attach(_ database: Database) { self.database = .passUnretained(database) }

  /// Tells the thread to exit, after waiting for a sync in progress. The caller holds no lock but the role.
  func stop() {
    mutex.lock()
    let wasAttached = database.take() != nil
    mutex.unlock()
    guard wasAttached else { return }
    if let turnLock { turnLock.wakeHolder() } else { parker.wake() }
  }

  /// False if no thread can be started.
  fileprivate func start() -> Bool {
    guard !Allocation.isLimited || Allocation.hasRoomForThread else { return false }
    // Start the thread with all signals but faults blocked, so that they go to the embedding program's threads.
    var (all, before) = (sigset_t(), sigset_t())
    sigfillset(&all)
    for fault in [SIGBUS, SIGSEGV, SIGILL, SIGTRAP] { sigdelset(&all, fault) }
    pthread_sigmask(SIG_SETMASK, &all, &before)
    defer { pthread_sigmask(SIG_SETMASK, &before, nil) }
    let due_ns = monotonicNanoseconds() + interval_ns
    let thread = try? Thread("needletail-sync") { self.run(due_ns: due_ns) }
    thread?.detach()
    return thread != nil
  }

  private func run(due_ns: UInt64) {
    var due_ns = due_ns
    while true {
      sleep(until_ns: due_ns)
      // An update that is published during this sync must not wait for longer than the interval either.
      due_ns = monotonicNanoseconds() + interval_ns
      mutex.lock()
      let step = database?._withUnsafeGuaranteedRef { $0.syncInBackground() }
      mutex.unlock()
      guard let step, step.continues else { return }
      // Sleep to avoid a busy loop: on a full disk the sync fails, and stays due or wanted.
      if step.hasFailed || turnLock?.isWanted == true { usleep(10_000) }
    }
  }

  private func sleep(until_ns: UInt64) {
    guard let turnLock else { return parker.sleep(until_ns: until_ns) }
    let now_ns = monotonicNanoseconds()
    if now_ns < until_ns { turnLock.awaitRequest(limit_ns: Int64(until_ns - now_ns)) }
  }
}

extension Database {
  /// Whether a checkpoint has anything to save. A latched writer can save nothing more.
  func needsSync(_ writer: inout Writer) -> Bool {
    writer.latch == nil && writer.newestTransaction != writer.checkpoints.durable
  }

  /// Starts the background thread if it has work. Returns false if it has work and cannot be started. The next update
  /// then tries again.
  @discardableResult @inline(never) func scheduleSync(_ writer: inout Writer) -> Bool {
    guard let backgroundSync, !writer.hasSyncThread, needsSyncThread(&writer) else { return true }
    writer.hasSyncThread = backgroundSync.start()
    return writer.hasSyncThread
  }

  private func needsSyncThread(_ writer: inout Writer) -> Bool {
    !writer.isClosed && (mode == .turnWriter ? writer.turn.isHeld : needsSync(&writer))
  }

  /// Runs a checkpoint for the background thread. If an error latches the writer, the next update reports it.
  func syncInBackground() -> (hasFailed: Bool, continues: Bool) {
    Forks.delay()
    defer { Forks.allow() }
    let hasFailed = (try? checkpoint()) == nil
    return withWriter { writer in
      endTurnIfIdle(&writer)
      // An open update ends the turn or schedules the next sync itself.
      writer.hasSyncThread =
        needsSyncThread(&writer) && (writer.batchPhase == .closed || needsSync(&writer))
        && !mutant(.syncThreadEndsEarly)
      return (hasFailed, writer.hasSyncThread)
    }
  }
}
