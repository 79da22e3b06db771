// Counters and states that a member's threads tell each other; all are monotone or change rarely.
import NeedletailMVCC
import NeedletailMessages
import Synchronization

package final class NodeStatus: Sendable {
  /// Every reactor reads the fields between the two paddings for every get. They share no cache line with the reference count or with
  /// the counters of commits.
  private let paddingBefore = InlineArray<16, UInt64>(repeating: 0)
  package let term = Atomic<UInt64>(1)
  /// Who leads; 0: nobody that is known of.
  package let leader = Atomic<UInt64>(0)
  /// Nobody has led for three elections' time: streams whose clients want a leader end.
  package let isLeaderless = Atomic<Bool>(false)
  package let isLearner = Atomic<Bool>(false)
  private let stateWord = Atomic<UInt8>(MemberState.bootstrapping.rawValue)
  package let requestTimeout_ns: UInt64
  package let users = UserBoard()
  package let reads = ReadGate()
  private let paddingAfter = InlineArray<16, UInt64>(repeating: 0)
  package let leaderChanges = Atomic<UInt64>(0)
  /// Highest entry that is durable.
  package let committed: Atomic<UInt64>
  /// Highest entry that readers can see.
  package let applied: Atomic<UInt64>
  /// Highest entry inside a durable checkpoint: what the log may forget.
  package let checkpointed: Atomic<UInt64>
  package let proposalsPending = Atomic<Int>(0)
  package let proposalBytesPending = Atomic<Int>(0)
  package let proposalsFailed = Atomic<UInt64>(0)
  package let checkpoints = Atomic<UInt64>(0)
  package let slowApplies = Atomic<UInt64>(0)
  /// From a group's submission to the log until it is durable; the log thread records.
  package let logWrites = LatencyHistogram(.diskSync)
  /// How long the oldest write of the log that is under way has taken.
  package let logStall_ns = Atomic<UInt64>(0)
  /// Commits of the tree, until readers see them; the apply thread records.
  package let commits = LatencyHistogram(.none)
  /// The commands of those commits, and their operations.
  package let applies = ApplyDurations()
  package let appliedOperations = OperationTotals()
  /// Operations of read-only transactions on the thread for long reads.
  package let longReadOperations = OperationTotals()
  package let storage: StorageFigures
  /// Bytes of entries that have become durable.
  package let logBytes = Atomic<UInt64>(0)
  /// Times that space was given back because a client asked; the shrink thread records.
  package let defragmentations = LatencyHistogram(.defragmentation)
  /// Snapshots that a client has taken to the end; the snapshot thread records.
  package let snapshots = LatencyHistogram(.snapshotDownload)
  /// Gets that waited off their reactor for the disk.
  package let diskWaits = Atomic<UInt64>(0)
  /// What /health has answered.
  package let healthSuccesses = Atomic<UInt64>(0)
  package let healthFailures = Atomic<UInt64>(0)
  package let healthChecks = HealthBoard()
  package let failedReadRounds = Atomic<UInt64>(0)
  /// Only a leader counts these.
  package let renewedLeases = Atomic<UInt64>(0)
  package let expiredLeases = Atomic<UInt64>(0)
  package let lateHeartbeats = Atomic<UInt64>(0)
  package let promotions = Atomic<UInt64>(0)
  /// The log cannot grow: writes are refused, reads go on.
  package let isLogFull = Atomic<Bool>(false)
  /// The tree cannot grow: applying waits.
  package let isApplyStalled = Atomic<Bool>(false)
  /// Compactions may have left something to remove: at the start, and from each compaction on until it is done.
  package let isRemoving = Atomic<Bool>(true)
  package let alarms = AlarmBoard()
  package let members = MemberBoard()
  package let tokens = TokenBoard()
  package let peers = PeerBoard()
  /// What the scrub of the tree's file has found.
  package let scrub = ScrubFigures()
  /// No further proposal is taken.
  package let isStopping = Atomic<Bool>(false)

  /// Since when the consensus thread has been applying entries itself; 0 while it is not.
  package let applyingInline_ns = Atomic<UInt64>(0)

  /// The tree's disk may be full, and then some entries of the log wait.
  package init(_ recovered: Recovered, _ options: ConsensusOptions) throws(RecoveryError) {
    requestTimeout_ns = options.requestTimeout_ns
    storage = StorageFigures(logWritten: recovered.opened.log.device.written)
    committed = Atomic(recovered.opened.handed)
    applied = Atomic(recovered.applied)
    checkpointed = Atomic(recovered.store.database.durableWords[StoreWord.appliedIndex])
    proposalsPending.store(recovered.rest.count, ordering: .relaxed)
    proposalBytesPending.store(recovered.rest.byteCount, ordering: .relaxed)
    isApplyStalled.store(!recovered.rest.isEmpty, ordering: .relaxed)
    members.show(recovered.summary.members)
    do {
      users.show(try recovered.applier.users())
      alarms.show(try recovered.applier.alarms())
    } catch { throw .store(error) }
  }

  /// Read it before `users.isEnabled`, which is current once the state is not `isCatchingUp`.
  package var state: MemberState {
    let state = MemberState(rawValue: stateWord.load(ordering: .acquiring)) ?? .failed
    let isServing = state == .voter || state == .learner
    return isServing && users.isProvisional.load(ordering: .acquiring) ? .recovering : state
  }

  /// A quorum has elected a leader, and this member follows it and serves requests.
  package var hasJoinedQuorum: Bool { leader.load(ordering: .acquiring) != 0 && (state == .voter || state == .learner) }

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
    reads.showLease(until_ns: view.leaseEnd_ns, committed: view.leaseCommitted)
    reads.isOpen.update(to: view.isSoleVoter)
  }

  func record(_ measurement: Measurement) {
    switch measurement {
    case .proposalFailed: proposalsFailed.wrappingAdd(1, ordering: .relaxed)
    case .readRound(let isRetry):
      reads.rounds.wrappingAdd(1, ordering: .relaxed)
      if isRetry { reads.repeatedRounds.wrappingAdd(1, ordering: .relaxed) }
    case .readRoundFailed: failedReadRounds.wrappingAdd(1, ordering: .relaxed)
    case .leaseRenewed: renewedLeases.wrappingAdd(1, ordering: .relaxed)
    case .leaseExpired: expiredLeases.wrappingAdd(1, ordering: .relaxed)
    case .heartbeatsLate: lateHeartbeats.wrappingAdd(UInt64(peers.all.count), ordering: .relaxed)
    case .learnerPromoted: promotions.wrappingAdd(1, ordering: .relaxed)
    case .logWrite(let ns): logWrites.record(ns, times: 1)
    case .peers(let ids): peers.keep(ids)
    case .peerActive(let id, let isActive):
      peers[id]?.isActive.store(isActive, ordering: .relaxed)
      if !isActive { peers[id]?.disconnections.wrappingAdd(1, ordering: .relaxed) }
    case .sendFailed(let id): peers[id]?.failures.wrappingAdd(1, ordering: .relaxed)
    case .roundTrip(let id, let ns): peers[id]?.roundTrips.record(ns, times: 1)
    }
  }

  /// Adds to the proposals between admission and application, or subtracts.
  func addPending(count: Int, bytes: Int) {
    proposalsPending.wrappingAdd(count, ordering: .relaxed)
    proposalBytesPending.wrappingAdd(bytes, ordering: .relaxed)
  }

  /// Whether this member leads, or is alone.
  package func leads(_ identity: StoreIdentity) -> Bool {
    reads.isOpen.load(ordering: .relaxed) || leader.load(ordering: .relaxed) == identity.memberID
  }

  deinit {
    logWrites.free()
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
