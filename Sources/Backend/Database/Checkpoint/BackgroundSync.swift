// The thread that syncs the published updates of a writer that takes turns: after a second, or when another process wants the turn
// or a sync. It exists only while there are such updates, so a program whose updates are all durable has no thread.

import Glibc
import NeedletailThreads

/// Unchecked Sendable: `mutex` guards `database`.
final class BackgroundSync: @unchecked Sendable {
  private static var interval_ns: UInt64 { 1_000_000_000 }

  private let lock: TurnLock
  private let mutex = PlainMutex()
  /// Not retained, because releasing the last reference must close the database.
  private var database: Unmanaged<Database>?

  init(_ lock: TurnLock) { self.lock = lock }

  func attach(_ database: Database) { self.database = .passUnretained(database) }

  /// Tells the thread to exit, after waiting for a sync in progress. The caller holds no lock but the role.
  func stop() {
    mutex.lock()
    let wasAttached = database.take() != nil
    mutex.unlock()
    if wasAttached { lock.wakeHolder() }
  }

  /// False if no thread can be started.
  func start() -> Bool {
    guard !Allocation.isLimited || Allocation.hasRoomForThread else { return false }
    // Start the thread with all signals but faults blocked, so that they go to the embedding program's threads.
    var (all, before) = (sigset_t(), sigset_t())
    sigfillset(&all)
    for fault in [SIGBUS, SIGSEGV, SIGILL, SIGTRAP] { sigdelset(&all, fault) }
    pthread_sigmask(SIG_SETMASK, &all, &before)
    defer { pthread_sigmask(SIG_SETMASK, &before, nil) }
    let thread = try? Thread("needletail-sync") { self.run() }
    thread?.detach()
    return thread != nil
  }

  private func run() {
    var due_ns = monotonicNanoseconds() + Self.interval_ns
    while true {
      let now_ns = monotonicNanoseconds()
      if now_ns < due_ns { lock.awaitRequest(limit_ns: Int64(due_ns - now_ns)) }
      due_ns = monotonicNanoseconds() + Self.interval_ns
      mutex.lock()
      let continues = database?._withUnsafeGuaranteedRef { $0.syncInBackground() } ?? false
      mutex.unlock()
      guard continues else { return }
      // Sleep to avoid a busy loop: on a full disk the sync fails, and the turn stays wanted.
      if lock.isWanted { usleep(10_000) }
    }
  }
}
