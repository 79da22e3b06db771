// Requests that another member executes: the leader, or a member that the request names.
import NeedletailMessages
import NeedletailRaft

struct Forwarding {
  private struct Sent {
    let request: MemberRequest
    let member: NodeID
    let connection: ConnectionID
    /// The leader's response to a membership change, held until this member has applied the change too.
    var heldResponse: [UInt8]?
  }

  private static var requestsMax: Int { 16_384 }
  /// Membership changes may be as large as any request.
  private static var changesMax: Int { 16 }

  private let id: NodeID
  /// Requests that wait for a leader, or for a connection to their target.
  private var unsent: [MemberRequest] = []
  private var sent: [UInt64: Sent] = [:]
  /// The number of membership changes. It is recounted in each turn, and may be too high in between.
  private var changeCount = 0
  private var lastNumber: UInt64 = 0
  private var leader = Node.none
  /// This member's term. A request about a lease carries it, which can save the leader a round.
  var term: UInt64 = 0
  private var scan = ExpiryScan()

  init(_ id: NodeID) { self.id = id }

  var isIdle: Bool { unsent.isEmpty && sent.isEmpty }
  var hasUnsent: Bool { !unsent.isEmpty }
  var nextDeadline_ns: UInt64? { isIdle ? nil : scan.due_ns }

  func awaits(_ member: NodeID) -> Bool { sent.values.contains { $0.member == member } }

  mutating func add(_ request: MemberRequest, _ effects: inout Effects) {
    guard unsent.count + sent.count < Self.requestsMax, request.isIdempotent || changeCount < Self.changesMax else {
      return effects.reject(request.reply, .tooManyRequests)
    }
    if !request.isIdempotent { changeCount += 1 }
    var request = request
    request.isAuthorized = false
    scan.include(request.deadline_ns)
    unsent.append(request)
  }

  /// Sends the requests that have a route. Each route that is found is used. Returns the requests that this member must
  /// execute, because it has become the leader.
  mutating func dispatch(now_ns: UInt64, _ effects: inout Effects, route: (NodeID, PeerHello.Channel) -> ConnectionID?)
    -> [MemberRequest]
  {
    var own: [MemberRequest] = []
    let requests = unsent
    unsent = []
    for request in requests {
      let member = request.target ?? leader
      if request.deadline_ns <= now_ns {
        effects.reject(request.reply, timeout(of: request))
      } else if member == id {
        own.append(request)
      } else if let route = route(member, request.channel) {
        send(request, to: member, route, now_ns, &effects)
      } else {
        unsent.append(request)
      }
    }
    return own
  }

  private mutating func send(
    _ request: MemberRequest, to member: NodeID, _ connection: ConnectionID, _ now_ns: UInt64, _ effects: inout Effects
  ) {
    lastNumber += 1
    var message = PeerRequest(number: lastNumber, request.rpc, request.body)
    let caller = mutant(.forwardsWithoutCaller) ? .server : request.caller
    message.envelope = PeerRequest.Envelope(caller: caller, remaining_ns: request.deadline_ns - now_ns)
    if request.isAboutLease { message.term = term }
    effects.send(.request(message), on: connection)
    sent[lastNumber] = Sent(request: request, member: member, connection: connection)
  }

  /// Passes a peer's response to the client. The response to a membership change is held until this member has applied
  /// the change, so that the client finds it here.
  mutating func receive(
    _ response: PeerResponse, on connection: ConnectionID, _ table: MemberTable, _ effects: inout Effects
  ) {
    guard let entry = sent[response.number], entry.connection == connection else { return }
    let body = response.status == 0 ? withOwnHeader(response.body) : response.body
    guard response.status != 0 || entry.request.isApplied(in: table, of: id, response: body) else {
      sent[response.number]?.heldResponse = body
      return
    }
    sent[response.number] = nil
    effects.respond(to: entry.request.reply, status: response.status, body)
  }

  mutating func confirmChanges(in table: MemberTable, _ effects: inout Effects) {
    guard changeCount > 0 else { return }
    for number in sent.filter({ $0.value.heldResponse != nil }).keys.sorted() {
      guard let request = sent[number]?.request, let body = sent[number]?.heldResponse,
        request.isApplied(in: table, of: id, response: body)
      else { continue }
      sent[number] = nil
      effects.respond(to: request.reply, body)
    }
  }

  /// Puts this member's ID in the response header, because clients expect the ID of the member that they called.
  private func withOwnHeader(_ body: [UInt8]) -> [UInt8] {
    body.withUnsafeBytes { bytes in
      var reader = ProtoReader(bytes)
      guard let tag = try? reader.nextTag(), tag.field == 1, let field = try? reader.bytes(tag),
        var header = try? ResponseHeader(field)
      else { return body }
      header.memberID = id
      let new = header.encoded()
      // A header has fewer than 128 bytes, so its length takes one byte.
      return [1 << 3 | 2, UInt8(new.count)] + new + bytes[(2 + field.count)...]
    }
  }

  mutating func recountChanges() {
    guard changeCount > 0 else { return }
    changeCount = unsent.count { !$0.isIdempotent } + sent.values.count { !$0.request.isIdempotent }
  }

  // MARK: Lost responses

  mutating func follow(leader new: NodeID, _ effects: inout Effects) {
    guard new != leader else { return }
    leader = new
    guard new != Node.none else { return }
    for request in takeSent(where: { $0.request.target == nil && $0.member != new && $0.heldResponse == nil }) {
      if request.isIdempotent { unsent.append(request) } else { effects.reject(request.reply, .leaderFailed) }
    }
  }

  /// Queues idempotent requests again. A membership change keeps waiting: see `confirmRemovals`.
  mutating func connectionClosed(_ connection: ConnectionID) {
    unsent += takeSent { $0.connection == connection && $0.request.isIdempotent }
  }

  /// Responds to forwarded removals of the leader or of this member, once `removed` shows that they have succeeded.
  /// Either removal closes the connection that would carry the leader's response.
  mutating func confirmRemovals(of removed: [NodeID], response: (NodeID) -> MemberResponse, _ effects: inout Effects) {
    func member(_ request: MemberRequest) -> NodeID? {
      request.rpc == .memberRemove ? try? request.parsed { try MemberUpdateRequest($0).id } : nil
    }
    let done = takeSent { [id] sent in
      member(sent.request).map { removed.contains($0) && ($0 == sent.member || $0 == id) } ?? false
    }
    for request in done { effects.respond(to: request.reply, response(member(request) ?? id).encoded()) }
  }

  /// Removes the matching requests from `sent`, and returns them in the order in which they were sent.
  private mutating func takeSent(where isTaken: (Sent) -> Bool) -> [MemberRequest] {
    guard !sent.isEmpty else { return [] }
    let numbers = sent.filter { isTaken($0.value) }.keys.sorted()
    return numbers.compactMap { sent.removeValue(forKey: $0)?.request }
  }

  // MARK: Timeouts and cancellation

  private func timeout(of request: MemberRequest) -> StatusError {
    request.isAboutLease && leader == Node.none ? .noLeader : .timedOut
  }

  mutating func expire(now_ns: UInt64, _ effects: inout Effects) {
    guard scan.begin(now_ns) else { return }
    for request in takeSent(where: { $0.request.deadline_ns <= now_ns }) { effects.reject(request.reply, .timedOut) }
    for request in unsent.remove(where: { $0.deadline_ns <= now_ns }) {
      effects.reject(request.reply, timeout(of: request))
    }
    for request in unsent + sent.values.map(\.request) { scan.keep(request.deadline_ns, now_ns) }
  }

  mutating func drop(_ abandoned: AbandonedCalls, _ effects: inout Effects) {
    for request in unsent.remove(where: { abandoned.contains($0.reply) }) { effects.reject(request.reply, .cancelled) }
  }

  mutating func rejectAll(_ error: StatusError, _ effects: inout Effects) {
    for request in takeSent(where: { _ in true }) + unsent { effects.reject(request.reply, error) }
    unsent = []
  }

  func checkInvariants() {
    precondition(unsent.count + sent.count <= Self.requestsMax)
    precondition(isIdle || scan.due_ns != nil, "a request has no deadline")
  }
}

extension MemberRequest {
  /// Whether the table of member `own` shows the change that this request has made. True for all other requests.
  fileprivate func isApplied(in table: MemberTable, of own: NodeID, response: [UInt8]) -> Bool {
    guard !isIdempotent else { return true }
    if rpc == .memberAdd {
      guard let added = response.withUnsafeBytes({ try? MemberResponse($0, isAdd: true) })?.added else { return true }
      return table[added.id] != nil || table.removed.contains(added.id)
    }
    guard let change = try? parsed({ try MemberUpdateRequest($0) }), !table.removed.contains(change.id) else {
      return true
    }
    switch rpc {
    // A member's own removal counts as applied, because no leader sends it that entry.
    case .memberRemove: return change.id == own
    case .memberPromote: return table.config.voters.contains(change.id)
    default: return table[change.id]?.member.peerURLs == change.peerURLs
    }
  }
}

extension Array {
  /// Removes and returns the matching elements, in their order.
  mutating func remove(where isRemoved: (Element) -> Bool) -> [Element] {
    var removed: [Element] = []
    removeAll { element in
      guard isRemoved(element) else { return false }
      removed.append(element)
      return true
    }
    return removed
  }
}
