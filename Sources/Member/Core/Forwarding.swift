// Requests that another member executes: the leader, or a member that the request names.
import NeedletailMessages
import NeedletailRaft

struct Forwarding {
  private struct Sent {
    let request: MemberRequest
    let member: NodeID
    let connection: ConnectionID
  }

  private static var requestsMax: Int { 16_384 }
  /// Membership changes may be as large as any request.
  private static var changesMax: Int { 16 }

  private let id: NodeID
  /// There is no leader, or no connection to the member.
  private var unsent: [MemberRequest] = []
  private var sent: [UInt64: Sent] = [:]
  /// Recounted in each turn; in between, it may be too high.
  private var changeCount = 0
  private var lastNumber: UInt64 = 0
  private var leader = Node.none
  private var scan = ExpiryScan()

  init(_ id: NodeID) { self.id = id }

  var isIdle: Bool { unsent.isEmpty && sent.isEmpty }
  var hasUnsent: Bool { !unsent.isEmpty }
  var nextDeadline_ns: UInt64? { isIdle ? nil : scan.due_ns }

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

  /// Sends what can be sent. Returns the requests that this member is to execute, because it has become the leader.
  mutating func dispatch(now_ns: UInt64, _ effects: inout Effects, route: (NodeID) -> PeerRoute?) -> [MemberRequest] {
    var own: [MemberRequest] = []
    let requests = unsent
    unsent = []
    for request in requests {
      let member = request.target ?? leader
      if request.deadline_ns <= now_ns {
        effects.reject(request.reply, timeout(of: request))
      } else if member == id {
        own.append(request)
      } else if let route = route(member) {
        send(request, to: member, route, now_ns, &effects)
      } else {
        unsent.append(request)
      }
    }
    return own
  }

  private mutating func send(
    _ request: MemberRequest, to member: NodeID, _ route: PeerRoute, _ now_ns: UInt64, _ effects: inout Effects
  ) {
    lastNumber += 1
    var message = PeerRequest(number: lastNumber, request.rpc, request.body)
    if route.version >= .envelopes || mutant(.envelopeForOldPeer) {
      let caller = mutant(.forwardsWithoutCaller) ? .server : request.caller
      message.envelope = PeerRequest.Envelope(caller: caller, remaining_ns: request.deadline_ns - now_ns)
    }
    effects.send(.request(message), on: route.connection)
    sent[lastNumber] = Sent(request: request, member: member, connection: route.connection)
  }

  mutating func receive(_ response: PeerResponse, on connection: ConnectionID, _ effects: inout Effects) {
    guard sent[response.number]?.connection == connection, let entry = sent.removeValue(forKey: response.number) else {
      return
    }
    let body = response.status == 0 ? withOwnHeader(response.body) : response.body
    effects.respond(to: entry.request.reply, status: response.status, body)
  }

  /// Clients expect the header to name the member that they have asked.
  private func withOwnHeader(_ body: [UInt8]) -> [UInt8] {
    body.withUnsafeBytes { bytes in
      var reader = ProtoReader(bytes)
      guard let tag = try? reader.nextTag(), tag.field == 1, let field = try? reader.bytes(tag),
        var header = try? ResponseHeader(field)
      else { return body }
      header.memberID = id
      let new = header.encoded()
      // A header has fewer than 128 bytes.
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
    for request in takeSent(where: { $0.request.target == nil && $0.member != new }) {
      if request.isIdempotent { unsent.append(request) } else { effects.reject(request.reply, .leaderFailed) }
    }
  }

  /// A membership change stays: see `confirmRemovals`.
  mutating func connectionClosed(_ connection: ConnectionID) {
    unsent += takeSent { $0.connection == connection && $0.request.isIdempotent }
  }

  /// Removing the leader, or this member, closes the connection that the response would come by. `removed` shows that it was done.
  mutating func confirmRemovals(of removed: [NodeID], response: (NodeID) -> MemberResponse, _ effects: inout Effects) {
    func member(_ request: MemberRequest) -> NodeID? {
      request.rpc == .memberRemove ? try? request.parsed { try MemberUpdateRequest($0).id } : nil
    }
    let done = takeSent { [id] sent in
      member(sent.request).map { removed.contains($0) && ($0 == sent.member || $0 == id) } ?? false
    }
    for request in done { effects.respond(to: request.reply, response(member(request) ?? id).encoded()) }
  }

  /// In the order in which they were sent.
  private mutating func takeSent(where isTaken: (Sent) -> Bool) -> [MemberRequest] {
    guard !sent.isEmpty else { return [] }
    let numbers = sent.filter { isTaken($0.value) }.keys.sorted()
    return numbers.compactMap { sent.removeValue(forKey: $0)?.request }
  }

  // MARK: Ends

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
