// Deliberate bugs, enabled one at a time to verify that a test detects each. Without the package trait `Mutants`,
// `mutant` is the constant false and its branches are compiled out. `make mutants` reads this list.

#if Mutants
  import Glibc
#endif

enum Mutant: String, CaseIterable, Sendable {
  /// Queue loses messages.
  case linksToOldHead
  /// Queue reverses messages.
  case newestFirst
  /// Wake-up is lost.
  case wakeUpForgotten
}

#if Mutants
  private let activeMutant = getenv("NEEDLETAIL_MUTANT").flatMap { Mutant(rawValue: String(cString: $0)) }

  func mutant(_ which: Mutant) -> Bool { activeMutant == which }
#else
  @inline(__always) func mutant(_: Mutant) -> Bool { false }
#endif
