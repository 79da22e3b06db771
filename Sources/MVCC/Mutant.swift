// Deliberate bugs, enabled one at a time to verify that a test detects each. They are compiled only with the package
// trait `Mutants`. Without it, `mutant` is constant false and its branches are optimized away.
// Tests/Mutants/raft.md lists the test that catches each.

#if Mutants
  import Glibc
#endif

enum Mutant: String, CaseIterable, Sendable {
  case appliedIndexApartFromData
  case appliesByTheClock
  case appliesInHashOrder
  case baseCopyHasEvents
}

#if Mutants
  private let activeMutant = getenv("NEEDLETAIL_MUTANT").flatMap { Mutant(rawValue: String(cString: $0)) }

  func mutant(_ which: Mutant) -> Bool { activeMutant == which }

  /// Nondeterministic, so that members diverge.
  func isClockOdd() -> Bool {
    var now = timespec()
    clock_gettime(CLOCK_REALTIME, &now)
    return now.tv_nsec / 64 & 1 == 1
  }
#else
  @inline(__always) func mutant(_: Mutant) -> Bool { false }
  @inline(__always) func isClockOdd() -> Bool { false }
#endif
