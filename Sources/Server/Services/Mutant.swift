// Deliberate bugs, enabled one at a time to verify that a test detects each. Without the package trait `Mutants`,
// `mutant` is the constant false and its branches are compiled out. `make mutants` reads this list.

#if Mutants
  import Glibc
#endif

enum Mutant: String, CaseIterable, Sendable {
  /// Progress response overtakes a lagging watcher's events.
  case progressWhileLagging
  /// Progress response names a revision before a watch's start.
  case progressBeforeStart
  /// Progress response names a commit whose events are unsent.
  case progressOfUnseenCommit
  /// Lagging watcher receives a periodic progress notification.
  case notifiesLaggingWatcher
  /// Cancelled call deletes a later holder's key.
  case cleanupComparesCreation
  /// Cancelled call deletes a key that may already hold the lock.
  case adopterAlwaysCleansUp
  /// Call wins with a key that another member may still delete.
  case winsWithoutClaim
  /// Key is deleted although a call has won with it.
  case winKeepsCleanup
  /// Cancelled call enters the queue once there is a leader.
  case cancelledCallEnters
  /// Observe reports a write that changes nothing.
  case observerReportsRewrite
  /// Lagging member grants a lock that is already lost.
  case winsUnconfirmed
  /// Response has Raft's current term instead of the applied one.
  case headerHasCurrentTerm
  /// Watch response has Raft's current term instead of the applied one.
  case watchHasCurrentTerm
}

#if Mutants
  private let activeMutant = getenv("NEEDLETAIL_MUTANT").flatMap { Mutant(rawValue: String(cString: $0)) }

  func mutant(_ which: Mutant) -> Bool { activeMutant == which }
#else
  @inline(__always) func mutant(_: Mutant) -> Bool { false }
#endif
