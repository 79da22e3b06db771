// Deliberate bugs, enabled one at a time to verify that a test detects each. They are compiled only with the package
// trait `Mutants`. Without it, `mutant` is constant false and its branches are optimized away.
// Tests/Mutants/raft.md lists the test that catches each.

#if Mutants
  import Glibc
#endif

enum Mutant: String, CaseIterable, Sendable {
  case acknowledgesAtSubmission
  case goesOnAfterFailedWrite
  case directoryNotSynced
  case recyclesTooMuch
  case takesGroupsBehindForCorruption
  case missesCorruption
  case unsaltedChecksums
  case acknowledgesOutOfOrder
  case ignoresShortWrites
  case trustsWithoutSync
}

#if Mutants
  private let activeMutant = getenv("NEEDLETAIL_MUTANT").flatMap { Mutant(rawValue: String(cString: $0)) }

  func mutant(_ which: Mutant) -> Bool { activeMutant == which }
#else
  @inline(__always) func mutant(_: Mutant) -> Bool { false }
#endif
