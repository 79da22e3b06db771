// One member: its directory, tree, log and threads, put together, started and stopped in the right order.
import Logging
import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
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
  package let server: KVServer
  package let watch: WatchHub
  package let replayedEntries: UInt64
  private let context: ServiceContext
  private let consensus: ConsensusThread
  private let comparison: ComparisonThread
  private let checkpoints: CheckpointTrigger
  private let checkpointThread: CheckpointThread
  /// In the order in which they start. They stop in reverse, so each can rely on those before it.
  private let threads: [any Service]

  package var store: Store { context.store }
  package var database: Database { store.database }
  package var status: NodeStatus { context.status }
  package var quota: Quota { context.quota }
  package var latch: Latch { context.latch }

  /// Takes the directory's lock, opens the tree, and brings it up to the end of the log: when this returns, reads see
  /// every write that was ever acknowledged. `onFailure` is called once if the node can't go on; the process should
  /// then exit with a status other than 0.
  package init(
    _ options: NodeOptions, sink clients: any ReplySink, logger: Logger, onFailure: @escaping @Sendable (String) -> Void
  ) throws(RecoveryError) {
    let signal = try Signal()
    directory = try DataDirectory(options.dataDirectory, log: options.walDirectory, identity: options.cluster.identity)
    let recovered = try Node.recover(directory, options, logger)
    let (store, status) = (recovered.store, try NodeStatus(recovered, options.consensus))
    let inbox = MemberInbox(recovered, status, options.consensus, clock: monotonicNanoseconds, wake: signal.send)
    let quota = Quota(options.quota, used: recovered.applier.bytesInUse)
    context = ServiceContext(store, inbox, quota, clients: clients, logger: logger, onFailure: onFailure)
    let (sink, latch) = (context.sink, context.latch)

    checkpoints = CheckpointTrigger(options.checkpoint)
    replayedEntries = recovered.replayed
    if replayedEntries > 0, options.checkpoint.afterReplay { checkpoints.ask() }
    watch = WatchHub(store, status: status, sink: sink, latch: latch, options: options.watch, logger: logger)
    let v2 =
      options.servesV2
      ? V2Service(store, consensus: inbox, status: status, sink: sink, latch: latch, logger: logger) : nil
    let apply = ApplyThread(
      recovered, context, checkpoints: checkpoints, feed: watch.feed, v2: v2, options: options.apply)
    let shrink = ShrinkThread(
      store.database, status: status, sink: sink, latch: latch, options: options.shrink, logger: logger
    ) { apply.checkpoints.ask() }
    checkpointThread = CheckpointThread(
      store.database, trigger: checkpoints, status: status, latch: latch, logger: logger,
      released: { apply.physicalCompactions.release(through: $0, sink) }
    ) {
      inbox.wake()
      shrink.look()
    }
    server = KVServer(context, watch: watch, shrink: shrink, v2: v2, options.services(recovered.opened.log))
    consensus = try ConsensusThread(
      recovered, context, options, signal: signal, apply: apply, server: server,
      downloadPath: SnapshotInstall(directory).downloadPath)
    comparison = ComparisonThread(context, options.comparison)
    let parts: [(any Service)?] = [checkpointThread, shrink, watch, apply, consensus, server, v2, comparison]
    threads = parts.compactMap { $0 } + Node.maintenance(context, options)
  }

  private static func maintenance(_ context: ServiceContext, _ options: NodeOptions) -> [any Service] {
    let (store, status, logger) = (context.store, context.status, context.logger)
    let always: [any Service] = [
      AutoCompactionThread(
        store, consensus: context.inbox, status: status, options: options.autoCompaction, logger: logger),
      ScrubThread(store.database, figures: status.scrub, options: options.scrub, logger: logger),
    ]
    guard options.warmsCache else { return always }
    return always + [WarmThread(path: store.database.filePath, hugePages: options.database.hugePages)]
  }

  /// Starts the threads: from here on writes are answered.
  package func start() throws(ThreadError) { for thread in threads { try thread.start() } }

  /// When it has started, and before it serves anybody: other members whose data differs from this one's, where the options ask for that.
  package func differentMembers() -> [UInt64] { comparison.differentAtStart() }

  /// The first step of a stop: calls that wait for others, perhaps for ever, are told, while reactors can still do so.
  package func endWaitingCalls() { server.endWaitingCalls() }

  /// The step before: another member leads, so that clients who go elsewhere need not wait for an election.
  package func handOver() { consensus.handOver() }

  /// Call when no reactor proposes or reads any more. What was proposed is made durable, applied and answered; then the
  /// tree is checkpointed, so that the next start replays nothing.
  package func stop() {
    checkpoints.hurry()
    for thread in threads.reversed() { thread.stop() }
    if latch.failure == nil, !status.isApplyStalled.load(ordering: .relaxed) { _ = checkpointThread.checkpoint() }
    database.close()
    directory.close()
  }

  /// One checkpoint soon.
  package func askForCheckpoint() { checkpoints.ask() }
}

extension NodeOptions {
  fileprivate func services(_ log: WAL) -> ServiceOptions {
    var options = ServiceOptions()
    (options.member, options.users, options.snapshots, options.leases) = (member, users, snapshots, consensus.leases)
    // An entry must fit a segment.
    (options.requestLimit, options.txnOperationsMax) = (min(requestLimit, log.maximumPayload), txnOperationsMax)
    return options
  }
}
