// One member: its directory, tree, log and threads, put together, started and stopped in the right order.
import Glibc
import Logging
import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages
import NeedletailRaft
import NeedletailServices
import NeedletailThreads
import NeedletailWAL

package typealias PageStoreMaker = @Sendable () throws(DatabaseError) -> any PageStore

package struct NodeOptions: Sendable {
  package var dataDirectory: String
  /// Where the log lies, if not in the data directory.
  package var walDirectory: String?
  package var database = DatabaseOptions()
  package var log = WALOptions()
  /// Another disk beneath the log, in tests.
  package var makeLogDevice: LogDeviceMaker?
  /// Another store beneath the tree, in tests.
  package var makePageStore: PageStoreMaker?
  package var checkpoint = CheckpointOptions()
  package var apply = ApplyOptions()
  package var leases = LeaseOptions()
  package var autoCompaction = AutoCompactionOptions()
  package var comparison = ComparisonOptions()
  package var consensus = ConsensusOptions()
  /// What a new directory is to be, and what this member says of itself.
  package var cluster = ClusterPlan()
  /// The majority is lost for good: this member goes on alone, with the data that it has.
  package var forcesNewCluster = false
  /// Sockets that other members connect to: the node's own from here on.
  package var peerListeners: [PeerListener] = []
  /// For those of them, and those of others, that have TLS.
  package var peerSecurity: PeerSecurity?
  /// Threads that answers go to.
  package var reactors = 1
  /// The cluster wants nothing of this member any more, and why.
  package var isExpelled: @Sendable (String) -> Void = { _ in }
  package var snapshots = SnapshotOptions()
  package var watch = WatchOptions()
  package var scrub = ScrubOptions()
  /// Read the database into the page cache after the start, if it fits.
  package var warmsCache = false
  package var shrink = ShrinkOptions()
  package var quota = QuotaOptions()
  package var member = MemberOptions()
  package var users = UserOptions()
  /// Serve the v2 API.
  package var servesV2 = false
  /// Bound of one request in bytes; etcd's default.
  package var requestLimit = 1_572_864
  /// Most operations of one transaction; etcd's default.
  package var txnOperationsMax = 128
  /// Bound of one answer in bytes.
  package var answerLimit = 1 << 30
  /// A range whose answer is larger is sent in pieces.
  package var inlineAnswerLimit = 4 << 20
  package var reads = ReadLimits()

  package init(dataDirectory: String) {
    self.dataDirectory = dataDirectory
    // The log needs the same disk, and operators watch the file's size.
    database.slack = 0
    // A reactor pins once for a whole batch, so its fence is cheap. `membarrier` would interrupt every reactor twice a commit.
    database.membarrier = false
  }
}

/// Sendable: opened, started and stopped by one thread; what others use is `server` and `status`.
package final class Node: @unchecked Sendable {
  package let directory: DataDirectory
  package let database: Database
  package let store: Store
  package let status: NodeStatus
  package let server: KVServer
  package let latch: Latch
  package let replayedEntries: UInt64
  private let consensus: ConsensusThread
  private let peerReplies: PeerReplies
  private let apply: ApplyThread
  private let checkpoints: CheckpointTrigger
  private let checkpointsAfterReplay: Bool
  private let checkpointThread: CheckpointThread
  private let shrink: ShrinkThread
  private let autoCompaction: AutoCompactionThread
  private let comparison: ComparisonThread
  private let leases: LeaseThread
  private let snapshots: SnapshotService
  private let hashes: HashService
  private let reads: LongReads
  private let passwords: PasswordThreads
  package let quota: Quota
  package let watch: WatchHub
  private let recipes: RecipeThread
  private let scrub: ScrubThread
  private let warm: WarmThread?
  private let v2: V2Service?

  /// Takes the directory's lock, opens the tree, and brings it up to the end of the log: when this returns, reads see
  /// every write that was ever acknowledged. `onFailure` is called once if the node can't go on; the process should
  /// then exit with a status other than 0.
  package init(
    _ options: NodeOptions, sink: any ReplySink, logger: Logger, onFailure: @escaping @Sendable (String) -> Void
  ) throws(RecoveryError) {
    directory = try DataDirectory(
      options.dataDirectory, log: options.walDirectory, identity: options.cluster.identity)
    let install = SnapshotInstall(directory)
    try install.finish()
    try directory.upgradeRestored()
    database = try Node.openDatabase(directory, options)
    let recovered: Recovered
    do throws(RecoveryError) {
      recovered = try Node.recover(directory, database, options, logger)
    } catch {
      // The file's lock must not outlive the failure.
      database.close()
      throw error
    }
    let (start, applier, opened) = (recovered.start, recovered.applier, recovered.opened)
    store = recovered.store
    replayedEntries = recovered.replayed
    if let torn = opened.report.torn {
      logger.warning(
        "truncated a torn tail of the write-ahead log and saved a copy; it held no acknowledged write",
        metadata: ["copy": "\(torn.copy)", "bytes": "\(torn.length)", "why": "\(torn.reason)"])
    }

    status = NodeStatus(
      term: max(1, opened.entries.hardState.term), applied: opened.handed,
      requestTimeout_ms: options.consensus.requestTimeout_ms)
    if let first = recovered.rest.first {
      status.applied.store(first.pointee.index - 1, ordering: .relaxed)
      status.proposalsPending.wrappingAdd(recovered.rest.count, ordering: .relaxed)
      status.proposalBytesPending.wrappingAdd(recovered.rest.byteCount, ordering: .relaxed)
      status.isApplyStalled.store(true, ordering: .relaxed)
      logger.error(
        "no space left for the database: log replay is paused and writes are rejected until disk space is freed",
        metadata: ["entries": "\(recovered.rest.count)"])
    }
    status.checkpointed.store(database.durableWords[StoreWord.appliedIndex], ordering: .relaxed)
    status.members.show(applier.members)
    do { status.users.show(try applier.users()) } catch { throw .store(error) }
    status.reads.isOpen.store(applier.members.config.isAlone(directory.identity.memberID), ordering: .relaxed)
    let status = status
    applier.showUsers = { status.users.show($0) }
    let clients = sink
    peerReplies = PeerReplies(clients)
    let logins = LoginSink(peerReplies)
    let sink = RecipeSink(logins)
    latch = Latch(logger) { reason in
      // Nothing more is taken: it could not be answered.
      status.isStopping.store(true, ordering: .releasing)
      onFailure(reason)
    }
    checkpoints = CheckpointTrigger(options.checkpoint)
    checkpointsAfterReplay = options.checkpoint.afterReplay
    quota = Quota(options.quota, used: applier.bytesInUse)
    do { status.alarms.show(try applier.alarms()) } catch { throw .store(error) }
    apply = ApplyThread(
      applier, status: status, sink: sink, clients: clients, latch: latch, checkpoints: checkpoints, quota: quota,
      options: options.apply, requestTimeout_ms: options.consensus.requestTimeout_ms, logger: logger)
    apply.hand(recovered.rest)
    consensus = try ConsensusThread(
      try Node.replica(opened, applier.members, directory.identity, options.consensus, logger), directory.identity,
      options: options.consensus, status: status, quota: quota, apply: apply, checkpoints: checkpoints, sink: sink,
      reactors: options.reactors, latch: latch, logger: logger)
    let consensus = consensus
    consensus.meet(
      options.peerListeners, options.peerSecurity, options.cluster, diskID: directory.identityFile.diskID)
    if let recovery = recovered.authRecovery { consensus.awaitAuthState(recovery) }
    apply.reports = consensus.reports
    peerReplies.consensus = consensus
    let physicalCompactions = apply.physicalCompactions
    let checkpoints = checkpoints
    shrink = ShrinkThread(
      database, status: status, sink: sink, latch: latch, options: options.shrink, logger: logger
    ) { checkpoints.ask() }
    let shrink = shrink
    checkpointThread = CheckpointThread(
      database, trigger: checkpoints, status: status, latch: latch, logger: logger,
      released: { physicalCompactions.release(through: $0, sink) }
    ) {
      consensus.recycleSoon()
      shrink.look()
    }
    autoCompaction = AutoCompactionThread(
      store, consensus: consensus, status: status, options: options.autoCompaction, logger: logger)
    comparison = ComparisonThread(
      store, consensus, status: status, options: options.comparison, logger: logger)
    peerReplies.comparison = comparison
    reads = LongReads(store, sink: sink)
    passwords = PasswordThreads(logins, sink: sink)
    status.tokens.setIdleTime(seconds: options.users.tokenTTL)
    do throws(MVCCError) {
      leases = try LeaseThread(
        store, status: status, consensus: consensus, sink: sink, reads: reads, latch: latch, options: options.leases,
        logger: logger)
    } catch {
      opened.log.close()
      database.close()
      throw .store(error)
    }
    apply.leases = leases
    // An entry must fit a segment.
    let requestLimit = min(options.requestLimit, opened.log.maximumPayload)
    scrub = ScrubThread(database, figures: status.scrub, options: options.scrub, logger: logger)
    warm = options.warmsCache ? WarmThread(path: database.filePath, hugePages: options.database.hugePages) : nil
    snapshots = SnapshotService(store, status: status, sink: sink, options: options.snapshots, logger: logger)
    hashes = HashService(store, status: status, sink: sink)
    watch = WatchHub(store, status: status, sink: sink, latch: latch, options: options.watch, logger: logger)
    apply.feed = watch.feed
    recipes = RecipeThread(store, status: status, sink: sink, latch: latch, logger: logger)
    v2 =
      options.servesV2
      ? V2Service(store, consensus: consensus, status: status, sink: sink, latch: latch, logger: logger) : nil
    apply.v2 = v2
    server = KVServer(
      store, status: status, consensus: consensus, leases: leases, snapshots: snapshots, watch: watch, hashes: hashes,
      reads: reads, recipes: recipes, shrink: shrink, v2: v2, member: options.member, quota: quota,
      passwords: passwords, users: options.users, requestLimit: requestLimit, txnOperationsMax: options.txnOperationsMax
    )
    recipes.server = server
    consensus.server = server
    let leases = leases
    consensus.news.leads = { leases.lead($0) }
    consensus.news.isExpelled = options.isExpelled
    let fetcher = SnapshotFetcher(install.downloadPath, consensus, logger: logger)
    consensus.news.isBehind = { fetcher.offered(by: $0) }
    peerReplies.fetcher = fetcher
    logger.info(
      "recovered",
      metadata: [
        "applied": "\(start.index)", "replayed": "\(replayedEntries)", "last": "\(opened.entries.lastIndex)",
        "log": "\(opened.log.summary)",
      ])
  }

  /// Starts the threads: from here on writes are answered.
  package func start() throws(ThreadError) {
    try checkpointThread.start()
    try shrink.start()
    try watch.start()
    try apply.start()
    try peerReplies.fetcher?.start()
    try consensus.start()
    try leases.start()
    try recipes.start()
    try v2?.start()
    try autoCompaction.start()
    try comparison.start()
    try snapshots.start()
    try hashes.start()
    try reads.start()
    try passwords.start()
    try scrub.start()
    try warm?.start()
    if replayedEntries > 0, checkpointsAfterReplay { checkpoints.ask() }
  }

  /// When it has started, and before it serves anybody: other members whose data differs from this one's, where the options ask for that.
  package func differentMembers() -> [UInt64] { comparison.differentAtStart() }

  /// The first step of a stop: calls that wait for others, perhaps for ever, are told, while reactors can still do so.
  package func endWaitingCalls() { recipes.endWaiting() }

  /// The step before: another member leads, so that clients who go elsewhere need not wait for an election.
  package func handOver() { consensus.handOver() }

  /// Call when no reactor proposes or reads any more. What was proposed is made durable, applied and answered; then the
  /// tree is checkpointed, so that the next start replays nothing.
  package func stop() {
    autoCompaction.stop()
    comparison.stop()
    recipes.stop()
    v2?.stop()
    leases.stop()
    scrub.stop()
    warm?.stop()
    snapshots.stop()
    hashes.stop()
    reads.stop()
    passwords.stop()
    peerReplies.fetcher?.stop()
    consensus.stop()
    apply.stop()
    watch.stop()
    // They hold each other.
    apply.leases = nil
    apply.v2 = nil
    apply.reports = nil
    consensus.server = nil
    consensus.news = ConsensusNews()
    peerReplies.consensus = nil
    peerReplies.fetcher = nil
    peerReplies.comparison = nil
    recipes.server = nil
    shrink.stop()
    checkpointThread.stop()
    if latch.failure == nil, !status.isApplyStalled.load(ordering: .relaxed) { _ = checkpointThread.checkpoint() }
    database.close()
    directory.close()
  }

  /// One checkpoint soon.
  package func askForCheckpoint() { checkpoints.ask() }
}
