// A read replica's policy, as a deterministic state machine. It takes the place of `MemberCore`: it grants the same
// `ReadGate` and feeds the same apply thread, with revisions as log indexes.
//
//   1. The store at revision R equals the upstream's at R. Revisions are published whole and in order (`Replication`).
//   2. A revision is published only after a probe has returned it or a later one (`EventBacklog`).
//   3. A linearizable read waits until the revision of a probe that was sent after its arrival is published (`Probes`).
//   4. The response to a forwarded write waits until its revision is published. A write that may have been executed is
//      never sent again (`ForwardedCalls`).
//   5. A watcher receives every event, or is canceled as compacted (`Store.oldestEvents`).
//   6. After a login or a GOAWAY, only probes are sent until one has succeeded. Every response's cluster ID is checked.
//   7. Reads are granted and writes are forwarded only while a watch is open whose first revisions equal the store's last
//      (`HistoryCheck`). If an outage has left no revision to compare, all keys are compared first.
//   8. A replica begins to serve only at a probe's revision or a later one, also after a restart (`acceptIfDurable`).
//   9. The replica sends nothing that a proxy may respond to from its cache (`UpstreamRequest`).
import NeedletailMessages

package struct ReplicaCore {
  let clusterID: UInt64
  let login: ReplicaOptions.Login?
  var endpoints: EndpointRotation
  /// Nil during the pause between two attempts.
  var link: UpstreamLink?
  var failover = Failover()
  /// The connections that get no new calls, oldest first. Each is closed after its last call, or at its deadline.
  var retired: [(id: UpstreamConnectionID, until_ns: UInt64)] = []
  var probes: Probes
  var replication: Replication
  var compaction: CompactionFollower
  var forwarded = ForwardedCalls()
  private var renewals = RenewalOrder<ReplicaEffect>()
  var effects: ReplicaEffects
  var record: ReplicaRecord
  /// The revision of the probe that has accepted the replica, until the record says so.
  var acceptance: (revision: UInt64, hasRequestedCheckpoint: Bool)?
  private var checkpointed: UInt64
  var view = ReplicaView()
  /// When the last probe succeeded on any link, or when the replica started.
  var probed_ns: UInt64
  var isDenied = false
  /// The replica has caught up since its start, or has given up waiting for that.
  private var hasBegunServing = false
  private var published: ReplicaView?
  private var isStopped = false
  private(set) var now_ns: UInt64

  /// `seed` is random.
  package init(
    _ options: ReplicaOptions, clusterID: UInt64, _ position: ReplicaPosition, _ history: RecentHistory,
    _ record: ReplicaRecord, seed: UInt64, now_ns: UInt64
  ) {
    (self.clusterID, self.record, self.now_ns, probed_ns) = (clusterID, record, now_ns, now_ns)
    (login, checkpointed) = (options.login, position.applied)
    endpoints = EndpointRotation(options.endpoints, seed: seed)
    effects = ReplicaEffects(seed: seed)
    probes = Probes(confirmed: position.applied)
    // A crash can come between the base copy that follows a restore and the update of the record. An equal revision
    // proves nothing, because it may be the old history's.
    let proof = position.applied + (mutant(.replicaForgetsRestore) ? 1 : 0)
    let isRestored = record.restoredBelow.map { proof <= $0 } == true && position.applied > 0
    replication = Replication(options, applied: position.applied, history, isRestored: isRestored)
    compaction = CompactionFollower(compacted: position.compacted, now_ns: now_ns)
    view.confirmed_ns = now_ns
    update {
      if !isRestored { $0.restoredBelow = nil }
      // The database was lost.
      if position.applied == 0 { $0.isAccepted = false }
    }
  }

  package mutating func takeEffects() -> [ReplicaEffect] {
    defer { effects.list = [] }
    return renewals.order(effects.list) { if case .respond(let request, _) = $0 { request.reply } else { nil } }
  }

  package mutating func step(_ event: ReplicaEvent, now_ns: UInt64) {
    self.now_ns = now_ns
    guard !isStopped else {
      if case .request(let request) = event { effects.append(.respond(request, .failure(.stopped))) }
      return
    }
    switch event {
    case .resolved(let url, let addresses): endpoints.resolved(url: url, addresses)
    case .connected(let id): connected(id)
    case .closed(let id, let why): lose(id, why: why)
    case .draining(let id): drain(id)
    case .heard(let id):
      link?.heard(id, now_ns: now_ns)
      failover.heard(id, now_ns: now_ns)
    case .response(let call, let result):
      if knows(call.connection) { receive(call, result.mapError(\.withOriginalCode)) }
    case .request(var request):
      if request.rpc == .leaseKeepAlive, let reply = request.reply, !mutant(.replicaReordersRenewals) {
        request.reply = renewals.admit(reply)
      }
      forwarded.add(request, &effects)
    case .abandoned(let notice): forwarded.abandon(notice)
    case .readsWanted(let ticket): probes.want(forReads: ticket)
    case .applied(let position):
      replication.published(position.applied)
      compaction.published(position)
    case .checkpointed(let revision): checkpointed = max(checkpointed, revision)
    case .diverged(let why):
      replication.diverged(why: why, &effects)
      probes.want()
    case .pageStored(let call, let failure): replication.pageStored(call, failure: failure, &effects)
    case .pageCompared(let call, let isSame):
      if isSame { endpoints.madeProgress() }
      if let mismatch = replication.pageCompared(call, isSame: isSame, &effects) { copyAgain(after: mismatch) }
    case .installed(let position): installed(position)
    case .stop: stop()
    case .flush: flush()
    }
  }

  private mutating func installed(_ position: ReplicaPosition?) {
    replication.installed(succeeded: position != nil, &effects)
    guard let position else { return }
    compaction.stopCheck(&effects)
    compaction = CompactionFollower(compacted: position.compacted, now_ns: now_ns)
    checkpointed = position.applied
    if !replication.needsCopy { update { $0.restoredBelow = nil } }
    probes.want()
  }

  private mutating func stop() {
    failover.stop(&effects)
    retireLink(isFailover: false)
    for (id, _) in retired { close(id) }
    forwarded.rejectUnsent(.stopped, &effects)
    forwarded.rejectHeld(&effects)
    isStopped = true
    effects.append(.exit)
  }

  mutating func update(_ change: (inout ReplicaRecord) -> Void) {
    let before = record
    change(&record)
    if record != before { effects.append(.save(record)) }
  }

  // MARK: The end of a turn

  private var eventsWait: Bool { replication.backlog.received > probes.confirmed }
  private var isWaitingToServe: Bool { !hasBegunServing && record.isAccepted }
  /// The connection for calls, if the upstream has the store's history.
  private var trustedConnection: UpstreamConnectionID? { replication.isCompared ? link?.openConnection(.calls) : nil }

  /// A new connection gets one probe at first. More could cause a GOAWAY before it has served any.
  private var probeDue_ns: UInt64? {
    guard let link, link.acceptsProbes, link.hasServed(.calls) || !probes.uses(link.connection(.calls)) else {
      return nil
    }
    return probes.due_ns(eventsWait: eventsWait)
  }

  private mutating func flush() {
    forwarded.expire(now_ns: now_ns, &effects)
    maintainConnections()
    if isDenied { forwarded.rejectUnsent(.permissionDenied, &effects) }
    if replication.isCopying { forwarded.rejectUnsent(.copyingUpstream, &effects) { $0.rpc.isWrite } }
    replication.flush(confirmed: probes.confirmed, on: link?.openConnection(.events), now_ns: now_ns, &effects)
    link?.expect(.events, within: replication.silenceLimit_ns(confirmed: probes.confirmed), now_ns: now_ns)
    if !replication.needsCopy { compaction.flush(index: replication.backlog.handed, &effects) }
    acceptIfDurable()
    publish()
    let isOverdue = overdue_ns.map { $0 <= now_ns } ?? false
    flushFailover(isOverdue: isOverdue)
    sendCalls(isOverdue: isOverdue)
  }

  private mutating func sendCalls(isOverdue: Bool) {
    guard let current = link else { return }
    if let probeDue_ns, probeDue_ns <= now_ns { sendProbes(on: current) }
    if let calls = current.openConnection(.calls) {
      // A write that is sent to a frozen member is lost to its client. One that waits can take the next link.
      forwarded.send(on: calls, writes: replication.isCompared && !isOverdue, now_ns: now_ns, &effects)
    }
    if let trustedConnection { compaction.checkIfDue(on: trustedConnection, now_ns: now_ns, &effects) }
    let isCallDue = !current.acceptsProbes || probes.isAnyInFlight
    link?.expect(.calls, within: isCallDue ? ReplicaTime.silence : nil, now_ns: now_ns)
  }

  /// A successor for events gets its own probe. A successor for calls may wait for one too, so another follows.
  private mutating func sendProbes(on link: UpstreamLink) {
    if let events = link.unprobedEvents, !probes.uses(events) {
      probes.send(on: events, now_ns: now_ns, &effects)
      probes.want()
    } else {
      probes.send(on: link.connection(.calls), now_ns: now_ns, &effects)
    }
  }

  /// The record lets a restarted replica serve its checkpoint without a probe. The first base copy is older than its
  /// probe, so the record waits for a checkpoint at the probe's revision.
  private mutating func acceptIfDurable() {
    guard let (revision, hasRequestedCheckpoint) = acceptance else { return }
    if checkpointed >= revision || (mutant(.replicaServesOldCopy) && checkpointed > 0) {
      acceptance = nil
      update { $0.isAccepted = true }
    } else if replication.backlog.applied >= revision, !hasRequestedCheckpoint {
      acceptance = (revision, true)
      effects.append(.checkpoint)
    }
  }

  /// The view comes first, because the reads that a grant resumes must find the replica serving.
  private mutating func publish() {
    var position = ReplicaPosition(
      applied: replication.backlog.applied, compacted: compaction.applied, wasCompacted: compaction.wasCompacted)
    let through = mutant(.replicaGrantsAtProbe) ? .max : position.applied
    if isWaitingToServe {
      // Renewals and serializable reads need not wait for the comparison.
      let hasCaughtUp = !replication.needsCopy && probes.hasResult(through: through)
      hasBegunServing = hasCaughtUp || now_ns >= probed_ns + ReplicaTime.startup
    }
    let probe =
      hasBegunServing && replication.isCompared ? probes.takePublished(through: through, now_ns: now_ns, &effects) : nil
    if let last = probe?.last, last.sent_ns >= view.confirmed_ns {
      (view.confirmed_ns, view.isConfirmed) = (last.sent_ns, true)
      if last.term != view.appliedTerm { (view.appliedTerm, view.appliedTermSince) = (last.term, last.revision) }
    }
    if mutant(.replicaTermBeforeRevision) { (view.appliedTerm, view.appliedTermSince) = (view.term, 0) }
    view.state = isDenied ? .denied : hasBegunServing ? .voter : .joining
    view.isLeaderless = isDenied || now_ns >= probed_ns + ReplicaTime.leaderless
    if view.isLeaderless { view.leader = 0 }
    (view.isConnected, view.copies) = (link?.phase == .open, replication.copies)
    if view != published { effects.append(.publish(view)) }
    published = view
    if let ticket = probe?.ticket {
      effects.append(.record(.readsGranted(ticket: ticket, at_ns: now_ns)))
      effects.append(.grantReads(ticket: ticket))
    }
    if mutant(.replicaRespondsAtOnce) { position.applied = .max }
    if !replication.needsCopy { forwarded.release(at: position, &effects) }
  }

  /// When the next turn is due without an event. Call after `flush`.
  package var nextDeadline_ns: UInt64? {
    let deadlines = [
      link == nil ? endpoints.due_ns : link?.nextDeadline_ns, forwarded.nextDeadline_ns, probes.timeout_ns,
      retired.first?.until_ns,
      overdue_ns.map { $0 > now_ns ? $0 : failover.deadline_ns(patience_ns: patience_ns) },
      probeDue_ns,
      trustedConnection == nil ? nil : compaction.due_ns,
      view.isLeaderless ? nil : probed_ns + ReplicaTime.leaderless,
      isWaitingToServe ? probed_ns + ReplicaTime.startup : nil,
    ]
    return deadlines.reduce(nil, earlier)
  }

  package func checkInvariants() {
    endpoints.checkInvariants()
    probes.checkInvariants()
    replication.checkInvariants()
    compaction.checkInvariants()
    forwarded.checkInvariants()
    precondition(!isDenied || !record.isAccepted)
    precondition(record.restoredBelow == nil || replication.needsCopy)
    precondition(retired.count <= Self.retiredMax && (link != nil || failover.link == nil))
  }
}
