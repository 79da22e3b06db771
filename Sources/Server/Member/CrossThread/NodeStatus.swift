// Counters and states that a member's threads share. All are monotonic or change rarely.
import NeedletailMVCC
import NeedletailMessages
import Synchronization

package final class NodeStatus: Sendable {
  /// Every reactor reads the fields between the two paddings for every get. They share no cache line with the reference count or with
  /// the counters of commits.
  private let paddingBefore = InlineArray<16, UInt64>(repeating: 0)
  let appliedTerms = AppliedTerms()
  /// The leader's ID, or 0 if none is known.
  package let leader = Atomic<UInt64>(0)
  /// There has been no leader for three election timeouts. Streams that require a leader end.
  package let isLeaderless = Atomic<Bool>(false)
  package let isLearner = Atomic<Bool>(false)
  /// See `Lifecycle.isSoleVoter`.
  package let isSoleVoter = Atomic<Bool>(true)
  /// See `ReadPath.onlyMember`.
  package let isOnlyMember = Atomic<Bool>(true)
  /// See `MemberState.admission`.
  package let learnerReads = Atomic<Bool>(false)
  /// See `MemberState.diverged`. The comparison thread writes it, and then wakes the core.
  package let isDiverged: Atomic<Bool>
  private let stateWord = Atomic<UInt8>(MemberState.bootstrapping.rawValue)
  package let requestTimeout_ns: UInt64
  package let users = UserBoard()
  package let reads = ReadGate()
  private let paddingAfter = InlineArray<16, UInt64>(repeating: 0)
  /// Raft's current term. Response headers have the applied term instead.
  package let term = Atomic<UInt64>(1)
  package let leaderChanges = Atomic<UInt64>(0)
  /// The highest committed entry.
  package let committed: Atomic<UInt64>
  /// The highest entry that readers can see.
  package let applied: Atomic<UInt64>
  /// The highest entry in a durable checkpoint. The WAL may drop the entries up to it.
  package let checkpointed: Atomic<UInt64>
  package let proposalsPending = Atomic<Int>(0)
  package let proposalBytesPending = Atomic<Int>(0)
  package let proposalsFailed = Atomic<UInt64>(0)
  package let checkpoints = Atomic<UInt64>(0)
  package let slowApplies = Atomic<UInt64>(0)
  /// The time from a WAL group's submission until it is durable. The consensus thread records.
  package let logWrites = LatencyHistogram(.diskSync)
  /// The age of the oldest WAL write in flight.
  package let logStall_ns = Atomic<UInt64>(0)
  /// The duration of database commits, up to publication. The apply thread records.
  package let commits = LatencyHistogram(.none)
  /// The commands of those commits, and their operations.
  package let applies = ApplyDurations()
  package let appliedOperations = OperationTotals()
  /// Operations of read-only transactions on the thread for long reads.
  package let longReadOperations = OperationTotals()
  package let storage: StorageMetrics
  /// Bytes of committed entries.
  package let logBytes = Atomic<UInt64>(0)
  /// The duration of defragmentations that clients requested. The shrink thread records.
  package let defragmentations = LatencyHistogram(.defragmentation)
  /// The duration of completed snapshot downloads by clients. The snapshot thread records.
  package let snapshots = LatencyHistogram(.snapshotDownload)
  /// The results of /health.
  package let healthSuccesses = Atomic<UInt64>(0)
  package let healthFailures = Atomic<UInt64>(0)
  package let healthChecks = HealthBoard()
  package let failedReadRounds = Atomic<UInt64>(0)
  package let readIndexWaits = LatencyHistogram(.roundTrip)
  package let readApplyWaits = LatencyHistogram(.roundTrip)
  /// Only a leader counts these.
  package let readLeaseHolders = Atomic<Int>(0)
  package let expiredReadLeases = Atomic<UInt64>(0)
  package let commitDelays = LatencyHistogram(.roundTrip)
  package let renewedLeases = Atomic<UInt64>(0)
  package let expiredLeases = Atomic<UInt64>(0)
  package let isPublished = Atomic(false)
  package let lateHeartbeats = Atomic<UInt64>(0)
  package let promotions = Atomic<UInt64>(0)
  package let hasHistoryID: Atomic<Bool>
  /// The WAL's disk is full. Writes are rejected, and reads continue.
  package let isLogFull = Atomic<Bool>(false)
  /// The database's disk is full, so applying is paused.
  package let isApplyStalled = Atomic<Bool>(false)
  /// Compacted rows may remain to be removed. Set at startup, and from each compaction until its removal ends.
  package let isRemoving = Atomic<Bool>(true)
  package let alarms = AlarmBoard()
  package let members = MemberBoard()
  package let tokens = TokenBoard()
  package let peers = PeerBoard()
  /// Nil on a member.
  package let replica: ReplicaBoard?
  /// The results of the database file's scrub.
  package let scrub = ScrubMetrics()
  /// The background comparisons that had a result, and the members whose hash differed in the last.
  package let hashComparisons = Atomic<UInt64>(0)
  package let hashMismatches = Atomic<Int>(0)
  /// No more proposals are admitted.
  package let isStopping = Atomic<Bool>(false)

  /// When the consensus thread began to apply entries itself. 0 while it is not applying.
  package let applyingInline_ns = Atomic<UInt64>(0)

  /// If the database's disk is full, some recovered entries are still pending.
  package init(_ recovered: some OpenedStore, _ options: ConsensusOptions) throws(RecoveryError) {
    requestTimeout_ns = options.requestTimeout_ns
    storage = StorageMetrics(logWritten: recovered.log?.device.written)
    committed = Atomic(max(recovered.applied, recovered.rest.lastIndex))
    applied = Atomic(recovered.applied)
    hasHistoryID = Atomic(recovered.hasHistoryID)
    isDiverged = Atomic(recovered.isDiverged)
    replica = recovered.store.isReplica ? ReplicaBoard() : nil
    checkpointed = Atomic(recovered.store.database.durableWords[StoreWord.appliedIndex])
    proposalsPending.store(recovered.rest.count, ordering: .relaxed)
    proposalBytesPending.store(recovered.rest.byteCount, ordering: .relaxed)
    isApplyStalled.store(!recovered.rest.isEmpty, ordering: .relaxed)
    members.show(recovered.applier.members)
    do {
      users.show(try recovered.applier.users())
      alarms.show(try recovered.applier.alarms())
      appliedTerms.record(try recovered.applier.applied().term, since: 0)
    } catch { throw .store(error) }
  }

  /// See `AppliedTerms`.
  @inline(never) package func appliedTerm(atRevision revision: UInt64) -> UInt64 { appliedTerms.term(at: revision) }

  /// Read this before `users.isEnabled`. That flag is up to date only if the state is not `isCatchingUp`.
  package var state: MemberState {
    let state = MemberState(rawValue: stateWord.load(ordering: .acquiring)) ?? .failed
    guard state == .voter || state == .learner else { return state }
    if users.isProvisional.load(ordering: .acquiring) { return .recovering }
    return isDiverged.load(ordering: .acquiring) ? .diverged : state
  }

  /// The one rule for serving a linearizable read. Call it after the read has arrived, and before its snapshot is pinned.
  @inline(__always) package func readPath(boot_ns: @autoclosure () -> UInt64) -> ReadPath {
    if isOnlyMember.load(ordering: .acquiring) { return .onlyMember }
    return reads.leaseCovers(applied: applied.load(ordering: .acquiring), boot_ns: boot_ns) ? .lease : .round
  }

  /// A quorum has elected a leader, and this member follows it and serves requests. A replica needs no leader.
  package var hasJoinedQuorum: Bool {
    (leader.load(ordering: .acquiring) != 0 || replica != nil) && [.voter, .learner, .diverged].contains(state)
  }

  /// Why the member's data cannot be trusted, for the health checks. Nil if no corruption is known.
  package var corruption: String? {
    guard isDiverged.load(ordering: .acquiring) else { return scrub.healthProblem }
    return "CORRUPT: this member's data differs from that of a quorum"
  }

  /// Words that every reactor reads are written only when they change.
  func publish(_ view: MemberView) {
    if term.load(ordering: .relaxed) != view.term { term.store(view.term, ordering: .relaxed) }
    if stateWord.load(ordering: .relaxed) != view.state.rawValue {
      stateWord.store(view.state.rawValue, ordering: .releasing)
    }
    if leader.load(ordering: .relaxed) != view.leader {
      if view.leader != 0 { leaderChanges.wrappingAdd(1, ordering: .relaxed) }
      leader.store(view.leader, ordering: .releasing)
    }
    isLeaderless.update(to: view.isLeaderless)
    isLearner.update(to: view.isLearner)
    isLogFull.update(to: view.isLogFull)
    logStall_ns.store(view.logStall_ns, ordering: .relaxed)
    reads.publishLease(until_ns: view.leaseEnd_ns, floor: view.leaseFloor)
    readLeaseHolders.store(view.leaseHolders, ordering: .relaxed)
    learnerReads.update(to: view.learnerReads)
    isSoleVoter.update(to: view.isSoleVoter)
    isOnlyMember.update(to: view.isOnlyMember)
  }

  func record(_ measurement: Measurement) {
    switch measurement {
    case .proposalFailed: proposalsFailed.wrappingAdd(1, ordering: .relaxed)
    case .readRound(let isRetry):
      reads.rounds.wrappingAdd(1, ordering: .relaxed)
      if isRetry { reads.repeatedRounds.wrappingAdd(1, ordering: .relaxed) }
    case .readRoundFailed: failedReadRounds.wrappingAdd(1, ordering: .relaxed)
    case .readIndexWait(let ns): readIndexWaits.record(ns, times: 1)
    case .readsConfirmed(let ticket, let at_ns): reads.confirmations.add(ticket, at_ns: at_ns)
    case .readsGranted(let ticket, let at_ns): reads.grants.add(ticket, at_ns: at_ns)
    case .readApplyWait(let ns): readApplyWaits.record(ns, times: 1)
    case .readLeaseExpired: expiredReadLeases.wrappingAdd(1, ordering: .relaxed)
    case .commitDelay(let ns): commitDelays.record(ns, times: 1)
    case .leaseRenewed: renewedLeases.wrappingAdd(1, ordering: .relaxed)
    case .leaseExpired: expiredLeases.wrappingAdd(1, ordering: .relaxed)
    case .published: isPublished.store(true, ordering: .relaxed)
    case .heartbeatsLate: lateHeartbeats.wrappingAdd(UInt64(peers.all.count), ordering: .relaxed)
    case .learnerPromoted: promotions.wrappingAdd(1, ordering: .relaxed)
    case .historyKnown: hasHistoryID.store(true, ordering: .relaxed)
    case .logWrite(let ns): logWrites.record(ns, times: 1)
    case .peers(let ids): peers.keep(ids)
    case .peerActive(let id, let isActive):
      peers[id]?.isActive.store(isActive, ordering: .relaxed)
      if !isActive { peers[id]?.disconnections.wrappingAdd(1, ordering: .relaxed) }
    case .sendFailed(let id): peers[id]?.failures.wrappingAdd(1, ordering: .relaxed)
    case .receivingSnapshot(let id, let isActive): peers[id]?.isReceivingSnapshot.store(isActive, ordering: .relaxed)
    case .roundTrip(let id, let ns): peers[id]?.roundTrips.record(ns, times: 1)
    }
  }

  /// Adjusts the totals of proposals that are admitted but not yet applied. The arguments may be negative.
  func addPending(count: Int, bytes: Int) {
    proposalsPending.wrappingAdd(count, ordering: .relaxed)
    proposalBytesPending.wrappingAdd(bytes, ordering: .relaxed)
  }

  /// Whether this member is the leader or the sole voter.
  package func leads(_ identity: StoreIdentity) -> Bool {
    isSoleVoter.load(ordering: .relaxed) || leader.load(ordering: .relaxed) == identity.memberID
  }

  deinit {
    logWrites.free()
    readIndexWaits.free()
    readApplyWaits.free()
    commitDelays.free()
    commits.free()
    applies.free()
    appliedOperations.free()
    longReadOperations.free()
    defragmentations.free()
    snapshots.free()
  }
}

extension Atomic where Value == Bool {
  fileprivate func update(to value: Bool) {
    if load(ordering: .relaxed) != value { store(value, ordering: .sequentiallyConsistent) }
  }
}
