// Deliberate bugs, enabled one at a time to verify that a test detects each. They are compiled only with the package
// trait `Mutants`. Without it, `mutant` is constant false and its branches are optimized away.
// Tests/Mutants/raft.md lists the test that catches each.

#if Mutants
  import Glibc
#endif

package enum Mutant: String, CaseIterable, Sendable {
  case commitsEarlierTerms
  case timerResetByDeniedVote
  case timerResetByStaleAppend
  case answersBeforeDurable
  case leadsBeforeOwnVote
  case voteKeptAcrossTerms
  case truncatesMatchingPrefix
  case commitsLeaderCommit
  case acknowledgesOwnLastIndex
  case matchAdvancedByReject
  case asyncAppendABA
  case readsBeforeTermCommits
  case readPositionReused
  case askerOfOtherTermCounted
  case askerIsQuorum
  case quorumOverIncomingOnly
  case learnersCounted
  case selfCountedTwice
  case secondConfigChange
  case removedLeaderCountsItself
  case snapshotWithoutMembers
  case snapshotOverNewerLog
  case droppedProposalCommits
  case leaseAfterTimeoutNow
  case leaseDuringChange
  case promiseIgnoredInOwnTerm
  case promiserCampaigns
  case commitIgnoresHolders
  case onlyResponsesWait
  case transferWithoutRecall
  case changeWithoutRecall
  case preVoteBumpsTerm
  case promiseIgnored
  case pausedPeerNeverResumed
  case snapshotPeerNeverResumed
}

#if Mutants
  /// The enabled mutant. It comes from the environment, so that it works in every binary and needs no API.
  private let activeMutant = getenv("NEEDLETAIL_MUTANT").flatMap { Mutant(rawValue: String(cString: $0)) }

  func mutant(_ which: Mutant) -> Bool { activeMutant == which }
#else
  @inline(__always) func mutant(_: Mutant) -> Bool { false }
#endif
