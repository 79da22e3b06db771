// A running member: the server's own parts, and the state that its threads would share.

import Logging
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages
import NeedletailRaft
import NeedletailServices

final class SimulatedProcess {
  enum Event {
    /// A `turn`, `reactor` or `recipes` event is ignored unless its time is the one that was scheduled last.
    case turn(Int64)
    case reactor(Int64)
    /// A WAL write completes.
    case stored
    case apply
    case checkpoint
    case recipes(Int64)
    /// Another thread completes a job.
    case deliver(MemberEvent)
    case saveHistory(HistoryRecord)
    case dialed(PeerLine, url: String)
    case resume
    case stop
    case checkStopped
    case checkResponded(SimulatedRequest)
  }

  /// The callbacks that the server's parts call from any thread. Unchecked Sendable: the simulator has only one thread.
  final class Signals: ReplySink, @unchecked Sendable {
    /// The machine's clock.
    var now_ns: UInt64 = 0
    var boot_ns: UInt64 = 0
    var isWoken = true
    var responses: [(address: ReplyAddress, status: UInt32, body: [UInt8])] = []
    /// Unread watch responses, by the watcher's number.
    var watchItems: [UInt32: [(StreamDelivery.Item, StreamDelivery)]] = [:]
    /// The inbox of the recipe thread.
    var recipeMessages: [RecipeCore.Message] = []

    func deliver(_ delivery: StreamDelivery, to reactor: UInt16) {
      if Origin(reactor: reactor) == .service(.recipes) { return recipeMessages.append(.delivered(delivery)) }
      for item in delivery.items where item.hasMessage {
        watchItems[item.stream.address.slot, default: []].append((item, delivery))
      }
    }

    func reply(to address: ReplyAddress, status: UInt32, body: UnsafeRawBufferPointer) {
      responses.append((address, status, [UInt8](body)))
    }
  }

  static let logger = Logger(label: "simulated") { _ in SwiftLogNoOpLogHandler() }

  let signals = Signals()
  let tree: TreeStack
  let inbox: MemberInbox
  let quota: Quota
  let runner: MemberRunner
  let apply: ApplyRunner
  let hub: WatchHub
  let readLeases: ReadLeaseMode
  var authorizer: Authorizer
  var status: NodeStatus { inbox.status }
  var node: RaftNode { runner.core.node }

  func admission(of request: RequestClass) -> Admission {
    status.state.admission(of: request, learnerReads: status.learnerReads.load(ordering: .relaxed))
  }

  // The consensus thread.
  var peerEvents: [PeerEvent] = []
  var turnAt_ns = Int64.max
  /// By the machine's clock.
  var deadline_ns: UInt64?
  /// The number of consecutive turns after which the core requested another at once.
  var spins = 0
  /// The published floor of a read lease that the leader has granted.
  var heldFloor: UInt64?
  var writes = (scheduled: 0, completed: 0)
  var promises = PendingPromises()
  var entriesRead = 0
  var state = MemberState.bootstrapping
  var exit: MemberExit?
  /// The term that recovery has found on the disk.
  let startTerm: UInt64
  var tickets = TicketLedger()

  // The other threads.
  var isApplying = false
  /// The consensus thread applies the waiting entries before its next effect.
  var appliesInline = false
  var isCheckpointing = false
  var transfers = SnapshotTransfers()
  /// A small budget, so that a leak shows.
  var waiting = WaitingCalls(bytesMax: 2_000)
  var work: [ServiceWork] = []
  var reactorAt_ns = Int64.max
  let writeOrder = WriteOrder()
  /// The renewals without a response, oldest first.
  var renewals: ArraySlice<Int> = []
  /// Nil until the first Lock or Campaign.
  var recipes: SimulatedRecipes?

  // Faults.
  /// Stopped until then, as by a debugger or a swapping host.
  var pausedUntil_ns: Int64?
  /// The process crashes after this many more effects.
  var effectsLeft = Int.max
  /// Power fails during its next large WAL write.
  var losesPowerInWrite = false
  var isResigning = false
  var isRemoved = false
  var started_ns: Int64 = 0
  /// A hello from the member's former cluster has arrived. The next turn receives it, and sets
  /// `SimulatedMember.wasContacted`.
  var isContacted = false
  /// For H5.
  var isRejectedBySurvivor = false

  /// `log` gets the records of the apply thread.
  init(
    _ recovered: Recovered, _ tree: TreeStack, _ options: ConsensusOptions, quotaBytes: Int64, seeds: (UInt64, UInt64),
    now: Instant, log: @escaping (LogRecord) -> Void
  ) throws(RecoveryError) {
    readLeases = options.readLeases
    (self.tree, startTerm) = (tree, recovered.opened.entries.hardState.term)
    let status = try NodeStatus(recovered, options)
    inbox = MemberInbox(
      recovered, status, options, clock: { [signals] in signals.now_ns }, bootClock: { [signals] in signals.boot_ns },
      wake: { [signals] in signals.isWoken = true })
    var quotaOptions = QuotaOptions()
    quotaOptions.configuredBytes = quotaBytes
    quota = Quota(quotaOptions, used: recovered.applier.bytesInUse)
    authorizer = Authorizer(recovered.store, status.users)
    hub = Self.makeHub(recovered.store, status, signals)
    apply = ApplyRunner(recovered, inbox, quota, feed: hub.feed, log: log)
    runner = try MemberRunner(
      recovered, options, inbox, quota, sink: signals, incarnation: seeds.0 | 1, seed: seeds.1, now: now)
  }

  private static func makeHub(_ store: Store, _ status: NodeStatus, _ signals: Signals) -> WatchHub {
    // Small limits, so that watchers lag and streams pause.
    var options = WatchOptions()
    (options.ringBytes, options.streamBytes, options.responseBytes, options.joinBytes) = (6_000, 8_000, 3_000, 1_500)
    options.progress_ms = 50
    let latch = Latch(logger) { preconditionFailure($0) }
    return WatchHub(store, status: status, sink: signals, latch: latch, options: options, readers: 3) {
      signals.now_ns
    }
  }

  func close() {
    recipes?.core.close()
    hub.stop()
    var unapplied = apply.takeAll()
    unapplied.freeAll()
    waiting.free()
    tree.close()
  }

  /// R1: describes a resource that an idle process still holds. Nil if there is none.
  var leftover: String? {
    let counters = [
      ("pending proposals", status.proposalsPending.load(ordering: .relaxed)),
      ("pending proposal bytes", status.proposalBytesPending.load(ordering: .relaxed)),
      ("claimed bytes of the quota", quota.claimedBytes), ("waiting bytes of reads", waiting.byteCount),
      ("calls or cleanups of locks", recipes?.core.isIdle == false ? 1 : 0),
      ("pinned snapshots", transfers.served.count), ("temporary files", transfers.file == nil ? 0 : 1),
    ]
    if let (name, count) = counters.first(where: { $0.1 != 0 }) { return "\(count) \(name)" }
    return runner.core.isIdle ? nil : "a request, a ReadIndex round, a transfer or a due alarm in its core"
  }

  func hasConfigChange(after index: UInt64) -> Bool {
    let first = max(index + 1, node.entries.firstIndex)
    guard first <= node.entries.lastIndex else { return node.raft.lastIndex > node.entries.lastIndex }
    let entries = try? node.entries.entries(first..<node.entries.lastIndex + 1, encodedSizeMax: .max)
    return entries?.contains(where: \.isConfigChange) != false || node.raft.lastIndex > node.entries.lastIndex
  }
}
