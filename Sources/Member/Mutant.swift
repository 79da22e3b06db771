// Bugs to switch on, one at a time, to see that a test notices. Compiled only with the package trait `Mutants`; without
// it `mutant` is the constant false and all its branches vanish. docs/internals/raft-mutants.md says what catches each.

#if Mutants
  import Glibc
#endif

enum Mutant: String, CaseIterable, Sendable {
  case noSpaceOnlyRefuses
  case refusalEndsCommit
  case quotaWhenApplied
  case admitsBeyondQuota
  case proposalsOfOtherTerms
  case installWithoutLogBegin
  case membersWithoutConfig
  case uncommittedTailApplied
  case termFileNotWritten
  case lostLogKeepsTerm
  case readsOfFormerLife
  case grantsLaterTickets
  case joinNotDurable
  case servesUnknownAuth
  case forwardsWithoutCaller
  case expiredWriteStaysHeld
  case survivorWaitsForLeader
  case retryForgetsRounds
  case waitingBytesLeak
  case revokesUnconfirmed
  case envelopeForOldPeer
  case joinerGetsFirstEntry
  case soleVoterIgnoresPendingChange
}

#if Mutants
  private let activeMutant = getenv("NEEDLETAIL_MUTANT").flatMap { Mutant(rawValue: String(cString: $0)) }

  func mutant(_ which: Mutant) -> Bool { activeMutant == which }
#else
  @inline(__always) func mutant(_: Mutant) -> Bool { false }
#endif
