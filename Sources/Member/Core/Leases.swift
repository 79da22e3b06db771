// Lease deadlines. Every member keeps the table; the leader renews leases and proposes their revocation.
//
// The leader confirms its leadership before it responds to a renewal, so that no successor gives the lease an earlier
// end than the client was promised. It also confirms its leadership before it revokes a lease. Renewals that arrived in
// time are served before the revocation.
import NeedletailMVCC
import NeedletailMessages
import NeedletailRaft

struct Leases {
  private struct Waiter {
    let request: MemberRequest
    let lease: Int64
    /// The ReadIndex round that it waits for.
    let round: UInt64
  }

  private enum Expiry {
    case idle(until_ns: UInt64)
    /// Leases that had expired at `since_ns` are revoked when the round is granted.
    case confirming(round: UInt64, since_ns: UInt64)
  }

  private static var undoing: UInt64 { .max }
  static var waitingMax: Int { 1 << 18 }
  /// Bounds of one turn, so that heartbeats are not delayed.
  private static var heapStepsMax: Int { 4_096 }
  private static var checkpointsMax: Int { 1_000 }

  private let options: ConsensusOptions
  private var table: LeaseTable
  private var waiting: [Waiter] = []
  private var scan = ExpiryScan()
  /// Maps a lease to the index of its grant or revocation that is committed but not yet reported as applied. Clients
  /// may already have seen that entry's result. The value is `undoing` for an entry that undoes a checkpoint, because
  /// its index is unknown.
  private var unsettled: [Int64: UInt64] = [:]
  /// The arrival times of the requests that are being authorized.
  private var authorizing: [UInt64] = []
  var listings = LeaseListings()
  private var expiry = Expiry.idle(until_ns: 0)
  /// Expired leases whose revocation is proposed in the next turn.
  private var expired: [Int64] = []
  private var checkpointDue_ns: UInt64
  /// Leases that the checkpoint in progress has not reached.
  private var uncheckpointed: [Int64] = []
  /// The checkpoint's next part is proposed when the previous one has been applied, so that writes never queue behind
  /// many. In case that part is lost, the next is also due at this time.
  private var nextPart_ns: UInt64 = 0

  init(_ table: LeaseTable, _ options: ConsensusOptions, now_ns: UInt64) {
    (self.table, self.options) = (table, options)
    checkpointDue_ns = now_ns + options.leases.checkpoint_ms * 1_000_000
    restart(now_ns: now_ns)
  }

  var isIdle: Bool { waiting.isEmpty && authorizing.isEmpty && listings.isEmpty }
  /// Without leases and requests, a turn has nothing to do here.
  var isUnused: Bool { isIdle && table.count == 0 }
  var hasExpired: Bool { !expired.isEmpty }
  var hasWaiting: Bool { !waiting.isEmpty || !listings.isEmpty }
  /// A new request need not wait for an earlier request or an unapplied entry.
  var isSettled: Bool { waiting.isEmpty && unsettled.isEmpty }

  /// When the next request timeout, lease expiry or lease checkpoint is due. It is `mutating` only to keep the compiler
  /// from copying the whole struct for the call.
  mutating func nextDeadline_ns(isLeading: Bool) -> UInt64? {
    let requests_ns = earlier(waiting.isEmpty ? nil : scan.due_ns, listings.nextDeadline_ns)
    guard isLeading, let first_ns = table.firstDeadline_ns else { return requests_ns }
    let expiry_ns =
      switch expiry {
      case .idle(let until_ns): max(until_ns, first_ns)
      case .confirming(_, let since_ns): since_ns + options.requestTimeout_ns
      }
    return earlier(requests_ns, min(expiry_ns, uncheckpointed.isEmpty ? checkpointDue_ns : nextPart_ns))
  }

  // MARK: The log

  /// Restarts every lease's deadline, because this member does not know the renewals of an earlier leader.
  mutating func restart(with loaded: LeaseTable? = nil, now_ns: UInt64) {
    if let loaded { (table, unsettled, listings.lastChange) = (loaded, [:], 0) }
    table.restart(from_ns: now_ns + options.leases.grace_ms * 1_000_000)
    (expiry, expired, uncheckpointed) = (.idle(until_ns: 0), [], [])
  }

  /// Requests must see the grants and revocations among these entries. With other voters, the ReadIndex round of a
  /// request about one lease ensures that. A sole voter runs no rounds, and neither does a listing.
  mutating func willApply(_ list: ProposalList, isSoleVoter: Bool) {
    for proposal in list {
      guard let lease = Command.lease(changedBy: proposal.bytes) else { continue }
      listings.lastChange = proposal.pointee.index
      if isSoleVoter { unsettled[lease] = proposal.pointee.index }
    }
  }

  mutating func take(_ events: [LeaseEvent], now_ns: UInt64) {
    for event in events {
      switch event.kind {
      case .granted: table.grant(event.id, ttl: event.number, now_ns: now_ns)
      case .revoked:
        table.revoked(event.id)
        if hasExpired { expired.removeAll { $0 == event.id } }
      case .checkpointed:
        table.checkpointed(event.id, remaining: event.number)
        if event.number > 0 { nextPart_ns = 0 }
      }
      if event.number == 0 { endUndoing(event.id) }
    }
  }

  private mutating func endUndoing(_ lease: Int64) { if unsettled[lease] == Self.undoing { unsettled[lease] = nil } }

  mutating func applied(through index: UInt64) {
    if !unsettled.isEmpty { unsettled = unsettled.filter { $0.value > index } }
  }

  // MARK: Requests

  mutating func add(_ request: MemberRequest, round: UInt64, _ effects: inout Effects) {
    do throws(StatusError) {
      guard waiting.count < Self.waitingMax else { throw .tooManyRequests }
      waiting.append(Waiter(request: request, lease: try request.parsed { try LeaseRequest($0) }.id, round: round))
      scan.include(request.deadline_ns)
    } catch {
      effects.reject(request.reply, error)
    }
  }

  /// The requests whose round is granted.
  mutating func takeConfirmed(round: UInt64) -> [MemberRequest] {
    guard let first = waiting.first, first.round <= round else { return [] }
    return waiting.remove { [unsettled] in $0.round <= round && unsettled[$0.lease] == nil }.map(\.request)
  }

  mutating func takeAll() -> [MemberRequest] {
    for waiter in waiting { endUndoing(waiter.lease) }
    return waiting.remove { _ in true }.map(\.request)
  }

  mutating func beginAuthorizing(_ request: MemberRequest) { authorizing.append(request.received_ns) }

  mutating func endAuthorizing() { authorizing.removeFirst() }

  /// Responds to a keep-alive or time-to-live request, or returns a command to propose first. `canPropose` is false if
  /// the disk is full.
  mutating func serve(
    _ request: MemberRequest, _ header: ResponseHeader, canPropose: Bool, now_ns: UInt64, _ effects: inout Effects
  ) -> LeaseCheckpointRequest? {
    let asked = (try? request.parsed { try LeaseRequest($0) }) ?? LeaseRequest()
    var response = LeaseResponse()
    (response.header, response.id) = (header, asked.id)
    guard request.rpc == .leaseKeepAlive else {
      let left = table.timeToLive(asked.id, now_ns: now_ns)
      (response.grantedTTL, response.ttl) = left ?? (0, -1)
      if asked.keys, left != nil {
        effects.append(.serve(.leaseKeys(request, response)))
      } else {
        effects.respond(to: request.reply, response.encoded())
      }
      return nil
    }
    // A lease that has expired, or is being revoked, gets a TTL of 0.
    let renewal = table.renew(asked.id, received_ns: request.received_ns, now_ns: now_ns)
    response.ttl = renewal?.ttl ?? 0
    // `renew` has cleared the checkpoint. Mark it again, because the store keeps it until the entry that undoes it is
    // applied.
    if renewal?.hadCheckpoint == true { table.checkpointed(asked.id, remaining: response.ttl) }
    guard renewal?.hadCheckpoint == true, canPropose else {
      if renewal != nil { effects.append(.record(.leaseRenewed)) }
      effects.respond(to: request.reply, response.encoded())
      return nil
    }
    // The response waits for the returned command, which undoes the checkpoint. Until it is applied, a new leader would
    // give the lease only the checkpoint's remaining time.
    unsettled[asked.id] = Self.undoing
    add(request, round: 0, &effects)
    return LeaseCheckpointRequest([LeaseCheckpoint(id: asked.id, remainingTTL: 0)])
  }

  /// Serves the waiting requests for the list of leases. All requests of a turn share one copy of the table.
  mutating func list(applied: UInt64, _ header: ResponseHeader, _ effects: inout Effects) {
    let replies = listings.take(through: applied)
    if !replies.isEmpty { effects.append(.serve(.leaseList(replies, table.expiries, header))) }
  }

  mutating func expireRequests(now_ns: UInt64, _ effects: inout Effects) {
    if case .confirming(_, let since_ns) = expiry, now_ns >= since_ns + options.requestTimeout_ns {
      expiry = .idle(until_ns: 0)
    }
    listings.expire(now_ns: now_ns, &effects)
    guard scan.begin(now_ns) else { return }
    for waiter in waiting.remove(where: { $0.request.deadline_ns <= now_ns }) {
      endUndoing(waiter.lease)
      effects.reject(waiter.request.reply, .timedOut)
    }
    for waiter in waiting { scan.keep(waiter.request.deadline_ns, now_ns) }
  }

  // MARK: Expiry, on the leader

  func needsConfirmation(now_ns: UInt64) -> Bool {
    guard case .idle(let until_ns) = expiry, now_ns >= until_ns else { return false }
    return table.mayHaveExpired(now_ns: now_ns)
  }

  /// Defers revocations until the ReadIndex round `round` is granted. That round must not have begun yet.
  mutating func awaitConfirmation(round: UInt64, now_ns: UInt64) {
    expiry = .confirming(round: mutant(.revokesUnconfirmed) ? 0 : round, since_ns: now_ns)
  }

  /// Selects the leases to revoke. From here on they cannot be renewed.
  mutating func findExpired(round granted: UInt64, now_ns: UInt64) {
    guard case .confirming(let round, let since_ns) = expiry, round <= granted else { return }
    // Revoke nothing while a request that arrived in time waits for its authorization or its round. A request that
    // waits only for an entry about its lease does not delay the revocations.
    let hasTimelyRequest =
      authorizing.contains { $0 <= since_ns }
      || waiting.contains { $0.request.received_ns <= since_ns && $0.round > granted }
    guard !hasTimelyRequest || mutant(.revokesUnconfirmed) else { return }
    let most = options.leases.revocationsPerTick
    let found = table.expired(now_ns: since_ns, most: most, stepsMax: Self.heapStepsMax)
    expired += found
    // Continue without a pause if the search ran out of steps, which renewed leases alone can cause.
    let goesOn = found.count < most && table.mayHaveExpired(now_ns: since_ns)
    expiry = .idle(until_ns: goesOn ? now_ns : now_ns + options.leases.tick_ms * 1_000_000)
  }

  /// The leases whose revocations may directly follow the `unapplied` entries in the log.
  ///
  /// If one of those entries revokes a lease, a later one may grant its ID again, and a second revocation would end the
  /// new lease early. Such a lease is kept, in case the first revocation fails.
  mutating func takeExpired(after unapplied: [Entry]?) -> [Int64] {
    let revoked = unapplied.map { Set($0.compactMap { $0.withBytes(Self.lease(revokedBy:)) }) } ?? Set(expired)
    for lease in expired where revoked.contains(lease) { keep(lease) }
    defer { expired = [] }
    return expired.filter { !revoked.contains($0) || mutant(.expiryIgnoresLog) }
  }

  private static func lease(revokedBy bytes: UnsafeRawBufferPointer) -> Int64? {
    guard let lease = Command.lease(changedBy: bytes), (try? Command(bytes))?.tag == .leaseRevoke else { return nil }
    return lease
  }

  /// Keeps a lease whose revocation could not be proposed. The revocation is retried later.
  mutating func keep(_ lease: Int64) { table.revocationFailed(lease) }

  /// The next part of the periodic checkpoint of remaining TTLs.
  mutating func nextCheckpoint(now_ns: UInt64) -> LeaseCheckpointRequest? {
    if uncheckpointed.isEmpty {
      guard now_ns >= checkpointDue_ns else { return nil }
      checkpointDue_ns = now_ns + options.leases.checkpoint_ms * 1_000_000
      (uncheckpointed, nextPart_ns) = (table.ids, 0)
    }
    guard now_ns >= nextPart_ns else { return nil }
    let longerThan = Int64(clamping: options.leases.checkpoint_ms / 1_000)
    var checkpoints: [LeaseCheckpoint] = []
    for _ in 0..<Self.checkpointsMax {
      guard let id = uncheckpointed.popLast() else { break }
      guard let remaining = table.remaining(id, longerThan: longerThan, now_ns: now_ns) else { continue }
      // Record the checkpoint before it is applied, so that a renewal in between undoes it.
      table.checkpointed(id, remaining: remaining)
      checkpoints.append(LeaseCheckpoint(id: id, remainingTTL: remaining))
    }
    guard !checkpoints.isEmpty else { return nil }
    nextPart_ns = now_ns + options.requestTimeout_ns
    return LeaseCheckpointRequest(checkpoints)
  }

  func checkInvariants() {
    precondition(table.count == table.heapCount)
    precondition(waiting.isEmpty || scan.due_ns != nil, "a request has no deadline")
  }
}
