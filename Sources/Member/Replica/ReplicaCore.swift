// A read replica's policy, as a deterministic state machine. It takes the place of `MemberCore`: it grants the same
// `ReadGate` and feeds the same apply thread, with revisions as log indexes.
//
//   1. The store at revision R equals the upstream's at R. Revisions are published whole and in order (`Replication`).
//   2. A revision is published only after a probe has returned it or a later one (`EventBacklog`).
//   3. A linearizable read waits until the revision of a probe that was sent after its arrival is published (`Probes`).
//   4. The response to a forwarded write waits until its revision is published. A write that may have been executed is
//      never sent again (`ForwardedCalls`).
//   5. A watcher receives every event, or is canceled as compacted (`Store.oldestEvents`).
//   6. After a login, only probes are sent until one has succeeded. Every response's cluster ID is checked.
import NeedletailMessages

package struct ReplicaCore {
  let clusterID: UInt64
  var link: UpstreamLink
  var probes: Probes
  var replication: Replication
  var compaction: CompactionFollower
  var forwarded = ForwardedCalls()
  var effects = ReplicaEffects()
  var record: ReplicaRecord
  var view = ReplicaView()
  /// When the last probe succeeded, or when the replica started.
  var probed_ns: UInt64
  var isDenied = false
  /// The replica has caught up since its start, or has given up waiting for that.
  private var hasBegunServing = false
  private var published: ReplicaView?
  private var isStopped = false
  private(set) var now_ns: UInt64

  /// `seed` is random.
  package init(
    _ options: ReplicaOptions, clusterID: UInt64, _ position: ReplicaPosition, _ record: ReplicaRecord, seed: UInt64,
    now_ns: UInt64
  ) {
    (self.clusterID, self.record, self.now_ns, probed_ns) = (clusterID, record, now_ns, now_ns)
    link = UpstreamLink(options, seed: seed)
    probes = Probes(confirmed: position.applied)
    replication = Replication(options, applied: position.applied)
    compaction = CompactionFollower(compacted: position.compacted, now_ns: now_ns)
    view.confirmed_ns = now_ns
    // A crash can come between the base copy that follows a restore and the update of the record.
    if let floor = record.restoredBelow, position.applied > floor { update { $0.restoredBelow = nil } }
  }

  package mutating func takeEffects() -> [ReplicaEffect] {
    defer { effects.list = [] }
    return effects.list
  }

  package mutating func step(_ event: ReplicaEvent, now_ns: UInt64) {
    self.now_ns = now_ns
    guard !isStopped else {
      if case .request(let request) = event { effects.append(.respond(request, .failure(.stopped))) }
      return
    }
    switch event {
    case .connected: if link.phase == .connecting { link.logIn(&effects) }
    case .closed(let why): disconnect(why)
    case .heard(let line): link.heard(line, now_ns: now_ns)
    case .response(let call, let result): if link.isDialed { receive(call, result) }
    case .request(let request): forwarded.add(request, &effects)
    case .abandoned(let notice): forwarded.abandon(notice)
    case .readsWanted(let ticket): probes.want(forReads: ticket)
    case .applied(let position):
      replication.published(position.applied)
      compaction.published(position.compacted)
    case .diverged(let why):
      replication.diverged(why: why, &effects)
      probes.want()
    case .pageStored(let call, let failure): replication.pageStored(call, failure: failure, &effects)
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
    if let floor = record.restoredBelow, position.applied > floor { update { $0.restoredBelow = nil } }
    probes.want()
  }

  private mutating func stop() {
    if link.isDialed { closeLink() }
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

  /// Whether the store is known to equal the upstream's at the store's revision, and to have a continuation.
  private var isCurrentHistory: Bool { !replication.needsCopy && record.restoredBelow == nil }
  private var eventsWait: Bool { replication.backlog.received > probes.confirmed }
  private var isWaitingToServe: Bool { !hasBegunServing && record.isAccepted && replication.backlog.applied > 0 }

  private mutating func flush() {
    checkLink()
    forwarded.expire(now_ns: now_ns, &effects)
    if isDenied { forwarded.rejectUnsent(.permissionDenied, &effects) }
    if replication.isCopying { forwarded.rejectUnsent(.copyingUpstream, &effects) { $0.rpc.isWrite } }
    let isOpen = link.phase == .open
    replication.flush(confirmed: probes.confirmed, isOpen: isOpen, &effects)
    if isCurrentHistory { compaction.flush(index: replication.backlog.handed, &effects) }
    publish()
    if link.acceptsProbes, let due_ns = probes.due_ns(eventsWait: eventsWait), due_ns <= now_ns {
      probes.send(now_ns: now_ns, &effects)
    }
    if isOpen { forwarded.send(writes: isCurrentHistory, now_ns: now_ns, &effects) }
    if isOpen, isCurrentHistory { compaction.checkIfDue(now_ns: now_ns, &effects) }
    let isCallDue = link.isDialed && (!link.acceptsProbes || probes.isAnyInFlight)
    link.expect(.calls, within: isCallDue ? ReplicaTime.silence : nil, now_ns: now_ns)
    link.expect(.events, within: replication.silenceLimit_ns(confirmed: probes.confirmed), now_ns: now_ns)
  }

  private mutating func checkLink() {
    if let (line, why) = link.timeout(now_ns: now_ns) {
      if line == .events { replication.stalled(&effects) }
      return disconnect(why)
    }
    if let overdue_ns = probes.overdue_ns, overdue_ns <= now_ns { return disconnect("a probe got no response") }
    if case .draining(let until_ns) = link.phase, until_ns <= now_ns || !forwarded.isAnyInFlight {
      return disconnect("the endpoint is closing the connection")
    }
    link.dialIfDue(now_ns: now_ns, &effects)
  }

  /// The view comes first, because the reads that a grant resumes must find the replica serving.
  private mutating func publish() {
    var position = ReplicaPosition(applied: replication.backlog.applied, compacted: compaction.applied)
    let through = mutant(.replicaGrantsAtProbe) ? .max : position.applied
    let probe = isCurrentHistory ? probes.takePublished(through: through) : nil
    if probe != nil || (isWaitingToServe && now_ns >= probed_ns + ReplicaTime.startup) { hasBegunServing = true }
    view.confirmed_ns = max(view.confirmed_ns, probe?.sent_ns ?? 0)
    if probe != nil { view.isConfirmed = true }
    view.state = isDenied ? .denied : hasBegunServing ? .voter : .joining
    if isDenied || now_ns >= probed_ns + ReplicaTime.leaderless { view.leader = 0 }
    (view.isConnected, view.copies) = (link.phase == .open, replication.copies)
    if view != published { effects.append(.publish(view)) }
    published = view
    if let ticket = probe?.ticket { effects.append(.grantReads(ticket: ticket)) }
    if mutant(.replicaRespondsAtOnce) { position.applied = .max }
    if isCurrentHistory { forwarded.release(at: position, &effects) }
  }

  /// When the next turn is due without an event. Call after `flush`.
  package var nextDeadline_ns: UInt64? {
    let isOpen = link.phase == .open
    let deadlines = [
      link.nextDeadline_ns, forwarded.nextDeadline_ns, probes.overdue_ns,
      link.acceptsProbes ? probes.due_ns(eventsWait: eventsWait) : nil,
      isOpen && isCurrentHistory ? compaction.due_ns : nil,
      view.leader != 0 ? probed_ns + ReplicaTime.leaderless : nil,
      isWaitingToServe ? probed_ns + ReplicaTime.startup : nil,
    ]
    return deadlines.reduce(nil, earlier)
  }

  package func checkInvariants() {
    link.checkInvariants()
    probes.checkInvariants()
    replication.checkInvariants()
    compaction.checkInvariants()
    forwarded.checkInvariants()
    precondition(!isDenied || !record.isAccepted)
  }
}
