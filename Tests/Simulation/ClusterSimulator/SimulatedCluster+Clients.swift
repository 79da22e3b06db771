// Clients whose requests and responses form the history that must be linearizable.

import NeedletailClient
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages
import NeedletailSimulator

extension SimulatedCluster {
  /// Occasionally picks any machine, even a removed one. After the faults, prefers a voter that has not served yet.
  private func pickEndpoint() -> SimulatedMember? {
    if !isHostile, let unproven = unprovenVoters.first, random.chance(perMille: 700) { return unproven }
    return isHostile && random.chance(perMille: 30) ? random.pick(members) : pickMember(&random)
  }

  func sendNext(_ number: Int) throws {
    guard phase != .quiet else { return }
    guard let member = pickEndpoint(), member.isAwake else {
      return queue.add(.client(number), after: random.between(1_000_000...20_000_000))
    }
    let kind = random.pick(isHostile ? profile.requests : RequestKind.usualMix)
    let id = clients[number].choose(kind, knowledge, &random)
    let (asked, isLate) = (clients[number].request, !isHostile)
    if let words = asked.words { history.note(number, now_ns, words) }
    let request = asked.makeRequest()
    request.onResponse = { [unowned self, unowned request] response in
      if isLate, request.isApplied { member.hasServed.write = true }
      if isLate, request.rpc == .range, response.error == nil { member.hasServed.read = true }
      if clients[number].id == id { try receive(response, to: request, number) }
    }
    clients[number].pending = (request, member, member.life)
    // Some clients time out before the server does.
    queue.add(.timeout(client: number, id: id), after: Int64(options.requestTimeout_ns) * random.pick([1, 3]) / 2)
    try send(request, to: member)
    if isHostile, kind == .put, random.chance(perMille: 30) { pipeline(to: member, count: 2 + random.below(8)) }
  }

  private var knowledge: SimulatedClient.Knowledge {
    let ids = Array(1...profile.leaseIDs)
    return .init(
      revision: revision, leases: ids.filter { oracle.leases[$0] != nil },
      unusedLeaseIDs: ids.filter { oracle.leases[$0] == nil }, alarms: oracle.alarms)
  }

  /// Sends puts without waiting for their responses, for long enough to span a fault. `WriteOrder` checks them.
  private func pipeline(to member: SimulatedMember, count: Int) {
    guard count > 0 else { return }
    later(random.between(0...20_000_000)) { cluster in
      guard cluster.isHostile, member.isAwake else { return }
      let value = Array("p\(cluster.requests.count)".utf8)
      try cluster.sendUnattended(.put(value: value), key: SimulatedClient.keys[0], to: member)
      cluster.pipeline(to: member, count: count - 1)
    }
  }

  /// Sends a command outside the clients' sequences. It joins the history if it is applied.
  @discardableResult
  func sendUnattended(
    _ kind: ClusterCommand.Kind, key: [UInt8] = [], to member: SimulatedMember,
    onResponse: @escaping (Response) throws -> Void = { _ in }
  ) throws -> SimulatedRequest {
    let request = SimulatedRequest(ClusterCommand(id: 1 << 62 | UInt64(requests.count), key: key, kind: kind))
    (request.isUnattended, request.onResponse) = (true, onResponse)
    try send(request, to: member)
    return request
  }

  private func receive(_ response: Response, to request: SimulatedRequest, _ number: Int) throws {
    guard let error = response.error else { return try finish(number, with: response) }
    let isResult = request.command.map { history.outcome(of: $0.id)?.error == error } ?? (request.rpc == .range)
    if isResult, ClientRequest.word(for: error) != nil { return try finish(number, with: response) }
    try giveUp(number)
  }

  private func finish(_ number: Int, with response: Response) throws {
    let (words, seen) = try clients[number].request.words(for: response)
    revision = max(revision, seen)
    finish(number, words, hasResponded: true)
  }

  func timeout(_ number: Int, _ id: UInt64) throws {
    guard clients[number].id == id, let (request, member, life) = clients[number].pending else { return }
    try giveUp(number)
    guard member.life == life, random.chance(perMille: 500) else { return }
    try guarded(member) { $0.inbox.abandon(.call(request.reply)) }
  }

  /// Abandons the request. Its outcome is unknown to the client.
  private func giveUp(_ number: Int) throws {
    guard case .command(let command) = clients[number].request else {
      // A read has no effect. A keep-alive can only extend a lease, which the checker allows in any case.
      return finish(number, ":type :fail, :error :refused", hasResponded: false)
    }
    if clients[number].request.words != nil { try history.abandonCommand(command.id, clients[number], now_ns) }
    finish(number, nil, hasResponded: false)
  }

  private func finish(_ number: Int, _ words: String?, hasResponded: Bool) {
    if let words, clients[number].request.words != nil { history.note(number, now_ns, words) }
    clients[number].finish(hasResponded: hasResponded)
    queue.add(.client(number), after: random.between(0...(hasResponded ? 10_000_000 : 30_000_000)))
  }

  package var responseCount: Int { clients.reduce(0) { $0 + $1.responseCount } }
}

extension ClientRequest {
  fileprivate func makeRequest() -> SimulatedRequest {
    switch self {
    case .command(let command): return SimulatedRequest(command)
    case .keepAlive(let lease): return SimulatedRequest(renewing: lease)
    case .leaseKeys(let lease): return SimulatedRequest(.leaseTimeToLive, LeaseRequest(lease, keys: true))
    case .range(let key, let end, let revision):
      var request = RangeRequest(end.isEmpty ? .key(key) : .range(key, end: end))
      request.revision = revision
      return SimulatedRequest(request)
    }
  }
}
