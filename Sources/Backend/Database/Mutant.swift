// Deliberate bugs, enabled one at a time to verify that a test detects each. Without the package trait `Mutants`,
// `mutant` is the constant false and its branches are compiled out. `make mutants` reads this list, and runs only
// the tests that a case names.

#if Mutants
  import Glibc
#endif

enum Mutant: String, CaseIterable, Sendable {
  /// Durable checkpoint is not pinned.
  /// Tests: ReclaimTests.pinnedSnapshotsKeepTheirContentsWhileWritesAndCheckpointsFreePages, CrashTests,
  /// ErrorInjectionTests.aDiskFaultAtAnyIOOperationLeavesTheDatabaseRecoverable
  case durableNotPinned
  /// In-flight checkpoint is not pinned.
  /// Tests: ReclaimTests.pinnedSnapshotsKeepTheirContentsWhileWritesAndCheckpointsFreePages,
  /// CrashTests.afterACrashAtAnyDiskOperationTheDatabaseReopensAtAnIntactCheckpoint,
  /// aCrashDuringFileGrowthRecoversACheckpoint
  case checkpointInFlightNotPinned
  /// Deferred pages are reused despite pins.
  /// Tests: ReclaimTests.pinnedSnapshotsKeepTheirContentsWhileWritesAndCheckpointsFreePages
  case reclaimsWithoutAsking
  /// Pages stay pending after their snapshot ends.
  /// Tests: ReclaimTests.endingAReadSnapshotFreesThePagesThatOnlyItPinned
  case endedEpochForgotten
  /// Meta page precedes the data sync.
  /// Tests: CrashTests, ErrorInjectionTests.aDiskFaultAtAnyIOOperationLeavesTheDatabaseRecoverable
  case metaBeforeData
  /// Checkpoint omits its second sync.
  /// Tests: CrashTests, ErrorInjectionTests.aDiskFaultAtAnyIOOperationLeavesTheDatabaseRecoverable
  case lastSyncMissing
  /// Checkpoint writes the current bitmap, not its snapshot's.
  /// Tests: CrashTests.afterACrashAtAnyDiskOperationTheDatabaseReopensAtAnIntactCheckpoint,
  /// aCrashDuringFileGrowthRecoversACheckpoint
  case bitmapOfTheMoment
  /// Both bitmap areas share one change set.
  /// Tests: CrashTests.eachCopyOfTheAllocationBitmapTracksChangesSinceItsOwnLastWrite
  case oneSetOfChangedGroups
  /// Bitmap change sets start empty.
  /// Tests: CrashTests.afterACrashAtAnyDiskOperationTheDatabaseReopensAtAnIntactCheckpoint
  case changedGroupsStartEmpty
  /// Opening does not rewrite the meta page.
  /// Tests: ErrorInjectionTests.aDiskFaultAtAnyIOOperationLeavesTheDatabaseRecoverable
  case metaNotRewritten
  /// Opening does not sync.
  /// Tests: CrashTests.afterACrashAtAnyDiskOperationTheDatabaseReopensAtAnIntactCheckpoint,
  /// aCrashDuringFileGrowthRecoversACheckpoint
  case opensWithoutSync
  /// Reopening reuses transaction numbers.
  /// Tests: CrashTests.transactionNumbersAreNotReusedAfterACrash
  case transactionsUsedAgain
  /// Corrupt meta page silently selects the older checkpoint.
  /// Tests: CorruptionTests.openWithACorruptNewestMetaPageRecoversAnIntactCheckpointOrFails
  case olderCheckpointTrusted
  /// Interrupted creation is not redone.
  /// Tests: CrashTests.aCrashDuringCreationRecoversAnEmptyDatabase
  case unfinishedCreationKept
  /// Checkpoint error does not latch.
  /// Tests: ErrorInjectionTests.aDiskFaultAtAnyIOOperationLeavesTheDatabaseRecoverable
  case failedCheckpointForgotten
  /// Split separator is one byte short.
  /// Tests: ModelTests, KeyTests
  case shortSeparator
  /// Only the lowest branch's counts change.
  /// Tests: ModelTests, KeyTests.keysOfExtremeLengthsOrWithSharedPrefixesAreStoredAndDeletedAtEveryPageSize
  case countsInLowestBranchOnly
  /// Right spine's prefix is not shortened.
  /// Tests: KeyTests.everyInsertionOrderGivesAValidTree,
  /// keysOfExtremeLengthsOrWithSharedPrefixesAreStoredAndDeletedAtEveryPageSize,
  /// CorruptionTests.aPutThatShortensTheTreesKeyPrefixFailsWithoutEffectIfALeafIsCorrupt
  case rightSpineKeepsPrefix
  /// Merge keeps the longer prefix.
  /// Tests: ModelTests, KeyTests.everyInsertionOrderGivesAValidTree,
  /// keysOfExtremeLengthsOrWithSharedPrefixesAreStoredAndDeletedAtEveryPageSize
  case mergeKeepsLongerPrefix
  /// Merge loses the neighbour's count.
  /// Tests: ModelTests
  case mergeLosesCount
  /// A cursor's index ignores the entries merged in before it.
  /// Tests: MergeTests.aCursorKeepsItsPlaceAcrossItsEdits
  case mergeKeepsIndex
  /// A cursor's path ignores the children merged in before it.
  /// Tests: MergeTests.aCursorKeepsItsPlaceAcrossItsEdits
  case mergeKeepsPath
  /// A page that is still underfull after a merge stays.
  /// Tests: anUnderfullLeafMergesWithBothNeighbours
  case mergesOnce
  /// A shrink does not move empty leaves, or branches with one child.
  /// Tests: shrinkingTheFileSucceedsWhenDeletionsHaveLeftPagesWithoutKeysInATree
  case keylessPagesStay
  /// Removing a separator leaves the branch's samples.
  /// Tests: MergeTests.aCursorKeepsItsPlaceAcrossItsEdits
  case removalKeepsSamples
  /// The previous edit's leaf takes keys beyond its last.
  /// Tests: MergeTests.aCursorKeepsItsPlaceAcrossItsEdits
  case lastLeafTakesAnyKey
  /// A cursor moves to another cursor's edit.
  /// Tests: UpdateCursorTests.randomCursorMovesAndEditsMatchASortedArray
  case cursorFollowsOthers
  /// Replaced overflow values leak.
  /// Tests: ReclaimTests.pinnedSnapshotsKeepTheirContentsWhileWritesAndCheckpointsFreePages
  case replacedValueKept
  /// A moved run's first entry still frees it.
  /// Tests: MovedRunTests.publishedAndNewRunsHaveOneOwnerAfterAMove
  case movedRunFreed
  /// A moved run gets no new owner.
  /// Tests: MovedRunTests.publishedAndNewRunsHaveOneOwnerAfterAMove
  case movedRunLeaked
  /// A moved run counts as no older than its new leaf.
  /// Tests: MovedRunTests.aReaderFromBeforeTheMoveKeepsARunThatItsNewOwnerFrees, StoreCrashTests
  case movedRunReborn
  /// A batch is published after half of a move.
  /// Tests: MovedRunTests.anErrorDuringAMoveFailsTheBatchEvenIfItIsIgnored
  case failedMoveIgnored
  /// Abandoned batch leaks overflow pages.
  /// Tests: ReclaimTests.pinnedSnapshotsKeepTheirContentsWhileWritesAndCheckpointsFreePages
  case abandonedValuesKept
  /// Pages are copied without checksum verification.
  /// Tests: CorruptionTests.aPutOrDeleteInALeafPageWithABadChecksumThrowsACorruptionError
  case editsUnchecked
  /// Scrub reads without a pin.
  /// Tests: ScrubTests.aScrubDuringConcurrentWritesRaisesNoFalseAlarmAndLaterFindsAFlippedBit
  case scrubsWithoutPin
  /// Redistribution keeps the old separator.
  /// Tests: ModelTests, KeyTests, FillTests.randomInsertionsKeepLeavesOverThreeQuartersFull, CrashTests,
  /// ReclaimTests.pinnedSnapshotsKeepTheirContentsWhileWritesAndCheckpointsFreePages
  case redistributionKeepsSeparator
  /// Redistribution keeps the old counts.
  /// Tests: ModelTests, KeyTests, FillTests.randomInsertionsKeepLeavesOverThreeQuartersFull,
  /// CrashTests.afterACrashAtAnyDiskOperationTheDatabaseReopensAtAnIntactCheckpoint
  case redistributionLosesCounts
  /// Redistribution keeps the old prefixes.
  /// Tests: ModelTests, KeyTests, StructureTests
  case redistributionKeepsPrefixes
  /// Replaced separator keeps its sample.
  /// Tests: FillTests.randomInsertionsKeepLeavesOverThreeQuartersFull
  case replacedSampleKept
  /// Range deletion leaks overflow pages.
  /// Tests: DeleteRangeTests, ModelTests,
  /// ReclaimTests.pinnedSnapshotsKeepTheirContentsWhileWritesAndCheckpointsFreePages,
  /// CrashTests.afterACrashAtAnyDiskOperationTheDatabaseReopensAtAnIntactCheckpoint
  case rangeDeletionKeepsValues
  /// Range deletion leaks subtrees.
  /// Tests: DeleteRangeTests, ModelTests,
  /// ReclaimTests.pinnedSnapshotsKeepTheirContentsWhileWritesAndCheckpointsFreePages,
  /// CrashTests.afterACrashAtAnyDiskOperationTheDatabaseReopensAtAnIntactCheckpoint
  case rangeDeletionKeepsPages
  /// Range deletion keeps upper branches' counts.
  /// Tests: DeleteRangeTests.rangeDeletionsOfAnyLengthRemoveExactlyTheirKeys,
  /// consecutiveRangeDeletionsDoNotAccumulateSparsePages
  case rangeDeletionKeepsCounts
  /// Range deletion trusts unverified pages.
  /// Tests: DeleteRangeTests.aRangeDeletionOverACorruptPageRemovesNothing
  case rangeDeletionUnchecked
  /// Empty child's prefix ignores its fence keys.
  /// Tests: ModelTests
  case emptyChildOfAnyPrefix
  /// Append uses a stale path.
  /// Tests: ShortcutTests.appendsAndPutsThatReuseALookupsPositionStoreTheSameDataAsADictionary
  case appendPositionKept
  /// Append accepts unsorted keys.
  /// Tests: FillTests.appendingToATreeRejectsAKeyThatIsNotGreaterThanItsLastKey
  case appendsUnsorted
  /// Put uses a stale position.
  /// Tests: ShortcutTests.appendsAndPutsThatReuseALookupsPositionStoreTheSameDataAsADictionary
  case stalePlaceUsed
  /// Truncation follows one checkpoint, not two.
  /// Tests: ShrinkTests.aShrunkFileIsRecoverableFromEitherMetaPage
  case cutAfterOneCheckpoint
  /// Shrinking drops pinned pages.
  /// Tests: ShrinkTests.shrinkDoesNotTruncateTheFileWhileAReaderPinsPagesAtItsEnd
  case endForgottenUnderReaders
  /// Folio that another process has synced still counts as dirty.
  /// Tests: FolioTests.smallWritesAvoidMmapAfterAnotherDescriptorsFdatasyncHasCleanedTheirFolio,
  /// aFolioIsWrittenThroughMmapOnlyWhileAtLeastHalfOfItsBlocksAreDirty
  case outsideWritebackIgnored
  /// Paced checkpoint continues after a failed step.
  /// Tests: PacedCheckpointTests.aWritebackErrorInAnIncrementalCheckpointFailsItAndAllLaterWrites
  case stepErrorIgnored
  /// Batch reuses an abandoned batch's memory as published pages.
  /// Tests: ModelTests, CrashTests.afterACrashAtAnyDiskOperationTheDatabaseReopensAtAnIntactCheckpoint
  case abandonedPagesReused
  /// Paced checkpoint does not sync the file's size.
  /// Tests: PacedCheckpointTests.anIncrementallySyncedCheckpointOfAGrowingFileSurvivesPowerLoss
  case pacedSizeNotSynced
  /// Paced checkpoint does not sync its bitmap pages.
  /// Tests: PacedCheckpointTests.anIncrementallySyncedCheckpointOfAGrowingFileSurvivesPowerLoss
  case pacedBitmapNotSynced
  /// Regions of a checkpoint that found no space count as synced.
  /// Tests: PacedCheckpointTests.pagesOfACheckpointThatHitAFullDiskAreSyncedByTheNextOne
  case failedCheckpointsRegionsForgotten
  /// Scrub causes writeback.
  /// Tests: ScrubTests.aScrubDefersUnsyncedPagesUntilAfterTheirCheckpoint
  case scrubsUnsyncedRegions
  /// Scrub skips the older checkpoint.
  /// Tests: ScrubTests.aScrubDetectsCorruptMetaAndBitmapPages
  case scrubsOneCheckpoint
  /// Scrub accepts a stale meta page.
  /// Tests: ScrubTests.aScrubDetectsALostWriteOfAMetaPage
  case scrubsStaleMeta
  /// Scrub reads bitmaps without the checkpoint lock.
  /// Tests: ScrubTests.aScrubDuringConcurrentWritesRaisesNoFalseAlarmAndLaterFindsAFlippedBit
  case scrubsBesideCheckpoints
  /// Seek ignores the leaf's prefix.
  /// Tests: CursorTests.aReusedCursorSeeksToTheSameKeysAsASearchOfASortedArray
  case seeksWithoutPrefix
  /// A finger ignores the prefix of its leaf.
  /// Tests: FingerTests.aKeyOfAnotherLeafIsFoundAfterKeysInOrder
  case fingerIgnoresPrefix
  /// A finger accepts a place at either end of its leaf.
  /// Tests: FingerTests.aKeyOfAnotherLeafIsFoundAfterKeysInOrder
  case fingerTrustsEndOfLeaf
  /// A get tries only the first entry with its tag.
  /// Tests: LeafSearchTests.everySearchOfAnEditedLeafAgreesWithALinearOne
  case equalTagProvesAbsence
  /// A search ignores that the key may belong before an earlier fork.
  /// Tests: LeafSearchTests.everySearchOfAnEditedLeafAgreesWithALinearOne
  case earlierForkIgnored
  /// A search ignores that the key may belong after a later fork.
  /// Tests: LeafSearchTests.everySearchOfAnEditedLeafAgreesWithALinearOne
  case laterForkIgnored
  /// An insertion leaves the next entry's fork.
  /// Tests: LeafSearchTests.everySearchOfAnEditedLeafAgreesWithALinearOne
  case successorKeepsFork
  /// A removal leaves the next entry's fork.
  /// Tests: LeafSearchTests.everySearchOfAnEditedLeafAgreesWithALinearOne
  case removalKeepsFork
  /// A new prefix shifts forks at the greatest depth too.
  /// Tests: LeafSearchTests.aLeafStaysValidUnderAnyNewPrefix
  case deepForksShifted
  /// Records are written in the order of their insertion.
  /// Tests: LeafLayoutTests.writtenRecordsLieWhereTheParentExpectsThem
  case leavesNotArranged
  /// The first entry keeps its offset when records move.
  /// Tests: LeafModelTests.readsAndEditsMatchASortedMap
  case movedRecordsKeepSlots
  /// The tests of each entry ignore tags and forks.
  /// Tests: LeafLayoutTests.aWrongTagOrForkWithAValidChecksumIsRejected
  case tagsUnchecked
  /// Ascending keys leave the room that a longer prefix has freed.
  /// Tests: FillTests.sortedPathsFillTheirLeaves
  case appendsLeaveRoom
  /// A reader keeps its last leaf in a new snapshot.
  /// Tests: FingerTests.aNewSnapshotForgetsTheLeafEvenIfItsRootHasTheSameNumber
  case fingersOutliveSnapshots
  /// A writer trusts a leaf that only a read has verified.
  /// Tests: FirstReadTests.aForgedLeafThatAReaderHasAcceptedIsStillRejectedByEverythingElse
  case readsVouchForEntries
  /// Long-key labels move in the wrong order.
  /// Tests: LongKeyTests.longKeysStayOrderedAfterManyInsertionsBetweenTheSameTwoKeys
  case labelsMoveFirstToLast
  /// Update cursor ignores page edits.
  /// Tests: UpdateCursorTests
  case cursorIgnoresEdits
  /// Durable update shares a checkpoint that predates it.
  /// Tests: SharedCheckpointTests
  case sharesAnyCheckpoint
  /// Old mapping is removed while in use.
  /// Tests: ManyDatabasesTests
  case oldPlacesForgottenEarly
  /// Writer checks only 32 reader slots.
  /// Tests: ManyReadersTests.thousandsOfReadersKeepTheirOwnSnapshots
  case scansFirstReaders
  /// Failed update's tree handle finds another tree.
  /// Tests: ManyTreesTests.treesMatchInMemoryDictionariesAfterRandomCreationsEditsAndDrops
  case placesKeptByAbandoned
  /// A handle of the new name outlives a failed update's rename.
  /// Tests: RenameTests.anAbortedRenameLeavesTheOldNameAndNoHandleOfTheNew
  case abandonedRenameKept
  /// Growth consumes pages reserved for deletions.
  /// Tests: FullFileTests
  case lastPagesGiven
  /// Abandoned batch leaks spilled pages.
  /// Tests: CrashTests.aCrashWhileEvictingUncommittedPagesRecoversToAnIntactCheckpoint,
  /// ReclaimTests.pinnedSnapshotsKeepTheirContentsWhileWritesAndCheckpointsFreePages
  case abandonedSpillsKept
  /// Batch is published before its spill completes.
  /// Tests: ErrorInjectionTests.anIOErrorWhileEvictingUncommittedPagesLeavesTheDatabaseRecoverable
  case spillsNotAwaited
  /// Pages after a spill skip verification.
  /// Tests: LargeBatchTests.aTransactionStillDetectsCorruptLeavesAfterSpillingDirtyPagesToDisk
  case spillsHideDamage
  /// A spilled branch refers to a dirty page.
  /// Tests: MergeTests.aCursorKeepsItsPlaceAcrossItsEdits
  case branchSpilledBeforeChildren
  /// Batch fails without space for slack.
  /// Tests: SlackTests.overwritesSucceedOnAFullDiskAlthoughExtraFreeSpaceCannotBePreallocated
  case slackIsNeeded
  /// Slack is added while shrinking.
  /// Tests: SlackTests.shrinkingTheFileReleasesPreallocatedFreeSpaceDespiteConcurrentWrites
  case slackWhileShrinking
  /// Opening trusts a size that a failed sync has lost.
  /// Tests: ErrorInjectionTests.reopeningRestoresAFileSizeLostByAFailedSync
  case sizeNotRestated
  /// Long value overwrites bitmap pages during a shrink.
  /// Tests: LongValueTests.aCrashAfterPuttingAMultiMegabyteValueDuringFileShrinkingLeavesAConsistentFile
  case widensIntoForgottenEnd
  /// Restarted writer reuses pages of pinned snapshots.
  /// Tests: SharedReadingTests.aPinnedSnapshotOfUnsyncedCommitsSurvivesWriterCrashes
  case restartUnprotected
  /// Restarted writer puts bitmap pages into a pinned value.
  /// Tests: SharedReadingTests.aPinnedUnsyncedLongValueStaysReadableAfterAWriterCrash
  case exportedLayoutIgnored
  /// Next writer reuses pages that the previous one kept for readers.
  /// Tests: TurnTests.pinnedSnapshotsStayUnchangedWhileAlternatingWritersCommitAbortOrCrash
  case handoverIgnored
  /// Writer continues from its own state after another has written.
  /// Tests: TurnTests.alternatingWritersCommitConsecutiveTransactionsThatAllOfThemSee
  case turnAlwaysResumed
  /// Writer edits its own old copy of a page that another has written since.
  /// Tests: TurnTests.aWriterSeesOtherWritersCommitsEvenWhenTheyReuseTheSamePages
  case copiesKeptAcrossTurns
  /// Sync is rejected inside an update.
  /// Tests: OverlapTests.syncDoesNotBlockWhileCloseAndShrinkWaitForAnOpenWriteTransaction
  case syncNeedsRole
  /// Checkpoint frees the pages that an open update has replaced.
  /// Tests: OverlapTests.crashRecoveryFromACheckpointBegunMidTransactionShowsNoUncommittedChanges
  case bitmapOfOpenBatch
  /// Checkpoint records an open update's layout.
  /// Tests: OverlapTests.crashRecoveryFromACheckpointBegunMidTransactionShowsNoUncommittedChanges
  case layoutOfOpenBatch
  /// Pages that were spilled before a checkpoint count as synced.
  /// Tests: PacedCheckpointTests.aTransactionThatSpansACheckpointBecomesDurableOnlyAtTheNextCheckpoint
  case spilledRegionsForgotten
  /// Open update commits after a checkpoint has failed.
  /// Tests: OverlapTests.anUpdateInProgressWhenASyncFailsThrowsAndWritesNothingMoreToDisk
  case commitsAfterFailedCheckpoint
  /// Checkpoint ends the turn of an open update.
  /// Tests: TurnTests.aSyncMakesAnotherWritersCommitsDurableEvenWhileThatWriterHoldsTheWriteLock
  case turnEndsUnderOpenBatch
  /// Sync ignores another process's commits.
  /// Tests: TurnTests.aSyncMakesAnotherWritersCommitsDurableEvenWhileThatWriterHoldsTheWriteLock
  case otherWritersNotSynced
  /// Readers see a durable commit before its sync.
  /// Tests: VisibilityTests
  case visibleBeforeSync
  /// Pages of the visible snapshot are reused during a sync.
  /// Tests: VisibilityTests
  case visibleNotPinned
  /// Checkpoint reveals a commit that it does not contain.
  /// Tests: VisibilityTests
  case newestSnapshotRevealed
  /// A commit that is not durable reveals an unsynced durable one.
  /// Tests: VisibilityTests
  case publishedOvertakesDurable
  /// Every open uses a range of transaction numbers.
  /// Tests: CleanCloseTests
  case closeNotMarked
  /// The next writer adopts a checkpoint without clearing its mark of a clean close.
  /// Tests: CleanCloseTests
  case handoverAfterMark
  /// Numbers continue although the newer meta page is invalid.
  /// Tests: CleanCloseTests
  case olderMarkTrusted
  /// Write after the exit handler keeps the mark of a clean close.
  /// Tests: CleanCloseTests
  case markKeptAfterExit
  /// The verified bits do not grow with the file.
  /// Tests: AllocationTests.theVerifiedBitsFollowAFileThatThisOrAnotherWriterGrows
  case grownFileNotCovered
  /// An update whose pages did not fit in memory can commit.
  /// Tests: AllocationTests.anUpdateWhosePagesDidNotFitIsRolledBackEvenIfItCatchesTheError
  case lackOfPagesIgnored
  /// An update during a background sync is never synced.
  /// Tests: SyncIntervalTests.anUpdateDuringASyncIsSyncedOneIntervalLater
  case syncThreadEndsEarly
  /// A converted file is renamed before it is synced.
  /// Tests: ConversionCrashTests.aKillOrAPowerFailureAtAnyStepLosesNothing
  case copyNotSynced
  /// A conversion does not sync the directory.
  /// Tests: ConversionCrashTests.aKillOrAPowerFailureAtAnyStepLosesNothing
  case renameNotSynced
  /// The next writer of a converted file does not sync the directory.
  /// Tests: ConversionCrashTests.theNextWriterSyncsTheDirectoryIfTheConverterMayNotHave
  case freshCopyTrusted
  /// One meta page of a converted file names an empty database.
  /// Tests: ConversionCrashTests.eitherMetaPageOfANewCopyHasAllEntries
  case copyKeepsEmptySlot
  /// A read does not compare a page with its parent's checksum.
  /// Tests: LostWriteTests.eachLostPageWriteIsAnErrorThatNamesThePage
  case parentChecksumIgnored
  /// A read does not compare a root with the meta page's checksum.
  /// Tests: LostWriteTests.eachLostPageWriteIsAnErrorThatNamesThePage
  case rootChecksumIgnored
  /// A verified value counts as a verified tree page.
  /// Tests: ValueSizeTests.aValueThatBeginsLikeAPageNeverCountsAsAVerifiedPage
  case valuePassesAsPage
  /// A scrub does not compare a page with its parent's checksum.
  /// Tests: LostWriteTests.eachLostPageWriteIsAnErrorThatNamesThePage
  case scrubsStalePages
  /// An unsynced commit takes precedence over a later checkpoint.
  /// Tests: UnsyncedCommitTests.aLaterCheckpointTakesPrecedence
  case olderUnsyncedCommitUsed
  /// Recovery accepts an old version of an unsynced commit's page.
  /// Tests: UnsyncedCommitTests.aCommitThatLacksAnyOfItsPagesIsIgnored
  case unsyncedPagesTrusted
  /// Recovery does not verify an unsynced commit's large values.
  /// Tests: UnsyncedCommitTests.aCommitThatLacksAnyOfItsPagesIsIgnored
  case unsyncedValuesTrusted
  /// Recovery leaks the pages that an unsynced commit has replaced.
  /// Tests: UnsyncedCommitTests.theCommitMakesNoSyncAndAReaderFindsItWithoutWriting
  case replacedPagesStayLive
  /// A later commit frees an unsynced commit's pages without taking its place.
  /// Tests: UnsyncedCommitTests.laterCommitsOfAnotherKindDoNotLoseIt
  case unsyncedCommitOvertaken
  /// The unsynced meta pages do not alternate.
  /// Tests: UnsyncedCommitTests.aWriteOfTheMetaPageThatIsCutOffLeavesThePreviousCommit
  case oneUnsyncedMeta
  /// Recovery takes a cached page for a written one.
  /// Tests: UnsyncedCommitTests.recoveryWritesThePagesAgainThatAnUnreportedErrorKeptFromTheDisk
  case recoveredPagesNotRewritten
  /// An unsynced commit outlives a failed sync.
  /// Tests: UnsyncedCommitTests.aFailedSyncGivesUpTheUnsyncedCommits
  case unsyncedMetaKeptAfterFailure
  /// A handover counts after a later unsynced commit.
  /// Tests: TurnTests.theNextWriterContinuesFromAKilledWritersUnsyncedCommit
  case handoverOfUnsyncedCommit
  /// A sync omits the commits of a killed writer.
  /// Tests: TurnTests.aSyncMakesAKilledWritersCommitsDurable
  case killedWriterNotSynced
  /// An unsynced commit shares pages with a checkpoint before its own.
  /// Tests: UnsyncedCommitTests.aCommitSurvivesTheLostMetaPageOfItsCheckpoint
  case lostCheckpointIgnored
  /// A shrink copies a value that it has not verified.
  /// Tests: LostWriteTests.aShrinkDoesNotGiveALostValueANewChecksum
  case movedValuesUnchecked
  /// The writer encodes with the dictionary of an aborted update.
  /// Tests: CompressedTreeTests.theWriterForgetsTheDictionaryOfAnAbortedUpdate
  case abandonedRecordKept
  /// A dictionary stays in use after another has taken its number.
  /// Tests: CompressedTreeTests.eachSnapshotUsesItsOwnDictionaryAfterATreeIsClearedAndTrainedAgain
  case dictionaryKeptByNumber
  /// A tree trains although the commit then has no space.
  /// Tests: TrainingFaultTests.aPutThatFitsOnlyWithoutADictionarySucceedsAndTheTreeTrainsOnceThereIsSpace
  case dictionaryTakesLastPages
}

#if Mutants
  private let activeMutant = getenv("NEEDLETAIL_MUTANT").flatMap { Mutant(rawValue: String(cString: $0)) }

  func mutant(_ which: Mutant) -> Bool { activeMutant == which }
#else
  @inline(__always) func mutant(_: Mutant) -> Bool { false }
#endif
