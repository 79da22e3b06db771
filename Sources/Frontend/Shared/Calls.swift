// What the frontends of one reactor share while a batch is served: its clock, its snapshot, the interceptors, the
// deadlines, and the answering of calls that are one request and one answer, whichever protocol they came by.
//
// A snapshot is pinned at most once a batch, by the first request that reads. The struct holds pointers and integers on
// the hot path; the class references in it are constants that the loop never copies.
import CNeedletail
import Glibc
import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailServices
import NeedletailTransport

/// What became of a call.
enum CallOutcome {
  /// The answer's message is in the connection's output.
  case answered
  /// Another thread answers, to the address given.
  case deferred
  /// The answer to a range is larger than what is built at once: the frontend sends it in chunks.
  case tooLarge
}

struct Calls {
  let context: FrontendContext
  let server: KVServer
  let reactor: UInt16
  var chain: InterceptorChain
  /// When this batch began.
  private(set) var now_ns: UInt64 = 0
  var deadlines = CallDeadlines()
  /// Connections to look after in the next turn: see `lookAt`.
  var changed: [ReplyAddress] = []

  /// Other members may know more than this one: reads wait for word from the leader.
  private(set) var asksFirst = false
  /// The same, but for reads that have their word already, or need none under a lease.
  var readsWait = false
  var waiting = WaitingCalls()
  /// What reads of this batch wait for; 0: none does.
  var ticket: UInt64 = 0
  var pacing = ReadPacing()
  var disk = DiskWaits()
  let references = OutputReferences()
  /// The consensus thread is woken once, for all that the batch has for it.
  var mustWake = false

  /// Calls need a user who may make them: see Calls+Users.swift. As of the batch's snapshot, once that is pinned.
  private(set) var asksForUsers = false
  var callers = Callers()

  private let reader: ReaderHandle
  private let memory: MemoryBudget
  private var pinned: SnapshotView?

  /// On the reactor's thread; `free` gives the reader slot back.
  init(_ context: FrontendContext, reactor: Int, metrics: ThreadMetrics) throws(ReactorError) {
    self.context = context
    server = context.server
    memory = context.memory
    self.reactor = UInt16(reactor)
    do { reader = try context.server.makeReader() } catch {
      throw ReactorError(call: "open a reader of the database: \(error)", code: EAGAIN)
    }
    chain = InterceptorChain(
      metrics: MetricsInterceptor(metrics),
      slowRequests: SlowRequestInterceptor(
        threshold_ms: context.slowRequest_ms, log: SlowRequestLog(context.logger)),
      limits: LimitsInterceptor(writesMax: context.writesMax))
  }

  func free() {
    reader.free()
    waiting.free()
    disk.free()
    references.free()
    chain.metrics.free()
  }

  // MARK: - Batches

  mutating func beginBatch() {
    now_ns = nt_nanoseconds()
    // Read once: what is decoded from here on was sent before.
    asksFirst = !server.status.reads.isOpen.load(ordering: .acquiring)
    loadAuthState()
    readsWait = asksFirst && !server.holdsLease
    chain.metrics.beginBatch(at: now_ns)
  }

  @inline(__always)
  mutating func loadAuthState() {
    // The only voter has applied everything that was ever committed.
    chain.limits.state = asksFirst ? server.state : .voter
    asksForUsers = server.status.users.isEnabled.load(ordering: .relaxed)
  }

  var state: MemberState { chain.limits.state }

  /// A request that waits for the authentication state may need its token afterwards.
  var keepsTokens: Bool { asksForUsers || state.isCatchingUp }

  mutating func endBatch() {
    unpin()
    ticket = 0
    disk.endBatch()
    if _slowPath(!pacing.isIdle), let due = pacing.endBatch(now_ns: now_ns), server.status.reads.want(due) {
      mustWake = true
    }
    if _slowPath(mustWake) {
      mustWake = false
      server.wakeConsensus()
    }
    chain.metrics.endBatch()
  }

  mutating func unpin() {
    guard pinned != nil else { return }
    precondition(references.isEmpty, "a response refers to the snapshot")
    reader.unpin()
    pinned = nil
  }

  /// The snapshot of this batch: every write that was acknowledged before a request of the batch was sent is in it.
  @inline(__always)
  mutating func view() -> SnapshotView {
    if let pinned { return pinned }
    let view = reader.pin()
    pinned = view
    // Behind the pin: who reads what is new reads it by what holds now.
    asksForUsers = server.status.users.isEnabled.load(ordering: .acquiring)
    return view
  }

  // MARK: - Answers

  /// Where the answer to a request goes when it comes later. `stream` is the frontend's number for the request.
  @inline(__always)
  func address(
    _ connection: ConnectionPointer, method: UInt16, stream: UInt32, requestBytes: UInt32, startedAt_ns: UInt64
  ) -> ReplyAddress {
    ReplyAddress(
      reactor: reactor, method: method, slot: connection.pointee.slot, generation: connection.pointee.generation,
      stream: stream, requestBytes: requestBytes, startedAt_ns: startedAt_ns)
  }

  /// Of no call of the connection's: for who is to hear of all of them, or, with its number, of one.
  func address(of connection: ConnectionPointer, stream: UInt32 = 0) -> ReplyAddress {
    address(connection, method: 0, stream: stream, requestBytes: 0, startedAt_ns: 0)
  }

  /// Bytes of an answer that are made at once, if the store has no lower bound.
  @inline(__always)
  private var atOnce: Int { isMemoryShort ? MemoryBudget.allowance : .max }

  /// An answer ended in the middle. What clients bring about themselves is not worth a line each.
  func tellBrokenOff(_ error: StatusError) {
    let isTheirs = error.code == .cancelled || error.code == .resourceExhausted
    context.logger.log(level: isTheirs ? .debug : .error, "a range response was aborted", metadata: ["why": "\(error)"])
  }

  /// Clients have left so much untaken that each may leave little.
  @inline(__always)
  var isMemoryShort: Bool { memory.isSpent }

  /// Has the call answered. What an error, or an answer that is too large, leaves in the output is the caller's to cut
  /// off. `cuts`: where the frames of a range's answer are cut, for those who write it where it is sent from.
  @inline(__always)
  mutating func answer(
    _ rpc: RPC, _ body: UnsafeRawBufferPointer, cuts: UnsafeMutablePointer<FrameCuts>? = nil,
    _ connection: ConnectionPointer, _ reply: ReplyAddress
  ) throws(StatusError) -> CallOutcome {
    guard _fastPath(rpc == .range) else { return try answerOther(rpc, body, connection, reply) }
    let view = view()
    if _slowPath(asksForUsers) { try judgeRange(body, connection, stream: reply.stream) }
    let (before, atOnce) = (connection.pointee.output.count, atOnce)
    switch try server.range(view, body, cuts: cuts, atOnce: atOnce, into: &connection.pointee.output) {
    // A single pair may be large, too.
    case .appended: return connection.pointee.output.count &- before <= atOnce ? .answered : .tooLarge
    case .tooLarge: return .tooLarge
    }
  }

  @inline(never)
  private mutating func answerOther(
    _ rpc: RPC, _ body: UnsafeRawBufferPointer, _ connection: ConnectionPointer, _ reply: ReplyAddress
  ) throws(StatusError) -> CallOutcome {
    // These may read: what they see must not be newer than the rights that they see it by.
    if rpc == .txn || rpc == .leader || rpc == .alarm { _ = view() }
    let caller = _slowPath(asksForUsers) ? try judge(rpc, body, connection, stream: reply.stream) : nil
    switch rpc {
    case .put:
      try server.put(body, reply: reply, by: caller, wakes: false)
      mustWake = true
    case .deleteRange: try server.deleteRange(body, reply: reply, by: caller)
    case .compact: try server.compact(body, reply: reply, by: caller)
    case .leaseGrant: try server.grantLease(body, reply: reply, by: caller)
    case .leaseRevoke: try server.revokeLease(body, reply: reply, by: caller)
    case .leaseKeepAlive, .leaseTimeToLive, .leaseLeases:
      try server.askAboutLeases(rpc, body, reply: reply, by: caller, wakes: false)
      mustWake = true
    case .snapshot: try server.snapshot(body, reply: reply)
    case .hash: try server.hash(reply: reply)
    case .hashKV: try server.hashKV(body, reply: reply)
    case .txn:
      let (limit, totals) = (atOnce, chain.metrics.operations)
      let isAnswered = try server.txn(
        body, pin: { view() }, reply: reply, by: caller, atOnce: limit, count: { totals.add($0) },
        into: &connection.pointee.output)
      if isAnswered { return .answered }
    case .alarm:
      let isAnswered = try server.alarm(
        body, pin: { view() }, reply: reply, by: caller, into: &connection.pointee.output)
      if isAnswered { return .answered }
    case .status:
      status().encode(to: &connection.pointee.output)
      return .answered
    case .health:
      if let illness = illness() { throw StatusError(.unavailable, illness) }
      return .answered
    case .leader:
      let isAnswered = try server.leader(body, view(), reply: reply, by: caller, into: &connection.pointee.output)
      if isAnswered { return .answered }
    case .memberList:
      try server.listMembers(body, into: &connection.pointee.output)
      return .answered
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
      return .answered
    case .authEnable, .authDisable, .authenticate, .userAdd, .userDelete, .userChangePassword, .userGrantRole,
      .userRevokeRole, .roleAdd, .roleDelete, .roleGrantPermission, .roleRevokePermission:
      try server.changeUsers(rpc, body, reply: reply, by: caller, from: connection.pointee.source)
    case .range, .rangeStream, .watch, .observe, .healthWatch, .reflect, .reflectAlpha:
      throw StatusError(.internal, "needletail: \(rpc.name) is not a unary method")
    }
    connection.pointee.deferAnswer()
    return .deferred
  }

  /// A parked call waits for what others do, and is counted apart.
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

  /// A deferred answer has come: the call is over.
  mutating func finished(
    _ address: ReplyAddress, status: UInt32, answerBytes: Int, _ connection: ConnectionPointer?
  ) {
    guard let rpc = RPC(method: address.method) else { return }
    let call = Call(rpc, requestBytes: Int(address.requestBytes), startedAt_ns: address.startedAt_ns)
    chain.finished(call, Outcome(code: StatusCode(rawValue: status) ?? .unknown, answerBytes: answerBytes), connection)
  }

  // MARK: - Answers that last

  /// The answer to a range in chunks. Each pins a reader: the frontend has `open` of them, and at most `openMax`. `id`: the call's on
  /// its connection.
  mutating func rangeStream(
    _ body: UnsafeRawBufferPointer, _ form: RangeStream.Form, _ connection: ConnectionPointer, _ id: UInt32, open: Int,
    openMax: Int
  ) throws(StatusError) -> RangeStream {
    if asksForUsers { _ = try judge(.rangeStream, body, connection, stream: id) }
    // The gateway has no method RangeStream. It uses pieces for Range.
    let isGateway = if case .http = connection.pointee.payload { true } else { false }
    let stream = try server.rangeStream(body, form, maySort: form == .measured || isGateway)
    // It reads a snapshot of its own, which may be newer than what others of the batch read.
    if server.status.users.isEnabled.load(ordering: .acquiring) {
      _ = try judge(.rangeStream, body, connection, stream: id)
    }
    guard open < openMax else { throw StatusError.tooManyLargeRanges }
    return stream
  }

  /// Nothing more is wanted of those who answer on the stream of a watch or an observer.
  func end(_ answers: ResponseStream, of rpc: RPC) {
    if rpc == .observe { server.endObserve(answers) } else { server.endWatch(answers) }
  }

  /// So many bytes of the stream have left: who waits for that hears of it.
  func drained(_ answers: ResponseStream, _ bytes: Int, of rpc: RPC) {
    guard answers.take(bytes) else { return }
    if rpc == .observe { server.observeDrained(answers) } else { server.watchDrained(answers) }
  }
}
