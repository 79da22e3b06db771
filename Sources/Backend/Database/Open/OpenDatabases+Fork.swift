import CNeedletail
import NeedletailSystem

extension OpenDatabases {
  /// Holds the list's lock across every fork. Otherwise a child that opens a database could wait for a thread that
  /// exists only in the parent.
  static let forkHandlers: Int32 = {
    // Initializes the list now: a handler must not wait for a lazy initializer.
    all.withLock { _ in }
    return nt_at_fork(
      { OpenDatabases.all.lockForFork() }, { OpenDatabases.all.unlockAfterFork() },
      { OpenDatabases.all.unlockAfterFork() })
  }()
}
