// One turn of a replica: collects its events, steps the core, and performs the effects that need no device. It also
// maintains the replica's one user and that user's tokens.
import NeedletailMessages

/// The devices and threads of a replica's driver.
package protocol ReplicaHost {
  /// Receives the effects on connections, files and the log, and `exit`.
  func perform(_ effect: ReplicaEffect)
  func apply(_ entries: ProposalList)
  /// Grants the ticket at the `ReadGate`, and wakes the reactors that wait for it.
  func grantReads(ticket: UInt64)
  /// Has all watchers authorized again.
  func permissionsChanged()
}

/// One thread uses it at a time.
package final class ReplicaRunner {
  @exclusivity(unchecked) private var core: ReplicaCore
  private let inbox: MemberInbox
  private let status: NodeStatus
  private let sink: any ResponseSink
  /// The table while the upstream accepts the replica. The user is root here, because the upstream authorizes whatever
  /// goes beyond reading.
  private let users: UserTable
  private let local: LocalStatus?
  private var isDenied = false
  private var checkpointed: UInt64 = 0

  /// `user` is nil for an anonymous replica. `local` is nil without local reads.
  package init(
    _ core: ReplicaCore, user: (name: String, passwordHash: String)?, _ inbox: MemberInbox, sink: any ResponseSink,
    local: LocalStatus? = nil
  ) {
    self.local = local
    (self.core, self.inbox, status, self.sink) = (core, inbox, inbox.status, sink)
    var table = UserTable()
    if let user {
      var record = UserRecord()
      (record.password, record.roles) = (Array(user.passwordHash.utf8), [UserTable.root])
      (table.isEnabled, table.users) = (true, [Array(user.name.utf8): record])
    }
    users = table
    // Reactors may serve before the first turn.
    status.users.show(table)
    publish(core.view)
  }

  /// `upstreamEvents` have been received already. Returns the monotonic time at which the next turn is due without a
  /// wake-up.
  package func turn(_ upstreamEvents: [ReplicaEvent], on host: some ReplicaHost, clock: () -> UInt64) -> UInt64? {
    // Take the mail first, because an abandonment notice is posted after its proposal.
    let mail = inbox.takeMail()
    var proposals = inbox.takeProposals()
    let ticket = status.reads.isWanted ? status.reads.close() : nil
    let now_ns = clock()
    for event in (status.replica?.takeEvents() ?? []) + upstreamEvents { step(event, now_ns) }
    stepCheckpoint(now_ns)
    for proposal in proposals { take(proposal, now_ns) }
    status.addPending(count: -proposals.count, bytes: -proposals.byteCount)
    proposals.freeAll()
    for event in mail { take(event, now_ns) }
    if let ticket { step(.readsWanted(ticket: ticket), now_ns) }
    step(.flush, now_ns)
    for effect in core.takeEffects() { perform(effect, on: host) }
    status.reads.expire(since_ns: now_ns - min(now_ns, status.requestTimeout_ns))
    return core.nextDeadline_ns
  }

  package func checkInvariants() { core.checkInvariants() }

  private func step(_ event: ReplicaEvent, _ now_ns: UInt64) {
    if case .request(let request) = event { status.addPending(count: 1, bytes: request.body.count) }
    core.step(event, now_ns: now_ns)
  }

  private func stepCheckpoint(_ now_ns: UInt64) {
    let revision = status.checkpointed.load(ordering: .acquiring)
    if exchange(&checkpointed, with: revision) != revision { step(.checkpointed(revision: revision), now_ns) }
  }

  private func take(_ proposal: UnsafeMutablePointer<Proposal>, _ now_ns: UInt64) {
    let (reply, command) = (proposal.pointee.reply, try? Command(proposal.bytes))
    if let command, let reply, command.tag == .authenticate { return logIn(command.request, reply) }
    guard let command, let rpc = command.tag.rpc, rpc.onReplica == .forwarded else {
      if let reply { sink.reject(reply, .notOnReplica) }
      return
    }
    let deadline_ns = proposal.pointee.since_ns + status.requestTimeout_ns
    step(.request(ForwardedRequest(rpc, [UInt8](command.request), reply: reply, deadline_ns: deadline_ns)), now_ns)
  }

  private func take(_ event: MemberEvent, _ now_ns: UInt64) {
    switch event {
    case .request(let request) where request.rpc.onReplica == .forwarded:
      let forwarded = ForwardedRequest(
        request.rpc, request.body, reply: request.reply, deadline_ns: request.deadline_ns)
      step(.request(forwarded), now_ns)
    case .request(let request): sink.reject(request.reply, .notOnReplica)
    case .abandoned(let notice): step(.abandoned(notice), now_ns)
    case .stop: step(.stop, now_ns)
    default: assertionFailure("only a member has this event")
    }
  }

  /// The password is already checked.
  private func logIn(_ request: UnsafeRawBufferPointer, _ reply: ReplyAddress) {
    guard !isDenied else { return sink.reject(reply, .permissionDenied) }
    do {
      status.tokens.add([try users.logIn((try? LoginRecord(request)) ?? LoginRecord())])
    } catch {
      return sink.reject(reply, error)
    }
    let header = ResponseHeader(
      clusterID: core.clusterID, memberID: status.members.table.records.first?.member.id ?? 0,
      revision: Int64(clamping: status.applied.load(ordering: .relaxed)), raftTerm: status.appliedTerm(atRevision: .max)
    )
    sink.respond(reply, HeaderResponse(header))
  }

  private func perform(_ effect: ReplicaEffect, on host: some ReplicaHost) {
    switch effect {
    case .respond(let request, let result): respond(to: request, result)
    case .grantReads(let ticket): host.grantReads(ticket: ticket)
    case .record(let measurement): status.record(measurement)
    case .apply(let entries):
      let list = ProposalList(entries)
      status.addPending(count: list.count, bytes: list.byteCount)
      host.apply(list)
    case .publish(let view):
      publish(view)
      guard isDenied != (view.state == .denied) else { return }
      isDenied.toggle()
      status.users.show(isDenied ? usersWhileDenied : users)
      host.permissionsChanged()
    default: host.perform(effect)
    }
  }

  /// The state `denied` rejects new calls. This table also cancels the watches that exist.
  private var usersWhileDenied: UserTable {
    var table = users
    table.isEnabled = true
    for name in table.users.keys { table.users[name]?.roles = [] }
    return table
  }

  private func respond(to request: ForwardedRequest, _ result: Result<[UInt8], StatusError>) {
    status.addPending(count: -1, bytes: -request.body.count)
    guard let reply = request.reply else { return }
    switch result {
    case .success(let body): body.withUnsafeBytes { sink.reply(to: reply, status: 0, body: $0) }
    case .failure(let error): sink.reject(reply, error)
    }
  }

  private func publish(_ view: ReplicaView) {
    // Local readers come first, so that they agree with every response that shows the new state.
    local?.publish(view)
    status.appliedTerms.record(view.appliedTerm, since: view.appliedTermSince)
    status.publish(
      MemberView(
        state: view.state, term: view.term, leader: view.leader, isLeaderless: view.isLeaderless, isLearner: false,
        isSoleVoter: false, isLogFull: false, logStall_ns: 0))
    status.replica?.isConnected.store(view.isConnected, ordering: .relaxed)
    status.replica?.copies.store(view.copies, ordering: .relaxed)
    status.replica?.confirmed_ns.store(view.confirmed_ns, ordering: .relaxed)
  }
}

extension ProposalList {
  package init(_ entries: [ReplicaEntry]) {
    self.init()
    for entry in entries {
      // The entry cannot be skipped, and a restart fetches it again.
      guard let proposal = entry.bytes.withUnsafeBytes({ Proposal.make(index: entry.index, term: 0, $0) }) else {
        fatalError("out of memory")
      }
      append(proposal)
    }
  }
}
