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
    /// The ReadIndex round that must be granted, and the entry that must be applied.
    let round: UInt64
    let index: UInt64

    func isConfirmed(round granted: UInt64, applied: UInt64) -> Bool { round <= granted && index <= applied }
  }

  private enum Expiry {
    case idle(until_ns: UInt64)
    /// Leases that had expired at `since_ns` are revoked when the round is granted.
    case confirming(round: UInt64, since_ns: UInt64)
  }

  /// What the leader derives from its table for the log, in one turn.
  struct Commands {
    var revocations: [Int64] = []
    var part: [LeaseCheckpoint] = []
    /// The leases whose renewals wait, and those among them whose checkpoint is undone. The others are being revoked.
    var undos: (waiting: [Int64], logged: [Int64]) = ([], [])

    /// A remaining TTL of 0 undoes a checkpoint.
    var checkpoint: LeaseCheckpointRequest? {
      let all = undos.logged.map { LeaseCheckpoint(id: $0, remainingTTL: 0) } + part
      return all.isEmpty ? nil : LeaseCheckpointRequest(all)
    }
  }

  static var waitingMax: Int { 1 << 18 }
  /// The bound of one turn, so that heartbeats are not delayed.
  private static var heapStepsMax: Int { 4_096 }

  private let options: ConsensusOptions
  private var table: LeaseTable
  private var waiting: [Waiter] = []
  /// No request in `waiting` has an earlier round.
  private var firstRound = UInt64.max
  private var appliedIndex: UInt64 = 0
  private var scan = ExpiryScan()
  /// Maps a lease to the index of its grant or revocation that is committed but not yet reported as applied. Clients
  /// may already have seen that entry's result.
  private var unsettled: [Int64: UInt64] = [:]
  /// The arrival times of the requests that are being authorized.
  private var authorizing: [UInt64] = []
  var listings = LeaseListings()
  private var expiry = Expiry.idle(until_ns: 0)
  /// Expired leases whose revocation is proposed in the next turn.
  private(set) var expired: [Int64] = []
  private var checkpoints: LeaseCheckpoints

  init(_ table: LeaseTable, _ options: ConsensusOptions, now_ns: UInt64) {
    (self.table, self.options) = (table, options)
    checkpoints = LeaseCheckpoints(interval_ms: options.leases.checkpoint_ms, now_ns: now_ns)
    restart(now_ns: now_ns)
  }

  var isIdle: Bool { waiting.isEmpty && authorizing.isEmpty && listings.isEmpty }
  /// Without leases and requests, a turn has nothing to do here.
  var isUnused: Bool { isIdle && table.count == 0 }
  var hasExpired: Bool { !expired.isEmpty }
  var hasWaiting: Bool { !waiting.isEmpty || !listings.isEmpty || checkpoints.awaitsApply }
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
    return earlier(requests_ns, earlier(expiry_ns, checkpoints.nextDeadline_ns))
  }

  // MARK: The log

  /// Restarts every lease's deadline, because this member does not know the renewals of an earlier leader.
  mutating func restart(with loaded: LeaseTable? = nil, now_ns: UInt64) {
    if let loaded { (table, unsettled, listings.lastChange) = (loaded, [:], 0) }
    table.restart(from_ns: now_ns + options.leases.grace_ms * 1_000_000)
    endLeadership()
  }

  /// Drops all that this member has decided as the leader, and that is not applied.
  mutating func endLeadership() {
    (expiry, expired) = (.idle(until_ns: 0), [])
    checkpoints.endLeadership()
  }

  func appliedCheckpoint(of lease: Int64) -> Int64? { table.checkpoint(of: lease) }

  /// Requests must see the grants and revocations among these entries. With other voters, the confirmation of a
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
      case .checkpointed: table.checkpointed(event.id, remaining: event.number)
      }
    }
  }

  mutating func applied(through index: UInt64) {
    appliedIndex = index
    if !unsettled.isEmpty { unsettled = unsettled.filter { $0.value > index } }
    checkpoints.applied(through: index)
  }

  // MARK: Requests

  mutating func add(_ request: MemberRequest, round: UInt64, index: UInt64 = 0, _ effects: inout Effects) {
    do throws(StatusError) {
      guard waiting.count < Self.waitingMax else { throw .tooManyRequests }
      let lease = try request.parsed { try LeaseRequest($0) }.id
      waiting.append(Waiter(request: request, lease: lease, round: round, index: index))
      firstRound = min(firstRound, round)
      scan.include(request.deadline_ns)
    } catch {
      effects.reject(request.reply, error)
    }
  }

  /// The requests whose round is granted and whose entry is applied.
  mutating func takeConfirmed(round: UInt64) -> [MemberRequest] {
    guard !waiting.isEmpty, firstRound <= round else { return [] }
    let confirmed = waiting.remove { [unsettled, checkpoints, appliedIndex] in
      $0.isConfirmed(round: round, applied: appliedIndex) && unsettled[$0.lease] == nil
        && !checkpoints.isUndoing($0.lease)
    }
    firstRound = waiting.lazy.map(\.round).min() ?? .max
    return confirmed.map(\.request)
  }

  mutating func takeAll() -> [MemberRequest] { waiting.remove { _ in true }.map(\.request) }

  mutating func beginAuthorizing(_ request: MemberRequest) { authorizing.append(request.received_ns) }

  mutating func endAuthorizing() { authorizing.removeFirst() }

  /// Responds to a keep-alive or time-to-live request. Returns false if it waits for a command that the next turn must
  /// propose. `canPropose` is false if the disk is full.
  mutating func serve(
    _ request: MemberRequest, _ header: ResponseHeader, canPropose: Bool, now_ns: UInt64, _ effects: inout Effects
  ) -> Bool {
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
      return true
    }
    // A lease that has expired, or is being revoked, gets a TTL of 0.
    let ttl = table.renew(asked.id, received_ns: request.received_ns, now_ns: now_ns) ?? 0
    // The next leader would give the lease only a checkpoint's remaining time.
    let proposed = mutant(.renewalIgnoresProposedCheckpoint) ? nil : checkpoints.proposedTTL(of: asked.id)
    response.ttl = min(ttl, table.checkpoint(of: asked.id) ?? ttl, proposed ?? ttl)
    if response.ttl < ttl, canPropose {
      checkpoints.undo(asked.id)
      guard mutant(.renewalPrecedesUndo) else {
        add(request, round: 0, &effects)
        return false
      }
      response.ttl = ttl
    }
    // On a full disk the lease is still renewed, but the response promises only what the log ensures.
    if mutant(.fullDiskPromisesWholeTTL) { response.ttl = ttl }
    if ttl > 0 { effects.append(.record(.leaseRenewed)) }
    effects.respond(to: request.reply, response.encoded())
    return true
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
    // Revoke nothing while a request that arrived in time waits for its authorization or confirmation. A request that
    // waits only for an entry about its lease protects just that lease, so that no client can delay all revocations.
    let hasTimelyRequest =
      authorizing.contains { $0 <= since_ns }
      || waiting.contains {
        $0.request.received_ns <= since_ns && !$0.isConfirmed(round: granted, applied: appliedIndex)
      }
    guard !hasTimelyRequest || mutant(.revokesUnconfirmed) else { return }
    let most = options.leases.revocationsPerTick
    let renewals = waiting.lazy.filter { $0.request.rpc == .leaseKeepAlive }.map { ($0.lease, $0.request.received_ns) }
    let found = table.expired(
      now_ns: since_ns, most: most, stepsMax: Self.heapStepsMax, renewals: Dictionary(renewals, uniquingKeysWith: min))
    expired += found
    // Continue without a pause if the search ran out of steps, which renewed leases alone can cause.
    let goesOn = found.count < most && table.mayHaveExpired(now_ns: since_ns)
    expiry = .idle(until_ns: goesOn ? now_ns : now_ns + options.leases.tick_ms * 1_000_000)
  }

  // MARK: The leader's commands

  /// It is `mutating` only to keep the compiler from copying the whole struct for the call.
  mutating func hasCommands(now_ns: UInt64) -> Bool {
    hasExpired || checkpoints.hasUndos || (table.count > 0 && checkpoints.isDue(now_ns: now_ns))
  }

  /// The commands that may directly follow the `unapplied` entries in the log. The caller must pass them to `appended`,
  /// `dropped` or `lackedSpace` in the same turn.
  ///
  /// They skip the leases that one of those entries revokes. A later entry may grant the ID again, and a revocation or a
  /// checkpoint would then end the new lease early.
  mutating func takeCommands(after unapplied: @autoclosure () -> [Entry]?, now_ns: UInt64) -> Commands {
    let (undos, part) = (checkpoints.takeUndos(), checkpoints.takePart(of: table, now_ns: now_ns))
    guard hasExpired || !undos.isEmpty || !part.isEmpty else { return Commands() }
    let revoked = unapplied().map { Set($0.compactMap { $0.withBytes(Self.lease(revokedBy:)) }) }
    func survives(_ lease: Int64) -> Bool { revoked?.contains(lease) == false }
    // That revocation may fail, so an expired lease stays due.
    for lease in expired where !survives(lease) { table.revocationFailed(lease) }
    defer { expired = [] }
    return Commands(
      revocations: expired.filter { survives($0) || mutant(.expiryIgnoresLog) },
      part: part.filter { survives($0.id) || mutant(.checkpointIgnoresLog) }, undos: (undos, undos.filter(survives)))
  }

  private static func lease(revokedBy bytes: UnsafeRawBufferPointer) -> Int64? {
    guard let lease = Command.lease(changedBy: bytes), (try? Command(bytes))?.tag == .leaseRevoke else { return nil }
    return lease
  }

  /// `index` is the end of the log.
  mutating func appended(_ commands: Commands, through index: UInt64) {
    checkpoints.appended(commands.part, undos: commands.undos.waiting, through: index)
    guard mutant(.checkpointRecordedAtProposal) else { return }
    for checkpoint in commands.part { table.checkpointed(checkpoint.id, remaining: checkpoint.remainingTTL) }
  }

  /// Raft accepts no proposal now. The revocations and the undos are retried, and the periodic checkpoint skips the part.
  mutating func dropped(_ commands: Commands) {
    for lease in commands.revocations { table.revocationFailed(lease) }
    checkpoints.retry(undos: commands.undos.waiting)
  }

  mutating func lackedSpace(for commands: Commands, _ effects: inout Effects) {
    let why = StatusError.noSpace.message
    for lease in commands.revocations {
      table.revocationFailed(lease)
      effects.log(.warning, "failed to revoke lease", ["id": "\(lease)", "why": why])
    }
    if !commands.part.isEmpty { effects.log(.warning, "failed to checkpoint leases", ["why": why]) }
    checkpoints.giveUp(undos: commands.undos.waiting)
  }

  func checkInvariants() {
    checkpoints.checkInvariants()
    precondition(table.count == table.heapCount)
    precondition(waiting.isEmpty || scan.due_ns != nil, "a request has no deadline")
  }
}
