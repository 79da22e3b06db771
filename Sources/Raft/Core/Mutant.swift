// Deliberate bugs, enabled one at a time to verify that a test detects each. Without the package trait `Mutants`,
// `mutant` is the constant false and its branches are compiled out. `make mutants` reads this list.

#if Mutants
  import Glibc
#endif

package enum Mutant: String, CaseIterable, Sendable {
  /// Earlier terms' entries commit by counting.
  case commitsEarlierTerms
  /// Denied vote resets the election timer.
  case timerResetByDeniedVote
  /// Stale append resets the election timer.
  case timerResetByStaleAppend
  /// Votes and acknowledgements precede durability.
  case answersBeforeDurable
  /// Candidate leads before its term is durable.
  case leadsBeforeOwnVote
  /// Vote survives a term change.
  case voteKeptAcrossTerms
  /// Matching append truncates later entries.
  case truncatesMatchingPrefix
  /// Follower commits unverified entries.
  case commitsLeaderCommit
  /// Follower acknowledges its own last index.
  case acknowledgesOwnLastIndex
  /// Rejection hint counts as acknowledgement.
  case matchAdvancedByReject
  /// Earlier term's write marks entries stable.
  case asyncAppendABA
  /// Reads precede the term's first commit.
  case readsBeforeTermCommits
  /// Any response confirms the latest reads.
  case readPositionReused
  /// Another term's ReadIndex request confirms itself.
  case askerOfOtherTermCounted
  /// ReadIndex request confirms itself without quorum.
  case askerIsQuorum
  /// Joint quorum ignores outgoing voters.
  case quorumOverIncomingOnly
  /// Learners count towards commits.
  case learnersCounted
  /// Candidate counts itself twice.
  case selfCountedTwice
  /// Membership changes overlap.
  case secondConfigChange
  /// Removed leader counts itself.
  case removedLeaderCountsItself
  /// Snapshot's membership is ignored.
  case snapshotWithoutMembers
  /// Snapshot replaces a newer log.
  case snapshotOverNewerLog
  /// Proposal reported as dropped commits.
  case droppedProposalCommits
  /// Lease survives a leadership transfer.
  case leaseAfterTimeoutNow
  /// Lease holds during a membership change.
  case leaseDuringChange
  /// Promise holds only against later terms.
  case promiseIgnoredInOwnTerm
  /// Member campaigns during its promise.
  case promiserCampaigns
  /// Leader commits beyond its limit.
  case commitIgnoresHolders
  /// Followers learn of a commit beyond the limit.
  case onlyResponsesWait
  /// Transfer begins while leases are held.
  case transferWithoutRecall
  /// Membership changes while leases are held.
  case changeWithoutRecall
  /// Pre-vote changes the term.
  case preVoteBumpsTerm
  /// Member ignores `promised` in elections.
  case promiseIgnored
  /// Paused follower never resumes.
  case pausedPeerNeverResumed
  /// Follower never resumes after a snapshot.
  case snapshotPeerNeverResumed
}

#if Mutants
  /// The enabled mutant. It comes from the environment, so that it works in every binary and needs no API.
  private let activeMutant = getenv("NEEDLETAIL_MUTANT").flatMap { Mutant(rawValue: String(cString: $0)) }

  func mutant(_ which: Mutant) -> Bool { activeMutant == which }
#else
  @inline(__always) func mutant(_: Mutant) -> Bool { false }
#endif
