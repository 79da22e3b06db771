// Deliberate bugs, enabled one at a time to verify that a test detects each. Without the package trait `Mutants`,
// `mutant` is the constant false and its branches are compiled out. Tests/Mutants/engine.md lists the tests.

#if Mutants
  import Glibc
#endif

enum Mutant: String, CaseIterable, Sendable {
  case durableNotPinned
  case checkpointInFlightNotPinned
  case reclaimsWithoutAsking
  case endedEpochForgotten
  case metaBeforeData
  case lastSyncMissing
  case bitmapOfTheMoment
  case oneSetOfChangedGroups
  case changedGroupsStartEmpty
  case metaNotRewritten
  case opensWithoutSync
  case transactionsUsedAgain
  case olderCheckpointTrusted
  case unfinishedCreationKept
  case failedCheckpointForgotten
  case shortSeparator
  case countsInLowestBranchOnly
  case rightSpineKeepsPrefix
  case mergeKeepsLongerPrefix
  case mergeLosesCount
  case mergeKeepsIndex
  case mergeKeepsPath
  case mergesOnce
  case keylessPagesStay
  case removalKeepsSamples
  case lastLeafTakesAnyKey
  case cursorFollowsOthers
  case replacedValueKept
  case movedRunFreed
  case movedRunLeaked
  case movedRunReborn
  case failedMoveIgnored
  case abandonedValuesKept
  case editsUnchecked
  case scrubsWithoutPin
  case redistributionKeepsSeparator
  case redistributionLosesCounts
  case redistributionKeepsPrefixes
  case replacedSampleKept
  case rangeDeletionKeepsValues
  case rangeDeletionKeepsPages
  case rangeDeletionKeepsCounts
  case rangeDeletionUnchecked
  case emptyChildOfAnyPrefix
  case appendPositionKept
  case appendsUnsorted
  case stalePlaceUsed
  case cutAfterOneCheckpoint
  case endForgottenUnderReaders
  case outsideWritebackIgnored
  case stepErrorIgnored
  case abandonedPagesReused
  case pacedSizeNotSynced
  case pacedBitmapNotSynced
  case failedCheckpointsRegionsForgotten
  case scrubsUnsyncedRegions
  case scrubsOneCheckpoint
  case scrubsStaleMeta
  case scrubsBesideCheckpoints
  case seeksWithoutPrefix
  case fingerIgnoresPrefix
  case fingerTrustsEndOfLeaf
  case equalTagProvesAbsence
  case earlierForkIgnored
  case laterForkIgnored
  case successorKeepsFork
  case removalKeepsFork
  case deepForksShifted
  case leavesNotArranged
  case movedRecordsKeepSlots
  case tagsUnchecked
  case appendsLeaveRoom
  case fingersOutliveSnapshots
  case readsVouchForEntries
  case labelsMoveFirstToLast
  case cursorIgnoresEdits
  case sharesAnyCheckpoint
  case oldPlacesForgottenEarly
  case scansFirstReaders
  case placesKeptByAbandoned
  case abandonedRenameKept
  case lastPagesGiven
  case abandonedSpillsKept
  case spillsNotAwaited
  case spillsHideDamage
  case branchSpilledBeforeChildren
  case slackIsNeeded
  case slackWhileShrinking
  case sizeNotRestated
  case widensIntoForgottenEnd
  case restartUnprotected
  case exportedLayoutIgnored
  case handoverIgnored
  case turnAlwaysResumed
  case copiesKeptAcrossTurns
  case syncNeedsRole
  case bitmapOfOpenBatch
  case layoutOfOpenBatch
  case spilledRegionsForgotten
  case commitsAfterFailedCheckpoint
  case turnEndsUnderOpenBatch
  case otherWritersNotSynced
  case visibleBeforeSync
  case visibleNotPinned
  case newestSnapshotRevealed
  case publishedOvertakesDurable
  case closeNotMarked
  case handoverAfterMark
  case olderMarkTrusted
  case markKeptAfterExit
  case grownFileNotCovered
  case lackOfPagesIgnored
  case syncThreadEndsEarly
  case copyNotSynced
  case renameNotSynced
  case freshCopyTrusted
  case copyKeepsEmptySlot
  case parentChecksumIgnored
  case rootChecksumIgnored
  case valuePassesAsPage
  case scrubsStalePages
  case olderUnsyncedCommitUsed
  case unsyncedPagesTrusted
  case unsyncedValuesTrusted
  case replacedPagesStayLive
  case unsyncedCommitOvertaken
  case oneUnsyncedMeta
  case recoveredPagesNotRewritten
  case unsyncedMetaKeptAfterFailure
  case handoverOfUnsyncedCommit
  case killedWriterNotSynced
}

#if Mutants
  private let activeMutant = getenv("NEEDLETAIL_MUTANT").flatMap { Mutant(rawValue: String(cString: $0)) }

  func mutant(_ which: Mutant) -> Bool { activeMutant == which }
#else
  @inline(__always) func mutant(_: Mutant) -> Bool { false }
#endif
