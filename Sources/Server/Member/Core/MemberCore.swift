// All of a member's policy, as a deterministic state machine: events in, effects out. The server's consensus thread and the
// simulator are its two drivers. It has no thread, clock, socket, lock or logger; `.ci/core` checks that.
//
// Each part owns its state and knows no other part. The core routes between them: this file takes events, `+Requests` and
// `+Peers` route what clients and peers send, `+Reads` and `+ReadLeases` confirm reads, `+Recovery` guards the member's
// history, and `+Turn` ends a turn.
import Glibc
import NeedletailMVCC
import NeedletailMessages
import NeedletailRaft

/// The struct is not copyable, and the queries that a turn makes are `mutating`. Otherwise the compiler would copy the
/// whole struct for each query.
package struct MemberCore: ~Copyable {
  let identity: StoreIdentity
  let options: ConsensusOptions
  /// Drivers may read the node, but must not mutate it.
  package let node: RaftNode
  /// The time of the current event.
  private(set) var now: Instant

  var lifecycle: Lifecycle
  var leadership: Leadership
  var log: LogHealth
  var proposals: Proposals
  var peerProposals = PeerProposals()
  var reads: ReadIndex
  var directReads: DirectReads
  var readLeases: ReadLeases
  var grants: ReadGrants
  var heldLease: HeldLease
  var publishedEnd = PublishedEnd()
  var missingLeases: MissingLeases
  var forwarding: Forwarding
  var membership: Membership
  var leases: Leases
  var renewals = RenewalOrder<MemberEffect>()
  var quotaAlarm: QuotaAlarm
  var snapshots: SnapshotTransfer
  var retention: Retention
  var peers: PeerTable
  var history: History
  var firstContact: FirstContact

  /// The store, as of the last report.
  var store: (applied: UInt64, term: UInt64, revision: UInt64, isAuthEnabled: Bool, isStalled: Bool)
  /// A snapshot is installed, and Raft must restart after it.
  var installed: StoreSummary?
  /// Notices of abandoned calls. They are collected so that each queue is searched once for all of them.
  var abandoned = AbandonedCalls()
  /// The number of `authorize` effects without a result. None is added while the member stops.
  var authorizations = 0
  /// When a round of reads last went to all voters.
  var widened_ns: UInt64 = 0
  /// The last ticket of a `grantReads` effect.
  var grantedTicket: UInt64 = 0
  var unsentReply: (ConnectionID, LeaseReply)?
  var published: MemberView?
  /// The last turn has left work that Raft has not seen.
  var needsTurn = true
  package internal(set) var hasExited = false

  /// `incarnation` distinguishes this process from all others in the cluster, past and present. It is not 0.
  init(
    _ recovered: Recovered, _ options: ConsensusOptions, incarnation: UInt64, seed: UInt64, now: Instant
  ) throws(RecoveryError) {
    let summary = recovered.summary
    (identity, self.options, self.now) = (recovered.store.identity, options, now)
    lifecycle = Lifecycle(
      identity.memberID, summary.members, authRecovery: recovered.authRecovery, hasState: recovered.hasState)
    history = History(recovered.history, options)
    node = try RaftNode(recovered, options, seed: seed)
    firstContact = FirstContact(recovered, options, now_ns: now.monotonic_ns)
    leadership = Leadership(options, now: now)
    log = LogHealth(options, isFull: node.log.isFull)
    proposals = Proposals(incarnation: incarnation, timeout_ns: options.requestTimeout_ns)
    reads = ReadIndex(incarnation: incarnation, options)
    directReads = DirectReads(identity.memberID)
    readLeases = ReadLeases(
      identity.memberID, incarnation: incarnation, options, recorded_ns: node.termFile.withholding_ns, now: now)
    grants = ReadGrants(options)
    heldLease = HeldLease(incarnation: incarnation, options, now: now)
    missingLeases = MissingLeases(options)
    forwarding = Forwarding(identity.memberID)
    membership = Membership(summary.members, ownRecord: recovered.ownRecord, options)
    leases = Leases(summary.leases, options, now_ns: now.monotonic_ns)
    quotaAlarm = QuotaAlarm(recoveredIndex: node.standing.lastIndex, timeout_ns: options.requestTimeout_ns)
    snapshots = SnapshotTransfer(options)
    retention = Retention(options)
    let handshake = Handshake(
      identity: identity, incarnation: incarnation, diskID: recovered.ownRecord.diskID, origin: recovered.origin,
      history: history.claim(appliedTerm: 0))
    peers = PeerTable(handshake, options, seed: seed)
    store = (recovered.applied, summary.applied.term, summary.revision, summary.isAuthEnabled, !recovered.rest.isEmpty)
    node.abstains = firstContact.isWaiting
  }

  var now_ns: UInt64 { now.monotonic_ns }

  package mutating func step(_ event: consuming MemberEvent, now: Instant, into effects: inout Effects) {
    self.now = now
    guard !hasExited else { return discard(event) }
    let endsTurn = if case .flush = event { true } else { false }
    do throws(RaftNodeError) { try handle(event, &effects) } catch { fail("\(error)", &effects) }
    if endsTurn || hasExited, !renewals.isEmpty { orderRenewals(&effects) }
  }

  private mutating func handle(_ event: consuming MemberEvent, _ effects: inout Effects) throws(RaftNodeError) {
    switch consume event {
    case .start:
      if log.isFull { LogHealth.logFull(at: "a new segment", ENOSPC, &effects) }
      if lifecycle.state.isCatchingUp, !node.isRescuing {
        effects.log(.info, "client requests wait until this member has the cluster's authentication state")
      }
      publish(&effects)
      membersChanged(&effects)
    case .resign:
      leadership.beginResigning()
      heldLease.isStopping = true
    case .stop: beginStop(&effects)
    case .proposals(let list):
      // Drop abandoned calls first, because a client may reuse a stream's number.
      dropAbandoned(&effects)
      proposals.hold(list)
    case .readsWanted(let ticket, let isForClient):
      reads.want(ticket: ticket, now_ns: now_ns)
      if isForClient { heldLease.noteClientRead(now_ns: now_ns) }
    case .request(let request): admit(request, &effects)
    case .abandoned(let notice): abandoned.add(notice)
    case .authorized(let request, let error): authorized(request, error, &effects)
    case .served(let address, let status, let body): effects.respond(to: address, status: status, body)
    case .peer(let event): handle(event, &effects)
    case .logReady: try log.reap(node, now_ns: now_ns, &effects)
    case .applied(let report): try take(report, &effects)
    case .applyStalled(let isStalled): store.isStalled = isStalled
    case .spaceWanted:
      try retention.trim(node, hasOthers: lifecycle.hasOthers, isShortOfSpace: true, &effects)
      do { try node.log.dropSpares() } catch { throw .log(error) }
    case .checkpointed(let index): retention.checkpointed(through: index)
    case .quotaExcess(let index): quotaAlarm.take(excessIndex: index)
    case .diverged(let isDiverged): history.set(isDiverged: isDiverged)
    case .chunkWritten(let id, let failure): snapshots.chunkWritten(id, failure: failure, now_ns: now_ns, &effects)
    case .verified(let id, let result): snapshots.verified(id, result, node, now_ns: now_ns, &effects)
    case .installed(let summary):
      // After a failed rescue, Raft still has no store to continue.
      if !summary.members.awaitsRescue { installed = summary }
      snapshots.installed(applied: summary.applied.index, now_ns: now_ns, &effects)
    case .historySaved(let failure):
      if history.saved(failure: failure, now_ns: now_ns, &effects) { announceHistory(&effects) }
    case .timer: expire(&effects)
    case .flush: try flush(&effects)
    }
  }

  private func discard(_ event: MemberEvent) {
    if case .proposals(var list) = event { list.freeAll() }
  }

  // MARK: Wake-ups

  /// When the next `timer` event is due, in monotonic time.
  package mutating func nextDeadline_ns() -> UInt64? {
    guard !hasExited else { return nil }
    guard !needsTurn else { return now_ns }
    var due_ns = earlier(proposals.nextDeadline_ns, earlier(log.nextDeadline_ns(now_ns: now_ns), lifecycle.stopBy_ns))
    if needsTicks { due_ns = earlier(due_ns, leadership.nextTick_ns(now: now)) }
    due_ns = earlier(due_ns, earlier(nextReadDeadline_ns(), forwarding.nextDeadline_ns))
    due_ns = earlier(due_ns, earlier(membership.nextDeadline_ns, leases.nextDeadline_ns(isLeading: isLeading)))
    due_ns = earlier(due_ns, earlier(history.nextDeadline_ns, nextLeaseDeadline_ns()))
    return earlier(due_ns, earlier(snapshots.nextDeadline_ns, peers.nextDeadline_ns))
  }

  /// The entry whose application must wake the core. Other reports can wait for the next turn, so a single member's
  /// commits cause no wake-up.
  package mutating func awaitedIndex() -> UInt64? {
    guard !node.isInstalling else { return nil }
    let (standing, handed) = (node.standing, node.lastHanded)
    let isWaiting =
      proposals.isHolding || standing.committed > handed || (standing.role == .leader && !isLeading)
      || lifecycle.awaitsApply || membership.hasRequests || leases.hasWaiting || quotaAlarm.isDue
    let forReads = reads.isIdle ? nil : earlier(reads.awaitedIndex, floorForTickets())
    return earlier(forReads, isWaiting && handed > store.applied ? handed : nil)
  }

  /// A leader without other members has nothing to do on a tick.
  var needsTicks: Bool {
    lifecycle.hasOthers || (node.standing.role != .leader && !mutant(.survivorWaitsForLeader))
  }

  var hasSpace: Bool { !log.isFull && !store.isStalled }

  /// This member leads and has applied all entries of earlier terms.
  var isLeading: Bool { leadership.ledTerm != nil && node.leads(leadership.ledTerm ?? 0) }

  // MARK: The store

  private mutating func take(_ report: ApplyReport, _ effects: inout Effects) throws(RaftNodeError) {
    (store.applied, store.term, store.revision) = (report.index, report.term, report.revision)
    var (hasNewMembers, configChanges) = (false, [ConfigChange]())
    for change in report.changes {
      switch change {
      case .members(let table, let changes):
        hasNewMembers = true
        configChanges += changes
        let hasPromotion = changes.contains { MemberChange($0)?.isPromotion == true }
        if hasPromotion, node.standing.role == .leader { effects.append(.record(.learnerPromoted)) }
        membership.take(table, changes: changes, &effects)
      case .leases(let events): leases.take(events, now_ns: now_ns)
      case .auth(let isEnabled): store.isAuthEnabled = isEnabled
      }
    }
    leases.applied(through: report.index)
    do { try node.applied(to: report.index, changes: configChanges) } catch { throw .raft(error) }
    if hasNewMembers { membersChanged(&effects) }
  }

  mutating func membersChanged(_ effects: inout Effects) {
    let table = membership.table
    forwarding.confirmChanges(in: table, &effects)
    confirmRemovals(of: table.removed, &effects)
    history.follow(table)
    peers.follow(
      table.records.isEmpty ? MemberTable(listed: history.lastKnownMembers) : table, now_ns: now_ns, &effects)
    // A member that has become the only voter campaigns at once.
    updateLease()
    lifecycle.membersChanged(table, node, &effects)
    firstContact.warnOfFlags(hasOthers: lifecycle.hasOthers, &effects)
  }

  /// Adopts the installed store's state once Raft has restarted after the snapshot. Waiting proposals time out and are
  /// not proposed again, because the snapshot may contain them.
  mutating func adopt(_ summary: StoreSummary, _ effects: inout Effects) {
    (store.applied, store.term, store.revision) = (summary.applied.index, summary.applied.term, summary.revision)
    store.isAuthEnabled = summary.isAuthEnabled
    proposals.forgetWaiting(&effects)
    leases.restart(with: summary.leases, now_ns: now_ns)
    // Ignore the empty member table of a joining member whose install has failed. It would replace the members learned
    // from handshakes.
    guard summary.applied.index > 0 else { return }
    membership.take(summary.members, changes: [], &effects)
    membersChanged(&effects)
  }

  // MARK: Shutdown

  private mutating func beginStop(_ effects: inout Effects) {
    // A cluster member stops within an election timeout. A single member waits only for its disk, up to the request
    // timeout.
    lifecycle.beginStop(by_ns: now_ns + (lifecycle.hasOthers ? options.election_ns : options.requestTimeout_ns))
    if lifecycle.hasOthers { leadership.beginResigning() }
    heldLease.isStopping = true
  }

  /// Stops when nothing of this member's is in flight, another member leads and has recalled this member's read lease, or
  /// at the deadline.
  mutating func finishStop(_ effects: inout Effects) {
    guard let stopBy_ns = lifecycle.stopBy_ns else { return }
    let isDone = (log.isFull || proposals.isEmpty) && !leadership.isResigning && !heldLease.isAwaited(now: now)
    guard now_ns >= stopBy_ns || isDone, authorizations == 0 else { return }
    proposals.forgetWaiting(&effects)
    proposals.rejectHeld(.timedOut, &effects)
    forwarding.rejectAll(.stopped, &effects)
    membership.rejectAll(.stopped, &effects)
    for request in leases.takeAll() { effects.reject(request.reply, .stopped) }
    for reply in leases.listings.take(through: .max) { effects.reject(reply, .stopped) }
    snapshots.stop(now_ns: now_ns, &effects)
    node.log.close()
    hasExited = true
    effects.append(.exit(.stopped))
  }

  /// Exits at once. Nothing is acknowledged after a failure.
  mutating func fail(_ why: String, _ effects: inout Effects) { fail(.failed(why), &effects) }

  mutating func fail(_ exit: MemberExit, _ effects: inout Effects) {
    lifecycle.fail()
    publish(&effects)
    effects.append(.exit(exit))
    hasExited = true
  }

  /// Frees the proposals that a failure or a crash has left.
  mutating func free() { proposals.freeAll() }

  // MARK: Checks

  package var isLogFull: Bool { log.isFull }

  /// No request, round, transfer or alarm is pending.
  package var isIdle: Bool {
    proposals.isEmpty && peerProposals.isEmpty && reads.isIdle && forwarding.isIdle && membership.isIdle
      && leases.isIdle && renewals.isEmpty && snapshots.isIdle && !quotaAlarm.isDue
  }

  /// The last entry that the store has reported.
  package var appliedIndex: UInt64 { store.applied }

  /// The leases whose revocation the next turn proposes.
  package var expiredLeases: [Int64] { leases.expired }

  /// The remaining TTL with which the lease would restart if this member were elected. Nil for its whole TTL.
  package func checkpoint(ofLease id: Int64) -> Int64? { leases.appliedCheckpoint(of: id) }

  /// Recounts every queue. The simulator calls it after each turn.
  package func checkInvariants() {
    lifecycle.checkInvariants()
    leadership.checkInvariants()
    log.checkInvariants()
    proposals.checkInvariants()
    peerProposals.checkInvariants()
    reads.checkInvariants()
    directReads.checkInvariants()
    readLeases.checkInvariants()
    grants.checkInvariants()
    forwarding.checkInvariants()
    membership.checkInvariants()
    leases.checkInvariants()
    quotaAlarm.checkInvariants()
    snapshots.checkInvariants()
    retention.checkInvariants()
    peers.checkInvariants()
    history.checkInvariants()
    firstContact.checkInvariants()
  }
}
