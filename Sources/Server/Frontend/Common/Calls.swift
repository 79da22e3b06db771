// The state that one reactor's frontends share during a batch: the clock, the snapshot, the interceptors and the
// deadlines. It also dispatches unary calls for all protocols.
//
// The first request that reads pins the snapshot for the batch. On the hot path the struct uses only pointers and
// integers; its class references are constants that the loop never copies.
import Glibc
import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailServices
import NeedletailSystem
import NeedletailTransport

/// The result of dispatching a call.
enum CallOutcome: Equatable {
  /// The response message is in the connection's output.
  case responded
  /// Another thread will respond to the reply address.
  case deferred
  /// The range response cannot be built in one piece. The frontend sends it in chunks.
  case chunked(RangeKind)
  /// The read lacks a page. The frontend passes it to `waitForDisk`, and serves it again later.
  case notInMemory
}

struct Calls {
  let context: FrontendContext
  let server: KVServer
  let reactor: UInt16
  var chain: InterceptorChain
  /// When this batch began.
  private(set) var now_ns: UInt64 = 0
  var deadlines = CallDeadlines()
  var deferred = DeferredCalls()
  var slowFilter: SlowRequestFilter
  let log: RequestLog

  private(set) var isOnlyMember = true
  /// Linearizable reads need ReadIndex: see `ReadPath`. False while a call that has passed it is served.
  private(set) var readsWait = false
  /// Of the call that is being served. It is not an argument, because that would cost every get.
  private(set) var past = CallPast()
  var waiting = WaitingCalls()
  /// The ReadIndex ticket that this batch's reads wait for; 0 if none waits.
  var ticket: UInt64 = 0
  /// Recent tickets whose round a long batch has delayed. Their reads have waited for other calls, and not for the quorum.
  var lateTickets: [(ticket: UInt64, wanted_ns: UInt64)] = []
  var pacing = ReadPacing()
  /// A client's linearizable read is about to take a ticket.
  var hasClientRead = false
  var disk: DiskWaits
  var ranges = LargeRanges()
  let references = OutputReferences()
  /// The consensus thread is woken once, at the end of the batch.
  var mustWake = false

  /// Whether authentication is enabled: see Calls+Users.swift. Reloaded when the batch's snapshot is pinned.
  private(set) var isAuthEnabled = false
  var callers = Callers()

  private let reader: ReaderHandle
  let memory: MemoryBudget
  private var pinned: SnapshotView?

  /// Call on the reactor's thread. `free` releases the reader slot.
  init(_ context: FrontendContext, reactor: Int, metrics: ThreadMetrics) throws(ReactorError) {
    self.context = context
    server = context.server
    memory = context.memory
    self.reactor = UInt16(reactor)
    do { reader = try context.server.makeReader() } catch {
      throw ReactorError(call: "open a reader of the database: \(error)", code: EAGAIN)
    }
    disk = DiskWaits(context, reactor: reactor, metrics: metrics)
    chain = InterceptorChain(
      metrics: MetricsInterceptor(metrics), limits: LimitsInterceptor(writesMax: context.writesMax))
    log = RequestLog(context.logger, slow_ns: context.slowRequest_ns)
    slowFilter = SlowRequestFilter(threshold_ns: log.threshold_ns)
  }

  func free() {
    log.reportOmitted(now_ns: .max)
    reader.free()
    waiting.free()
    disk.free()
    references.free()
    chain.metrics.free()
  }

  // MARK: - Batches

  mutating func beginBatch() {
    now_ns = monotonicNanoseconds()
    // Decide once per batch. That suffices because every request of the batch was sent before now.
    switch server.readPath {
    case .onlyMember: (isOnlyMember, readsWait) = (true, false)
    case .lease: (isOnlyMember, readsWait) = (false, false)
    case .round: (isOnlyMember, readsWait) = (false, true)
    }
    loadAuthState()
    chain.metrics.beginBatch(at: now_ns)
  }

  @inline(__always)
  mutating func loadAuthState() {
    // The only member serves every RPC, because it has applied everything that was ever committed.
    chain.limits.state = isOnlyMember ? .voter : server.state
    if _slowPath(chain.limits.state == .learner) { chain.limits.learnerReads = server.learnerReads }
    isAuthEnabled = server.status.users.isEnabled.load(ordering: .relaxed)
  }

  var state: MemberState { chain.limits.state }

  /// A request that waits for the authentication state may need its token afterwards.
  var keepsTokens: Bool { isAuthEnabled || state.isCatchingUp }

  mutating func endBatch() {
    unpin()
    ticket = 0
    if _slowPath(!disk.isEmpty) { disk.startReads() }
    if _slowPath(!pacing.isIdle), let due = pacing.endBatch(now_ns: now_ns) { want(due) }
    if _slowPath(mustWake) {
      mustWake = false
      server.wakeConsensus()
    }
    chain.metrics.endBatch()
  }

  /// Until `leave`, a call with this past is served or finished.
  @inline(__always)
  mutating func enter(_ next: CallPast) -> (past: CallPast, readsWait: Bool) {
    let outer = (past, readsWait)
    past = next
    if next.isConfirmed { readsWait = false }
    // Most reads that have waited for a round are never asked how long.
    if let wait = next.awaited, wait.rawValue != CallPast.Wait.quorum.rawValue { past = settledPast }
    return outer
  }

  @inline(__always)
  mutating func leave(_ outer: (past: CallPast, readsWait: Bool)) { (past, readsWait) = outer }

  mutating func unpin() {
    guard pinned != nil else { return }
    precondition(references.isEmpty, "a response refers to the snapshot")
    reader.unpin()
    pinned = nil
  }

  /// The batch's snapshot. It contains every write that was acknowledged before any request of the batch was sent.
  @inline(__always)
  mutating func view() -> SnapshotView {
    if let pinned { return pinned }
    let view = reader.pin()
    pinned = view
    // Reload after pinning, so that data is never read under an older authentication setting.
    isAuthEnabled = server.status.users.isEnabled.load(ordering: .acquiring)
    return view
  }

  // MARK: - Responses

  /// The reply address for a deferred response. `stream` is the frontend's ID for the request.
  @inline(__always)
  func address(
    _ connection: ConnectionPointer, method: UInt16, stream: UInt32, startedAt_ns: UInt64
  ) -> ReplyAddress {
    ReplyAddress(
      reactor: reactor, method: method, slot: connection.pointee.slot, generation: connection.pointee.generation,
      stream: stream, startedAt_ns: startedAt_ns)
  }

  /// An address that only identifies the connection or, with `stream`, one of its calls.
  func address(of connection: ConnectionPointer, stream: UInt32 = 0) -> ReplyAddress {
    address(connection, method: 0, stream: stream, startedAt_ns: 0)
  }

  /// The most response bytes to build in one piece. The store may have a lower limit.
  @inline(__always)
  var atOnce: Int { isMemoryShort ? MemoryBudget.allowance : .max }

  /// The memory budget is exhausted, so each connection is limited to its allowance.
  @inline(__always)
  var isMemoryShort: Bool { memory.isExhausted }

  /// Dispatches a unary call. Unless it has responded, the caller must truncate the output. `cuts` gives the frame
  /// boundaries, for a frontend that has a range response written in place.
  @inline(__always)
  mutating func respond(
    _ rpc: RPC, _ body: UnsafeRawBufferPointer, cuts: UnsafeMutablePointer<FrameCuts>? = nil,
    _ connection: ConnectionPointer, _ reply: ReplyAddress
  ) throws(StatusError) -> CallOutcome {
    do {
      guard _fastPath(rpc == .range) else { return try dispatchOther(rpc, body, connection, reply) }
      return try respondToRange(body, cuts: cuts, connection, reply)
    } catch {
      return try outcome(of: error, rpc, body, connection, reply)
    }
  }

  @inline(__always)
  private mutating func respondToRange(
    _ body: UnsafeRawBufferPointer, cuts: UnsafeMutablePointer<FrameCuts>?, _ connection: ConnectionPointer,
    _ reply: ReplyAddress
  ) throws(StatusError) -> CallOutcome {
    let view = readView()
    if _slowPath(isAuthEnabled) { try authorizeRange(body, connection, stream: reply.stream) }
    if let key = RequestSummary.keyOfScan(body) { connection.pointee.noteKey(Excerpt(key)) }
    let (before, atOnce) = (connection.pointee.output.count, atOnce)
    switch try server.range(view, body, cuts: cuts, atOnce: atOnce, into: &connection.pointee.output) {
    // Even a single key-value pair can exceed the limit.
    case .appended: return connection.pointee.output.count &- before <= atOnce ? .responded : .chunked(.large)
    case .tooLarge: return chunked(.large)
    case .tooLong: return chunked(.scan)
    }
  }

  @inline(never)
  private mutating func dispatchOther(
    _ rpc: RPC, _ body: UnsafeRawBufferPointer, _ connection: ConnectionPointer, _ reply: ReplyAddress
  ) throws(StatusError) -> CallOutcome {
    if rpc == .rangeStream { return try respondInOneMessage(body, connection, stream: reply.stream) }
    // These may read. Pin first, so that the data is not newer than the permissions that are checked.
    if rpc == .txn || rpc == .leader || rpc == .alarm { _ = view() }
    let caller = _slowPath(isAuthEnabled) ? try authorize(rpc, body, connection, stream: reply.stream) : nil
    if rpc != .put { try server.checkSupported(rpc) }
    var reply = reply
    reply.record = rpc.isPatient ? 0 : deferred.nextNumber
    switch rpc {
    case .put:
      try server.put(body, reply: reply, by: caller, wakes: false)
      mustWake = true
    case .deleteRange: try server.deleteRange(body, view: view(), reply: reply, by: caller)
    case .compact: try server.compact(body, reply: reply, by: caller)
    case .leaseGrant: try server.grantLease(body, reply: reply, by: caller)
    case .leaseRevoke: try server.revokeLease(body, view: view(), reply: reply, by: caller)
    case .leaseKeepAlive, .leaseTimeToLive, .leaseLeases:
      try server.submitLeaseRequest(rpc, body, reply: reply, by: caller, wakes: false)
      mustWake = true
    case .snapshot: try server.snapshot(body, reply: reply)
    case .hash: try server.hash(reply: reply)
    case .hashKV: try server.hashKV(body, reply: reply)
    case .txn:
      let (limit, totals) = (atOnce, chain.metrics.operations)
      let hasResponded = try server.txn(
        body, pin: { readView() }, reply: reply, by: caller, wakes: false, atOnce: limit, count: { totals.add($0) },
        into: &connection.pointee.output)
      if hasResponded { return .responded }
      mustWake = true
    case .alarm:
      let hasResponded = try server.alarm(
        body, pin: { view() }, reply: reply, by: caller, into: &connection.pointee.output)
      if hasResponded { return .responded }
    case .status:
      status().encode(to: &connection.pointee.output)
      return .responded
    case .health:
      if let healthProblem = healthProblem() { throw StatusError(.unavailable, healthProblem) }
      return .responded
    case .leader:
      let hasResponded = try server.leader(body, readView(), reply: reply, by: caller, into: &connection.pointee.output)
      if hasResponded { return .responded }
    case .memberList:
      try server.listMembers(body, into: &connection.pointee.output)
      return .responded
    case .moveLeader, .memberAdd, .memberRemove, .memberUpdate, .memberPromote:
      try server.changeMembers(rpc, body, reply: reply, by: caller)
    case .unlock: try server.unlock(body, reply: reply, by: caller)
    case .proclaim: try server.proclaim(body, reply: reply, by: caller)
    case .resign: try server.resign(body, reply: reply, by: caller)
    case .downgrade: throw server.downgrade(body)
    case .defragment: try server.defragment(reply: reply)
    case .lock, .campaign:
      try park(rpc, body, connection, reply, caller)
      return .deferred
    case .authStatus, .userGet, .userList, .roleGet, .roleList:
      try server.readUsers(rpc, body, view(), into: &connection.pointee.output)
      return .responded
    case .authEnable, .authDisable, .authenticate, .userAdd, .userDelete, .userChangePassword, .userGrantRole,
      .userRevokeRole, .roleAdd, .roleDelete, .roleGrantPermission, .roleRevokePermission:
      try server.changeUsers(rpc, body, reply: reply, by: caller, from: connection.pointee.source)
    case .range, .rangeStream, .watch, .observe, .healthWatch, .reflect, .reflectAlpha:
      throw StatusError(.internal, "needletail: \(rpc.name) is not a unary method")
    }
    deferResponse(rpc, body, connection, reply)
    return .deferred
  }

  /// Starts a call that waits for another client's action. Such calls are counted separately from deferred ones.
  private func park(
    _ rpc: RPC, _ body: UnsafeRawBufferPointer, _ connection: ConnectionPointer, _ reply: ReplyAddress,
    _ caller: Caller?
  ) throws(StatusError) {
    var reply = reply
    reply.isPatient = true
    guard connection.pointee.parkCall() else { throw StatusError.tooManyRequests }
    do throws(StatusError) {
      if rpc == .lock {
        try server.lock(body, reply: reply, by: caller)
      } else {
        try server.campaign(body, reply: reply, by: caller)
      }
    } catch {
      connection.pointee.endParkedCall()
      throw error
    }
  }
}
