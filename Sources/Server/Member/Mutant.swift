// Deliberate bugs, enabled one at a time to verify that a test detects them. They require the package trait `Mutants`.
// Without it, `mutant` is constant false and its branches are compiled out. Tests/Mutants/raft.md lists the
// test that catches each.

#if Mutants
  import Glibc
#endif

enum Mutant: String, CaseIterable, Sendable {
  case noSpaceOnlyRefuses
  case refusalEndsCommit
  case quotaWhenApplied
  case admitsBeyondQuota
  case laggingMemberRaisesAlarm
  case proposalsOfOtherTerms
  case installWithoutLogBegin
  case membersWithoutConfig
  case uncommittedTailApplied
  case termFileNotWritten
  case lostLogKeepsTerm
  case readsOfFormerLife
  case grantsLaterTickets
  case roundsStayNarrow
  case renewerIsQuorum
  case renewalIgnoresCommit
  case answerOfLaterTerm
  case answerOfEarlierRound
  case askersVoters
  case learnerCountsItself
  case promiseInOtherTerm
  case promiseEndsWithTerm
  case promiseForgotten
  case promiseFromNewFlags
  case promiseAssumed
  case promiseFromReply
  case noLeaderMargin
  case learnersPromise
  case replyOfOtherTerm
  case clockStopsInPause
  case clockIsAdjustable
  case noSlewMargin
  case grantOutlivesLease
  case grantsToDeafHolder
  case grantFromArrival
  case noHolderMargin
  case grantOfFormerLife
  case olderOfferAccepted
  case replyBeforePublish
  case limitFromSentFloor
  case recallEndsWhenSent
  case releaseTrusted
  case olderReplyEndsGrant
  case floorBelowCommit
  case perKeyFilter
  case grantorVotes
  case soleVoterGrants
  case soleVoterIgnoresCommit
  case joinNotDurable
  case servesUnknownAuth
  case forwardsWithoutCaller
  case expiredWriteStaysHeld
  case survivorWaitsForLeader
  case retryForgetsRounds
  case waitingBytesLeak
  case revokesUnconfirmed
  case expiryIgnoresLog
  case expiryFollowsHeld
  case checkpointIgnoresLog
  case checkpointRecordedAtProposal
  case renewalIgnoresProposedCheckpoint
  case renewalPrecedesUndo
  case fullDiskPromisesWholeTTL
  case reordersRenewals
  case proposalsOvertakeLost
  case proposalsOvertakePostponed
  case overtakenProposalRetried
  case lateProposalAccepted
  case bootstrapFlagsUnreported
  case joinerGetsFirstEntry
  case soleVoterIgnoresPendingChange
  case emptiedFirstMemberServes
  case forceKeepsHistory
  case rescueTrustsAnyPeer
  case obeysAnyRejection
  case emptyMemberIgnoresPeer
  case votesBeforeContact
  case changeAppliedBeforeDurable
  case replicaIgnoresRestore
  case replicaPublishesUnprobed
  case replicaGrantsAtProbe
  case replicaRespondsAtOnce
  case replicaResendsWrite
  case replicaTrustsAnyCluster
  case replicaTrustsBeforeComparison
  case replicaTrustsWithoutWatch
  case replicaTrustsWatchAfterOutage
  case replicaTrustsUncomparedData
  case replicaComparesOneRevision
  case replicaExpectsCompactedEvents
  case replicaAwaitsCompacted
  case replicaForgetsRestore
  case replicaReordersRenewals
  case replicaNeverFailsOver
  case replicaObeysSecondDenial
  case replicaClosesAtGoAway
  case replicaAwaitsSuccessor
  case replicaServesOldCopy
  case replicaReadsFromCache
  case replicaSharesCompactionWatch
  case replicaCopiesAtGap
  case replicaResumesWithoutProgress
  case replicaResumesForever
  case replicaObeysForeignCancellation
  case replicaAwaitsMergedWatch
  case replicaTrustsProxyCode
  case replicaTermBeforeRevision
}

#if Mutants
  private let activeMutant = getenv("NEEDLETAIL_MUTANT").flatMap { Mutant(rawValue: String(cString: $0)) }

  func mutant(_ which: Mutant) -> Bool { activeMutant == which }
#else
  @inline(__always) func mutant(_: Mutant) -> Bool { false }
#endif
