// One member or replica: assembles its data directory, tree, log and threads, and starts and stops them in order.
import Logging
import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailServices
import NeedletailSystem
import NeedletailWAL

package typealias PageStoreMaker = @Sendable () throws(DatabaseError) -> any PageStore

package struct NodeOptions: Sendable {
  package var dataDirectory: String
  /// The WAL's directory, if it is outside the data directory.
  package var walDirectory: String?
  package var database = DatabaseOptions()
  package var log = WALOptions()
  /// Replaces the WAL's device in tests.
  package var makeLogDevice: LogDeviceMaker?
  /// Replaces the tree's page store in tests.
  package var makePageStore: PageStoreMaker?
  package var checkpoint = CheckpointOptions()
  package var apply = ApplyOptions()
  package var autoCompaction = AutoCompactionOptions()
  package var comparison = ComparisonOptions()
  package var consensus = ConsensusOptions()
  /// How to bootstrap a new data directory, and what this member advertises.
  package var cluster = ClusterPlan()
  /// After a permanent loss of quorum, continue as a single member with the local data.
  package var forcesNewCluster = false
  /// Set for a read replica, which has no WAL and no peers.
  package var replica: ReplicaSetup?
  /// The listening sockets for peers. The node takes ownership of them.
  package var peerListeners: [PeerListener] = []
  /// The TLS configuration for secure peer listeners and for dialing secure peers.
  package var peerSecurity: PeerSecurity?
  /// The number of reactors that receive responses.
  package var reactors = 1
  /// Called with the reason when the cluster has removed this member.
  package var isExpelled: @Sendable (String) -> Void = { _ in }
  package var snapshots = SnapshotOptions()
  package var watch = WatchOptions()
  package var scrub = ScrubOptions()
  /// Read the database into the page cache after the start, if it fits and `database.warmsCache` is set.
  package var warmsAtStart = false
  package var shrink = ShrinkOptions()
  package var quota = QuotaOptions()
  package var member = MemberOptions()
  package var users = UserOptions()
  /// Serve the v2 API.
  package var servesV2 = false
  /// The maximum size of a request in bytes. The default is etcd's.
  package var requestLimit = 1_572_864
  /// The maximum number of operations in a transaction. The default is etcd's.
  package var txnOperationsMax = 128
  /// The maximum size of a response in bytes.
  package var responseLimit = 1 << 30
  /// A larger range response is sent in chunks.
  package var inlineResponseLimit = 4 << 20
  package var reads = ReadLimits()

  package init(dataDirectory: String) {
    self.dataDirectory = dataDirectory
    // The log needs the same disk, and operators watch the file's size.
    database.slack = 0
    // A reactor pins once for a whole batch, so its fence is cheap. `membarrier` would interrupt every reactor twice a commit.
    database.membarrier = false
  }
}

/// The thread that orders writes and confirms reads: the consensus thread, or a replica's upstream thread.
protocol NodeDriver: Service {
  /// Prepares for a shutdown while requests are still served.
  func handOver()
}

/// Sendable: one thread opens, starts and stops the node. Other threads use only `server` and `status`.
package final class Node: @unchecked Sendable {
  package let directory: DataDirectory
  package let server: KVServer
  package let watch: WatchHub
  package let replayedEntries: UInt64
  private let context: ServiceContext
  private let driver: any NodeDriver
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

  /// Locks the data directory, opens the tree and replays the log. On a single member, reads then see every
  /// acknowledged write, unless a full disk paused the replay. `onFailure` is called once if the node cannot continue.
  /// The process should then exit with a nonzero status.
  package init(
    _ options: NodeOptions, sink clients: any ReplySink, logger: Logger, onFailure: @escaping @Sendable (String) -> Void
  ) throws(RecoveryError) {
    let signal = try Signal()
    directory = try Node.openDirectory(options)
    let recovered: any OpenedStore =
      options.replica == nil ? try Node.recover(directory, options, logger) : try Node.openReplica(directory, options)
    let (store, status) = (recovered.store, try NodeStatus(recovered, options.consensus))
    let inbox = MemberInbox(
      recovered, status, options.consensus, clock: monotonicNanoseconds, bootClock: bootNanoseconds, wake: signal.send)
    let used = recovered.applier.bytesInUse
    let quota = Quota(options.quota, allowance: QuotaAllowance(directory, options.quota).bytes(inUse: used), used: used)
    context = ServiceContext(store, inbox, quota, clients: clients, logger: logger, onFailure: onFailure)
    let (sink, latch) = (context.sink, context.latch)

    checkpoints = CheckpointTrigger(options.checkpoint)
    replayedEntries = recovered.replayed
    if replayedEntries > 0, options.checkpoint.afterReplay { checkpoints.ask() }
    watch = WatchHub(store, status: status, sink: sink, latch: latch, options: options.watch, readers: options.reactors)
    let v2 =
      options.servesV2
      ? V2Service(store, consensus: inbox, status: status, sink: sink, latch: latch, logger: logger) : nil
    let apply = ApplyThread(
      recovered, context, StoreFailure(context: context, files: SnapshotInstall(directory)), checkpoints: checkpoints,
      feed: watch.feed, v2: v2, options: options.apply)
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
    server = KVServer(context, watch: watch, shrink: shrink, v2: v2, options.services(recovered.log))
    driver = try Node.driver(recovered, context, options, signal: signal, apply: apply, server: server, directory)
    comparison = ComparisonThread(context, watch.feed, options.comparison)
    let parts: [(any Service)?] = [checkpointThread, shrink, watch, apply, driver, server, v2, comparison]
    threads = parts.compactMap { $0 } + Node.maintenance(context, options)
  }

  private static func driver(
    _ opened: any OpenedStore, _ context: ServiceContext, _ options: NodeOptions, signal: Signal, apply: ApplyThread,
    server: KVServer, _ directory: DataDirectory
  ) throws(RecoveryError) -> any NodeDriver {
    if let recovered = opened as? Recovered {
      return try ConsensusThread(recovered, context, options, signal: signal, apply: apply, server: server, directory)
    }
    guard let opened = opened as? OpenedReplica, let setup = options.replica else { preconditionFailure("no driver") }
    return try UpstreamThread(
      opened, setup, context, reactors: options.reactors, signal: signal, apply: apply, directory)
  }

  private static func maintenance(_ context: ServiceContext, _ options: NodeOptions) -> [any Service] {
    let (store, status, logger) = (context.store, context.status, context.logger)
    let always: [any Service] = [
      AutoCompactionThread(
        store, consensus: context.inbox, status: status, options: options.autoCompaction, logger: logger),
      ScrubThread(store.database, figures: status.scrub, options: options.scrub, logger: logger),
    ]
    return options.warmsAtStart ? always + [CacheWarming(store.database)] : always
  }

  /// Starts the threads. Writes are served from then on.
  package func start() throws(ThreadError) { for thread in threads { try thread.start() } }

  /// The members whose data differs from this member's, if the startup check is enabled. Call after `start` and before
  /// serving clients.
  package func mismatchedMembers() -> [UInt64] { comparison.mismatchesAtStartup() }

  /// The first step of shutdown. Fails the calls that could wait for other clients forever, while the reactors can
  /// still respond.
  package func endWaitingCalls() { server.endWaitingCalls() }

  /// Call before `endWaitingCalls`. Transfers leadership, so that clients that move to another member need not wait for
  /// an election.
  package func handOver() { driver.handOver() }

  /// Call once no reactor proposes or reads. Pending proposals are made durable and applied, and their responses are
  /// sent. A final checkpoint then leaves nothing for the next start to replay.
  package func stop() {
    checkpoints.hurry()
    for thread in threads.reversed() { thread.stop() }
    if latch.failure == nil, !status.isApplyStalled.load(ordering: .relaxed) { _ = checkpointThread.checkpoint() }
    database.close()
    directory.close()
  }

  package func requestCheckpoint() { checkpoints.ask() }
}

extension NodeOptions {
  fileprivate func services(_ log: WAL?) -> ServiceOptions {
    var options = ServiceOptions()
    (options.member, options.users, options.snapshots, options.leases) = (member, users, snapshots, consensus.leases)
    options.reactors = reactors
    // An entry must fit a segment.
    (options.requestLimit, options.txnOperationsMax) = (
      min(requestLimit, log?.maximumPayload ?? .max), txnOperationsMax
    )
    return options
  }
}
