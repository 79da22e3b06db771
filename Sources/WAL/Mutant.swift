// Deliberate bugs, enabled one at a time to verify that a test detects each. Without the package trait `Mutants`,
// `mutant` is the constant false and its branches are compiled out. `make mutants` reads this list.

#if Mutants
  import Glibc
#endif

enum Mutant: String, CaseIterable, Sendable {
  /// Submitted write counts as durable.
  case acknowledgesAtSubmission
  /// Failed WAL write counts as complete.
  case goesOnAfterFailedWrite
  /// Segment's name is not durable.
  case directoryNotSynced
  /// Segments are recycled before a checkpoint.
  case recyclesTooMuch
  /// Torn tail is treated as corruption.
  case takesGroupsBehindForCorruption
  /// Corruption is treated as a torn tail.
  case missesCorruption
  /// Checksums ignore the segment generation.
  case unsaltedChecksums
  /// Groups are acknowledged out of order.
  case acknowledgesOutOfOrder
  /// Short write counts as complete.
  case ignoresShortWrites
  /// Recovery reads without syncing first.
  case trustsWithoutSync
}

#if Mutants
  private let activeMutant = getenv("NEEDLETAIL_MUTANT").flatMap { Mutant(rawValue: String(cString: $0)) }

  func mutant(_ which: Mutant) -> Bool { activeMutant == which }
#else
  @inline(__always) func mutant(_: Mutant) -> Bool { false }
#endif
