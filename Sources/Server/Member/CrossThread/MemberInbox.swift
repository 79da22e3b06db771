// The queues from other threads to the core, and the admission of proposals. Every method may be called on any thread
// and never blocks.
import NeedletailMessages
import NeedletailRaft
import NeedletailSystem
import Synchronization

package final class MemberInbox: Sendable {
  private struct Mail {
    var events: [MemberEvent] = []
    var requestBytes = 0
  }

  private static var eventsMax: Int { 1 << 17 }
  private static var requestBytesMax: Int { 64 << 20 }

  package let status: NodeStatus
  let reports: ApplyReports
  private let options: ConsensusOptions
  private let clock: @Sendable () -> UInt64
  private let bootClock: @Sendable () -> UInt64
  /// Makes the driver take a turn.
  package let wake: @Sendable () -> Void
  /// Proposals are linked through their first word, so that queuing one allocates nothing.
  private let proposals = MPSCQueue()
  private let mail = Guarded(Mail())
  private let hasMail = Atomic(false)

  /// The clocks are those of `Instant`.
  package init(
    _ recovered: some OpenedStore, _ status: NodeStatus, _ options: ConsensusOptions,
    clock: @escaping @Sendable () -> UInt64, bootClock: @escaping @Sendable () -> UInt64,
    wake: @escaping @Sendable () -> Void
  ) {
    assert(MemoryLayout<Proposal>.offset(of: \.next) == 0)
    (self.status, self.options, self.wake) = (status, options, wake)
    (self.clock, self.bootClock) = (clock, bootClock)
    reports = ApplyReports(applied: recovered.applied, revision: recovered.revision)
  }

  deinit {
    proposals.leave()
    var rest = takeProposals()
    rest.freeAll()
    proposals.free()
  }

  // MARK: Proposals

  /// Queues a command. Its one response comes through the sink. If this throws, the command was not queued, and the
  /// caller still owns its quota `claim`. If `wakes` is false, the caller must call `wake` soon.
  package func propose(
    _ tag: CommandTag, _ request: UnsafeRawBufferPointer, reply: ReplyAddress?, claim: Claim = Claim(),
    wakes: Bool = true
  ) throws(StatusError) {
    let now_ns = clock()
    do { try admit(Command.headSize + request.count, now_ns: now_ns) } catch {
      status.record(.proposalFailed)
      throw error
    }
    guard let proposal = Proposal.make(tag, request, reply: reply) else { throw .tooManyRequests }
    (proposal.pointee.claim, proposal.pointee.since_ns) = (claim, now_ns)
    status.addPending(count: 1, bytes: proposal.pointee.byteCount)
    if proposals.push(proposal), wakes { wake() }
  }

  /// Queues a command with its proposer, who is authorized at apply time while authentication is enabled.
  package func propose(
    _ tag: CommandTag, _ request: UnsafeRawBufferPointer, by proposer: Proposer, reply: ReplyAddress?,
    claim: Claim = Claim(),
    wakes: Bool = true
  ) throws(StatusError) {
    guard proposer != .nobody else { return try propose(tag, request, reply: reply, claim: claim, wakes: wakes) }
    let result: Result<Void, StatusError> = proposer.signed(tag, request).withUnsafeBytes { signed in
      Result { () throws(StatusError) in try propose(.called, signed, reply: reply, claim: claim, wakes: wakes) }
    }
    try result.get()
  }

  /// Queues an internal command. No client waits for its response, and it needs no permission.
  package func proposeOwn(_ tag: CommandTag, _ request: UnsafeRawBufferPointer) throws(StatusError) {
    try propose(tag, request, by: status.users.isEnabled.load(ordering: .relaxed) ? .server : .nobody, reply: nil)
  }

  private func admit(_ byteCount: Int, now_ns: UInt64) throws(StatusError) {
    guard !status.isStopping.load(ordering: .relaxed) else { throw .stopped }
    guard !status.isLogFull.load(ordering: .relaxed), !status.isApplyStalled.load(ordering: .relaxed) else {
      throw .noSpace
    }
    let (applied, committed) = (status.applied.load(ordering: .relaxed), status.committed.load(ordering: .relaxed))
    guard committed <= applied || committed - applied <= options.applyLagLimit,
      status.proposalsPending.load(ordering: .relaxed) <= options.applyLagLimit || !isInlineApplyHanging(now_ns),
      status.proposalBytesPending.load(ordering: .relaxed) + byteCount <= options.pendingBytesLimit
    else { throw .tooManyRequests }
  }

  /// Whether the consensus thread is stuck applying entries. All proposals then wait for the database, committed or
  /// not.
  private func isInlineApplyHanging(_ now_ns: UInt64) -> Bool {
    let begun_ns = status.applyingInline_ns.load(ordering: .relaxed)
    return begun_ns != 0 && now_ns > begun_ns + 20_000_000
  }

  // MARK: Other requests

  /// A request about leases or members, or one for the member `target`. Its one response comes through the sink.
  package func submit(
    _ rpc: RPC, _ body: [UInt8], reply: ReplyAddress, by caller: Proposer, target: NodeID? = nil,
    timeout_ns: UInt64? = nil, wakes: Bool = true
  ) throws(StatusError) {
    guard !status.isStopping.load(ordering: .relaxed) else { throw .stopped }
    let now_ns = clock()
    let request = MemberRequest(
      rpc: rpc, body: body, reply: reply, caller: caller, target: target, received_ns: now_ns,
      deadline_ns: now_ns + (timeout_ns ?? options.requestTimeout_ns))
    guard offer(.request(request), bytes: body.count, wakes: wakes) else { throw .tooManyRequests }
  }

  /// Calls `body` with nil once this member has applied all writes acknowledged before the call, or with an error if
  /// that cannot be confirmed. `body` may run on any thread.
  package func afterReadIndex(_ body: @escaping @Sendable (StatusError?) -> Void) {
    guard status.readPath(boot_ns: bootClock()) == .round else { return body(nil) }
    guard !status.isStopping.load(ordering: .relaxed) else { return body(.stopped) }
    if status.reads.join(now_ns: clock(), { body($0 ? nil : .timedOut) }) { wake() }
  }

  /// Drops the requests that have not reached a log or the leader yet. Each still gets one response. This is best
  /// effort: the request timeout drops them in any case.
  package func abandon(_ notice: AbandonedCalls.Notice) { _ = offer(.abandoned(notice), bytes: 0) }

  /// Asks the core to give up the disk space that the WAL does not need.
  package func requestSpace() { if status.replica == nil { _ = offer(.spaceWanted, bytes: 0) } }

  private func offer(_ event: MemberEvent, bytes: Int, wakes: Bool = true) -> Bool {
    let isTaken = mail.withLock { mail in
      guard mail.events.count < Self.eventsMax, mail.requestBytes + bytes <= Self.requestBytesMax else { return false }
      mail.events.append(event)
      mail.requestBytes += bytes
      return true
    }
    if isTaken { signal(wakes: wakes) }
    return isTaken
  }

  /// Queues a completion or a control event of the process. These cannot be rejected.
  package func deliver(_ event: MemberEvent) {
    mail.withLock { $0.events.append(event) }
    signal()
  }

  /// Wakes the driver only for the first event since it last took the mail. If that event was queued with `wakes`
  /// false, its caller wakes the driver soon.
  private func signal(wakes: Bool = true) {
    if !hasMail.exchange(true, ordering: .sequentiallyConsistent), wakes { wake() }
  }

  // MARK: The driver

  func takeMail() -> [MemberEvent] {
    guard hasMail.load(ordering: .sequentiallyConsistent), hasMail.exchange(false, ordering: .sequentiallyConsistent)
    else { return [] }
    return mail.withLock { mail in
      defer { mail = Mail() }
      return mail.events
    }
  }

  /// Oldest first.
  func takeProposals() -> ProposalList {
    var list = ProposalList()
    var next = proposals.takeAll()
    while let proposal = next {
      next = MPSCQueue.next(after: proposal)
      list.append(proposal.assumingMemoryBound(to: Proposal.self))
    }
    return list
  }

  /// Rejects the requests that were queued too late. Call after the core has exited and its thread has ended.
  package func rejectRest(_ sink: any ResponseSink, _ quota: Quota) {
    proposals.leave()
    var late = takeProposals()
    status.addPending(count: -late.count, bytes: -late.byteCount)
    quota.release(late.claims)
    for proposal in late { if let address = proposal.pointee.reply { sink.reject(address, .stopped) } }
    late.freeAll()
    for case .request(let request) in takeMail() { sink.reject(request.reply, .stopped) }
    status.reads.expire(since_ns: .max)
  }
}
