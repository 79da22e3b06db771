// Deliberate bugs, enabled one at a time to verify that a test detects each. Without the package trait `Mutants`,
// `mutant` is the constant false and its branches are compiled out. `make mutants` reads this list.

#if Mutants
  import Glibc
#endif

enum Mutant: String, CaseIterable, Sendable {
  /// Applied index lags the data.
  case appliedIndexApartFromData
  /// Applying depends on the local clock.
  case appliesByTheClock
  /// Revocation deletes keys in hash order.
  case appliesInHashOrder
  /// Watch starts at the revision of a base copy, which has no events.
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
