// One run of a simulated replica: the server's own runner, core, applier and store, on a simulated disk.
import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages
import NeedletailServices
import NeedletailSimulator
import NeedletailSystem
import Synchronization

final class ReplicaProcess: ApplyHost {
  /// Collects the responses to clients.
  final class Responses: ResponseSink {
    let list = Guarded<[(address: ReplyAddress, status: UInt32, body: [UInt8])]>([])

    func reply(to address: ReplyAddress, status: UInt32, body: UnsafeRawBufferPointer) {
      let body = [UInt8](body)
      list.withLock { $0.append((address, status, body)) }
    }
  }

  final class Clock: Sendable { let now_ns = Atomic<UInt64>(0) }

  let store: Store
  let inbox: MemberInbox
  let apply: ApplyRunner
  let runner: ReplicaRunner
  let responses = Responses()
  private let reader: ReaderHandle
  var mustInstall = false
  var isApplyScheduled = false
  /// The file of the base copy.
  var copy: (revision: UInt64, pages: [[UInt8]]) = (0, [])
  /// When the next turn is scheduled.
  var turn_ns: UInt64?

  var status: NodeStatus { inbox.status }

  init(
    _ pages: SimulatedPageStore, _ options: ReplicaOptions, _ record: ReplicaRecord, clusterID: UInt64, seed: UInt64,
    clock: Clock
  ) throws {
    var databaseOptions = DatabaseOptions()
    (databaseOptions.membarrier, databaseOptions.readersMax, databaseOptions.savesAtClose) = (false, 8, false)
    let database = try Database(store: pages, path: "simulated", options: databaseOptions)
    store = try Store.open(database, identity: StoreIdentity(clusterID: clusterID, memberID: 9), isReplica: true)
    reader = try database.makeReader()
    let opened = try OpenedReplica(store)
    let status = try NodeStatus(opened, ConsensusOptions())
    let time: @Sendable () -> UInt64 = { clock.now_ns.load(ordering: .relaxed) }
    inbox = MemberInbox(opened, status, ConsensusOptions(), clock: time, bootClock: time, wake: {})
    apply = ApplyRunner(opened, inbox, Quota(QuotaOptions(), used: 0), feed: nil) { _ in }
    let core = ReplicaCore(
      options, clusterID: clusterID, opened.position, opened.history, record, seed: seed,
      now_ns: clock.now_ns.load(ordering: .relaxed))
    runner = ReplicaRunner(core, user: options.login.map { ($0.name, "hash") }, inbox, sink: responses)
  }

  deinit {
    var unapplied = apply.takeAll()
    unapplied.freeAll()
    reader.free()
    store.database.close()
  }

  /// Applies the first `count` entries in one commit.
  func applyNext(count: Int) throws {
    var limits = ApplyRunner.Limits()
    limits.entries = count
    guard case .committed(let commit) = try apply.commit(within: limits, on: self) else { return }
    try apply.finish(commit, on: self)
    repeat { _ = try apply.removeCompacted(rowsMax: 5) } while status.isRemoving.load(ordering: .relaxed)
  }

  // A replica's entries have no clients, and its simulated disk never fills.
  func requestCheckpoint() {}
  func didPublish(_ commit: AppliedCommit) {}
  func respond(_ responses: [Applier.Response], after commit: AppliedCommit) { precondition(responses.isEmpty) }

  func install(succeeds: Bool) throws {
    mustInstall = false
    var pages = copy.pages[...]
    if succeeds {
      try apply.applier.install(baseCopyAt: copy.revision) { pages.popFirst() }
      try apply.publishInstall()
      try checkpoint()
    }
    try apply.publisher.finishInstall(succeeded: succeeds)
  }

  func checkpoint() throws {
    try apply.applier.checkpoint()
    status.checkpointed.store(try apply.applier.replicaPosition().applied, ordering: .releasing)
  }

  /// The header of a serializable read.
  var header: ResponseHeader {
    defer { reader.unpin() }
    return status.header(of: reader.pin(), store.identity)
  }

  /// All keys at the published revision.
  func read() throws -> RangeResponse {
    var out = OutBuffer()
    defer { out.free() }
    defer { reader.unpin() }
    try withUnsafeBytes(of: UInt8(0)) { try store.range(reader.pin(), RangeQuery(key: $0, rangeEnd: $0), into: &out) }
    return try RangeResponse(out.bytes)
  }

  /// The events that a watcher at `position` gets next, and its new position. Nil if it is canceled as compacted.
  func events(after position: UInt64) throws -> (events: [WatchEvent], reached: UInt64)? {
    var out = OutBuffer()
    defer { out.free() }
    defer { reader.unpin() }
    do {
      let reached = try store.changes(reader.pin(), after: position, wants: { _ in true }) {
        $0.append(to: &out, withPrevious: false)
      }
      return (try WatchResponse(out.bytes).events, reached)
    } catch MVCCError.compacted {
      return nil
    }
  }
}
