// One turn of a member: collects its events, steps the core, and performs the effects that need no device. The server and the
// simulator run the same turn, and differ only in their `MemberHost`.
import NeedletailMVCC
import NeedletailMessages

/// The devices and threads of a driver.
package protocol MemberHost {
  func perform(_ effect: PeerEffect)
  func perform(_ effect: StorageEffect)
  func serve(_ work: ServiceWork)
  /// Grants the ticket at the `ReadGate`, and wakes the reactors that wait for it.
  func grantReads(ticket: UInt64)
  func log(_ record: LogRecord)
  func resigned()
  func exit(_ exit: MemberExit)
}

/// One thread uses it at a time, and no call re-enters. Run-time exclusivity checks are disabled, because they would
/// cost a seventh of a put.
package final class MemberRunner {
  @exclusivity(unchecked) package private(set) var core: MemberCore
  /// The effects of the last turn. The driver passes each to `perform`.
  @exclusivity(unchecked) package private(set) var effects = Effects()
  /// Receives every event. The simulator uses it.
  @exclusivity(unchecked) package var observer: ((MemberEvent) -> Void)?
  private let inbox: MemberInbox
  private let status: NodeStatus
  private let quota: Quota
  private let sink: any ResponseSink
  private var authorizer: Authorizer
  @exclusivity(unchecked) private var responses: [(address: ReplyAddress, status: UInt32, body: [UInt8])] = []
  /// Events that the runner itself has for the next turn.
  @exclusivity(unchecked) private var completions: [MemberEvent] = [.start]
  @exclusivity(unchecked) private var checkpointed: UInt64 = 0
  /// In monotonic time. If nil, only a wake-up starts the next turn.
  @exclusivity(unchecked) private var deadline_ns: UInt64? = 0

  /// `incarnation` and `seed` are random.
  package init(
    _ recovered: Recovered, _ options: ConsensusOptions, _ inbox: MemberInbox, _ quota: Quota, sink: any ResponseSink,
    incarnation: UInt64, seed: UInt64, now: Instant
  ) throws(RecoveryError) {
    (self.inbox, status, self.quota, self.sink) = (inbox, inbox.status, quota, sink)
    authorizer = Authorizer(recovered.store, inbox.status.users)
    core = try MemberCore(recovered, options, incarnation: incarnation, seed: seed, now: now)
    // Reactors may serve before the first turn.
    status.publish(core.view())
  }

  deinit { core.free() }

  /// `peerEvents` have been received already. The clock is read after all input is collected, so a read lease that holds at that
  /// time holds for every read of the turn.
  package func turn(_ peerEvents: [PeerEvent], clock: () -> Instant) {
    if !effects.list.isEmpty { effects.list.removeAll(keepingCapacity: true) }
    // Take the mail first. An install is posted after the reports of all earlier commits, and an abandonment notice
    // after its proposal. This turn therefore also sees those reports and that proposal.
    let mail = inbox.takeMail()
    let report = inbox.reports.take(after: core.store.applied)
    let proposals = inbox.takeProposals()
    let ticket = status.reads.isWanted ? status.reads.close() : nil
    let now = clock()
    if !completions.isEmpty { for event in completions.remove(where: { _ in true }) { step(event, now) } }
    if let report { step(.applied(report), now) }
    stepStorage(now)
    for event in peerEvents { step(.peer(event), now) }
    for event in mail { step(event, now) }
    if !proposals.isEmpty { step(.proposals(proposals), now) }
    if let ticket { step(.readsWanted(ticket: ticket, isForClient: status.reads.takeClientRead()), now) }
    if let deadline_ns, deadline_ns <= now.monotonic_ns { step(.timer, now) }
    step(.flush, now)
    deadline_ns = core.nextDeadline_ns()
    status.reads.expire(since_ns: now.monotonic_ns - min(now.monotonic_ns, status.requestTimeout_ns))
  }

  private func stepStorage(_ now: Instant) {
    step(.logReady, now)
    let isStalled = status.isApplyStalled.load(ordering: .relaxed)
    if isStalled != core.store.isStalled { step(.applyStalled(isStalled), now) }
    let isDiverged = status.isDiverged.load(ordering: .relaxed)
    if isDiverged != core.history.isDiverged { step(.diverged(isDiverged), now) }
    let excess = inbox.reports.excessIndex
    if excess != core.quotaAlarm.excessIndex { step(.quotaExcess(index: excess), now) }
    let index = status.checkpointed.load(ordering: .acquiring)
    guard index != checkpointed else { return }
    checkpointed = index
    step(.checkpointed(index: index), now)
  }

  private func step(_ event: consuming MemberEvent, _ now: Instant) {
    observer?(copy event)
    core.step(event, now: now, into: &effects)
  }

  /// Call after performing the effects. Returns the monotonic time at which the next turn is due without a wake-up.
  package func finishTurn() -> UInt64? {
    inbox.reports.await(core.awaitedIndex()) || !completions.isEmpty ? 0 : deadline_ns
  }

  /// Performs and removes `effects`. Each is moved out of the list, because copying costs more than most effects do.
  package func performEffects(on host: some MemberHost) {
    effects.list.withUnsafeMutableBufferPointer { $0.reverse() }
    while let effect = effects.list.popLast() {
      switch consume effect {
      case .respond(let address, let status, let body): responses.append((address, status, body))
      case .record(let measurement): status.record(measurement)
      case .storage(let effect): perform(effect, on: host)
      case let other: perform(other, on: host)
      }
    }
    if !responses.isEmpty { respondTogether() }
  }

  /// Sends the responses as one batch. A wake-up per response would cost more than a keep-alive itself.
  private func respondTogether() {
    defer { responses.removeAll(keepingCapacity: true) }
    var (bodies, heads) = ([UInt8](), [(address: ReplyAddress, status: UInt32, place: Range<Int>)]())
    for (address, status, body) in responses {
      heads.append((address, status, bodies.count..<bodies.count + body.count))
      bodies += body
    }
    bodies.withUnsafeBytes { bytes in
      sink.reply(
        heads.map { Applier.Response(address: $0.address, status: $0.status, body: .init(rebasing: bytes[$0.place])) })
    }
  }

  private func perform(_ effect: StorageEffect, on host: some MemberHost) {
    if case .apply(let list, _) = effect {
      status.logBytes.wrappingAdd(UInt64(list.byteCount), ordering: .relaxed)
      status.committed.store(list.lastIndex, ordering: .releasing)
    }
    host.perform(effect)
  }

  package func perform(_ effect: MemberEffect, on host: some MemberHost) {
    switch effect {
    case .publish(let view): status.publish(view)
    case .respond(let address, let status, let body):
      body.withUnsafeBytes { sink.reply(to: address, status: status, body: $0) }
    case .charge(let count, let bytes): status.addPending(count: count, bytes: bytes)
    case .release(let count, let bytes, let claims):
      status.addPending(count: -count, bytes: -bytes)
      quota.release(claims)
    case .grantReads(let ticket): host.grantReads(ticket: ticket)
    case .authorize(let request):
      var rejection: StatusError?
      do { try authorizer.check(request) } catch { rejection = error }
      completions.append(.authorized(request, rejection))
    case .serve(let work): host.serve(work)
    case .peer(let effect): host.perform(effect)
    case .storage(let effect): perform(effect, on: host)
    case .record(let measurement): status.record(measurement)
    case .log(let record): host.log(record)
    case .resigned: host.resigned()
    case .exit(let exit): host.exit(exit)
    }
  }
}
