// Deliberate bugs, enabled one at a time to verify that a test detects each. Without the package trait `Mutants`,
// `mutant` is the constant false and its branches are compiled out. `make mutants` reads this list.

#if Mutants
  import Glibc
#endif

enum Mutant: String, CaseIterable, Sendable {
  /// Exceeding the quota raises no alarm.
  case noSpaceOnlyRefuses
  /// Commands after a rejected one are skipped.
  case refusalEndsCommit
  /// Each member enforces the quota separately.
  case quotaWhenApplied
  /// Quota is ignored.
  case admitsBeyondQuota
  /// A member that passes an old peak raises the alarm.
  case laggingMemberRaisesAlarm
  /// Leader accepts another term's proposal.
  case proposalsOfOtherTerms
  /// Installed snapshot omits the log's start.
  case installWithoutLogBegin
  /// New member is stored with the old membership.
  case membersWithoutConfig
  /// Startup applies uncommitted entries.
  case uncommittedTailApplied
  /// Term file is never updated.
  case termFileNotWritten
  /// Member keeps its term after log loss.
  case lostLogKeepsTerm
  /// Response to an earlier incarnation confirms reads.
  case readsOfFormerLife
  /// Response confirms a later ReadIndex batch.
  case grantsLaterTickets
  /// Rounds never go to all voters again.
  case roundsStayNarrow
  /// Forwarded renewal confirms itself without quorum.
  case renewerIsQuorum
  /// Forwarded renewal skips the leader's commit index.
  case renewalIgnoresCommit
  /// Direct read counts a voter of a later term.
  case answerOfLaterTerm
  /// Any response confirms the latest direct read.
  case answerOfEarlierRound
  /// Direct read uses the follower's own voters.
  case askersVoters
  /// Learner counts toward its direct read.
  case learnerCountsItself
  /// Member promises to an earlier term's leader.
  case promiseInOtherTerm
  /// A new term ends a promise.
  case promiseEndsWithTerm
  /// A restart ends a promise.
  case promiseForgotten
  /// A start takes the promise's length from the flags.
  case promiseFromNewFlags
  /// Leader assumes its own length for a promise.
  case promiseAssumed
  /// Lease counts from the reply's arrival.
  case promiseFromReply
  /// Lease has no margin for clock rates.
  case noLeaderMargin
  /// Learners' promises count toward the lease.
  case learnersPromise
  /// Reply to an earlier term's offer counts.
  case replyOfOtherTerm
  /// Lease outlives a suspension.
  case clockStopsInPause
  /// Lease follows a clock that a time daemon slews.
  case clockIsAdjustable
  /// Reactors' end of a lease has no margin for slew.
  case noSlewMargin
  /// Grant outlasts the leader's lease.
  case grantOutlivesLease
  /// Grant outlasts the holder's promise.
  case grantsToDeafHolder
  /// Holder counts from the offer's arrival.
  case grantFromArrival
  /// Grant has no margin for clock rates.
  case noHolderMargin
  /// Holder accepts a grant for an earlier process.
  case grantOfFormerLife
  /// Older offer replaces a newer one.
  case olderOfferAccepted
  /// Holder replies before its reactors know the floor.
  case replyBeforePublish
  /// Floor counts when it is sent.
  case limitFromSentFloor
  /// Recall counts when it is sent.
  case recallEndsWhenSent
  /// Member that stops asking is no holder.
  case releaseTrusted
  /// Echo of an earlier recall ends a grant.
  case olderReplyEndsGrant
  /// Floor covers only the leader's durable entries.
  case floorBelowCommit
  /// Unapplied floor blocks no read.
  case perKeyFilter
  /// Leader votes while its grants last.
  case grantorVotes
  /// Only voter grants leases.
  case soleVoterGrants
  /// Only voter serves reads while a learner is ahead.
  case soleVoterIgnoresCommit
  /// Killed joiner restarts as a single member.
  case joinNotDurable
  /// Member serves with unknown authentication state.
  case servesUnknownAuth
  /// Forwarded request loses its caller.
  case forwardsWithoutCaller
  /// Timed-out write is submitted later.
  case expiredWriteStaysHeld
  /// Last voter never campaigns.
  case survivorWaitsForLeader
  /// ReadIndex retry discards earlier rounds.
  case retryForgetsRounds
  /// Expired reads keep their bytes.
  case waitingBytesLeak
  /// Lease is revoked without confirmed leadership.
  case revokesUnconfirmed
  /// Expiry follows a client's revocation that is not applied yet.
  case expiryIgnoresLog
  /// Expiry is proposed after the clients' requests of its turn.
  case expiryFollowsHeld
  /// Checkpoint follows a revocation that is not applied yet.
  case checkpointIgnoresLog
  /// Leader records a checkpoint before it commits.
  case checkpointRecordedAtProposal
  /// Renewal does not undo a checkpoint that is only proposed.
  case renewalIgnoresProposedCheckpoint
  /// Renewal responds before its checkpoint is undone.
  case renewalPrecedesUndo
  /// Renewal on a full disk promises more than the checkpoint.
  case fullDiskPromisesWholeTTL
  /// Renewal overtakes an earlier one of its stream.
  case reordersRenewals
  /// Write overtakes one that an election has lost.
  case proposalsOvertakeLost
  /// Write overtakes one that the leader has postponed.
  case proposalsOvertakePostponed
  /// Lost write is proposed again after a later one has committed.
  case overtakenProposalRetried
  /// Leader accepts a write that arrives after a later one.
  case lateProposalAccepted
  /// Member of a cluster does not warn that its flags would bootstrap it alone.
  case bootstrapFlagsUnreported
  /// Joining member gets the log from entry 1 instead of a snapshot.
  case joinerGetsFirstEntry
  /// Only voter serves unconfirmed reads while a second is added.
  case soleVoterIgnoresPendingChange
  /// Wiped first member keeps serving after a peer has reached it.
  case emptiedFirstMemberServes
  /// Forced cluster keeps the old history ID.
  case forceKeepsHistory
  /// Rescue copies a peer of another history.
  case rescueTrustsAnyPeer
  /// Rejection from another history stops a member.
  case obeysAnyRejection
  /// Wiped member ignores the only peer that knows its former disk.
  case emptyMemberIgnoresPeer
  /// Wiped member votes before it has contacted its peers.
  case votesBeforeContact
  /// Change of members or alarms is applied before its commit is durable.
  case changeAppliedBeforeDurable
  /// Replica follows an upstream whose revision went back.
  case replicaIgnoresRestore
  /// Replica publishes a revision that no probe has confirmed.
  case replicaPublishesUnprobed
  /// Replica serves a linearizable read before the probe's revision is applied.
  case replicaGrantsAtProbe
  /// Replica responds to a write before its revision is applied.
  case replicaRespondsAtOnce
  /// Replica sends a write again after a lost connection.
  case replicaResendsWrite
  /// Replica accepts responses from another cluster.
  case replicaTrustsAnyCluster
  /// Replica serves reads and forwards writes while its watch is still being compared.
  case replicaTrustsBeforeComparison
  /// Replica serves reads and forwards writes without an open watch.
  case replicaTrustsWithoutWatch
  /// Replica trusts a watch that a proxy has kept open through a restore.
  case replicaTrustsWatchAfterOutage
  /// Replica trusts its data after an outage that has left no revision to compare.
  case replicaTrustsUncomparedData
  /// Replica compares only its last revision.
  case replicaComparesOneRevision
  /// Replica takes the missing events of a compacted revision for a restore.
  case replicaExpectsCompactedEvents
  /// Replica waits for the events of a compacted revision.
  case replicaAwaitsCompacted
  /// Replica restarts at the revision of a restore, and takes no base copy.
  case replicaForgetsRestore
  /// Replica responds to a stream's renewals in the upstream's order.
  case replicaReordersRenewals
  /// Replica waits for a frozen member.
  case replicaNeverFailsOver
  /// Replica denies clients because a second endpoint has denied it.
  case replicaObeysSecondDenial
  /// Replica closes a draining connection that has writes in flight.
  case replicaClosesAtGoAway
  /// Replica continues a base copy after a long gap between connections.
  case replicaAwaitsSuccessor
  /// Replica records its acceptance while its checkpoint is older than the probe.
  case replicaServesOldCopy
  /// Replica checks for a compaction with a read that a proxy caches.
  case replicaReadsFromCache
  /// Replica locates a compaction with a watch that a proxy attaches to another.
  case replicaSharesCompactionWatch
  /// Replica takes a base copy after every gap in its watch.
  case replicaCopiesAtGap
  /// Replica repeats a watch that has a gap before its first new revision.
  case replicaResumesWithoutProgress
  /// Replica keeps resuming a watch that falls further behind.
  case replicaResumesForever
  /// Replica takes a base copy because a proxy has passed on another watch's cancellation.
  case replicaObeysForeignCancellation
  /// Replica waits 5 s for a backlog that a proxy has dropped.
  case replicaAwaitsMergedWatch
  /// Replica misses a compaction or a denial whose code a proxy has dropped.
  case replicaTrustsProxyCode
  /// Replica reports a probe's term before its revision is applied.
  case replicaTermBeforeRevision
}

#if Mutants
  private let activeMutant = getenv("NEEDLETAIL_MUTANT").flatMap { Mutant(rawValue: String(cString: $0)) }

  func mutant(_ which: Mutant) -> Bool { activeMutant == which }
#else
  @inline(__always) func mutant(_: Mutant) -> Bool { false }
#endif
