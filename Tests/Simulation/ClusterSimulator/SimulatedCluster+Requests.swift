// The reactor of a process. It admits requests and queues reads with the server's own lifecycle, gate and accounting.

import NeedletailClient
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages
import NeedletailRaft
import NeedletailServices
import NeedletailSimulator

extension SimulatedCluster {
  /// `member` must be awake.
  func send(_ request: SimulatedRequest, to member: SimulatedMember) throws {
    (request.number, request.member, request.sent_ns) = (requests.count, member, now_ns)
    if let lease = request.renewal?.lease { request.renewal = (lease, oracle.leases[lease]?.grant) }
    requests.append(request)
    try guarded(member) { process in
      try serve(request, hasWaited: false, member, process)
      if request.ending == nil, !request.isPatient {
        schedule(.checkResponded(request), member, after: Int64(options.requestTimeout_ns) + 100_000_000)
      }
    }
  }

  private func serve(
    _ request: SimulatedRequest, hasWaited: Bool, _ member: SimulatedMember, _ process: SimulatedProcess
  ) throws {
    request.deadline_ns = process.signals.now_ns + options.requestTimeout_ns
    do {
      switch process.admission(of: request.body.withUnsafeBytes { RequestClass(request.rpc, $0) }) {
      case .wait where !hasWaited: return try wait(request, member, process)
      case .wait(let error), .reject(let error): throw error
      case .serve: if !hasWaited, mustWait(request, member, process) { return try wait(request, member, process) }
      }
      member.enforcedIndex = max(member.enforcedIndex, process.tree.applied.index)
      try process.tree.reading { try process.authorizer.check(request.rpc, request.body, by: request.caller, $0) }
      try execute(request, member, process)
    } catch let error as StatusError {
      try respond(to: request, .failure(error), process)
    }
  }

  private func mustWait(_ request: SimulatedRequest, _ member: SimulatedMember, _ process: SimulatedProcess) -> Bool {
    guard request.isLinearizableRead else { return false }
    let path = process.status.readPath(boot_ns: process.signals.boot_ns)
    if path == .lease { faults[.leasedRead] += 1 }
    if path == .lease, process.heldFloor != nil { faults[.grantedRead] += 1 }
    if process.state == .learner { faults[.learnerRead] += 1 }
    if path == .round { process.status.reads.noteClientRead() }
    return path == .round
  }

  private func execute(_ request: SimulatedRequest, _ member: SimulatedMember, _ process: SimulatedProcess) throws {
    if request.rpc == .range {
      return try respond(
        to: request, try process.tree.range(request.body, term: process.status.headerTerm(of:)), process)
    }
    if request.isPatient || request.rpc == .unlock { return try beginRecipe(request, member, process) }
    let reply = request.reply
    guard var command = request.command else {
      try process.inbox.submit(request.rpc, request.body, reply: reply, by: request.caller, target: request.target)
      if request.renewal != nil { process.renewals.append(request.number) }
      return
    }
    var cost = try command.cost()
    let isRemoving = process.status.isRemoving.load(ordering: .relaxed)
    let isAdmitted = try Result {
      try process.quota.admit(cost, alarms: process.status.alarms.kinds, isRemoving: isRemoving)
    }
    .mapError { ($0 as? MVCCError).map(StatusError.init) ?? .noSpace }.get()
    if !isAdmitted {
      faults[.quotaReached] += 1
      (command, cost) = (ClusterCommand(id: command.id, kind: .raiseNoSpace(member: member.id)), 0)
      request.command = command
    }
    do {
      try command.body(for: request.number).withUnsafeBytes {
        try process.inbox.propose(command.request.tag, $0, by: request.caller, reply: reply, claim: Claim(bytes: cost))
      }
    } catch {
      process.quota.release(Claim(bytes: cost))
      throw error
    }
    process.writeOrder.admitted += 1
    request.admission = (process.writeOrder, process.writeOrder.admitted)
  }

  // MARK: Waiting

  private func wait(_ request: SimulatedRequest, _ member: SimulatedMember, _ process: SimulatedProcess) throws {
    let (ticket, connection) = (process.status.reads.join(0), (slot: UInt32(request.number), generation: UInt32(0)))
    _ = try request.body.prefix(100).withUnsafeBytes {
      try process.waiting.add(
        connection, $0, token: nil, CallPast(since_ns: process.signals.now_ns, ticket: ticket),
        until_ns: request.deadline_ns)
    }
    if process.status.reads.want(ticket) { process.inbox.wake() }
    wakeReactor(member, process, at: process.waiting.wakeBy_ns(process.signals.now_ns))
  }

  /// `local_ns` is by the member's clock.
  func wakeReactor(_ member: SimulatedMember, _ process: SimulatedProcess, at local_ns: UInt64 = 0) {
    let at_ns = now_ns + member.clock.wait_ns(for: local_ns, at: now_ns) + random.between(5_000...300_000)
    guard local_ns != .max, at_ns < process.reactorAt_ns else { return }
    process.reactorAt_ns = at_ns
    schedule(.reactor(at_ns), member, after: at_ns - now_ns)
  }

  func resumeRequests(_ member: SimulatedMember, _ process: SimulatedProcess) throws {
    process.reactorAt_ns = .max
    while !process.work.isEmpty { try serve(process.work.removeFirst(), process) }
    let granted = process.status.reads.grantedTicket
    while let batch = process.waiting.take(granted: granted) {
      defer { process.waiting.giveBack(batch) }
      for call in batch.calls { try serve(requests[Int(call.slot)], hasWaited: true, member, process) }
    }
    if process.waiting.hasTickets { _ = process.status.reads.waitOn(0, seen: granted) }
    for (var batch, error) in process.waiting.takeExpired(process.signals.now_ns, isLeaderless: false) {
      defer { batch.free() }
      faults[.expiredRead] += 1
      for call in batch.calls { try respond(to: requests[Int(call.slot)], .failure(error), process) }
    }
    guard !process.waiting.isEmpty || process.waiting.byteCount == 0 else {
      throw Violation("\(member) counts \(process.waiting.byteCount) bytes of waiting reads, and none waits")
    }
    wakeReactor(member, process, at: process.waiting.wakeBy_ns(process.signals.now_ns))
  }

  /// Stands in for the server's threads for long reads and snapshots.
  private func serve(_ work: ServiceWork, _ process: SimulatedProcess) throws {
    func reply(_ address: ReplyAddress, _ response: Response) {
      let text = response.error.map { Array($0.message.utf8) }
      process.signals.responses.append(
        (address, response.error?.code.rawValue ?? 0, text ?? (try? response.get()) ?? []))
    }
    switch work {
    case .leaseKeys(let request, let response):
      reply(request.reply, .success(try process.tree.addingKeys(to: response).encoded()))
    case .leaseList(let addresses, _, _): for address in addresses { reply(address, .success([])) }
    case .peerRequest(let request) where request.rpc == .snapshot:
      reply(request.reply, try snapshotChunk(try request.body.withUnsafeBytes { try SnapshotRequest($0) }, process))
    case .peerRequest(let request): reply(request.reply, .success([]))
    }
  }

  // MARK: Responses

  func deliverResponses(_ member: SimulatedMember, _ process: SimulatedProcess) throws {
    while !process.signals.responses.isEmpty {
      let (address, status, body) = process.signals.responses.removeFirst()
      guard address.origin != .peer else {
        process.inbox.deliver(.served(address, status: status, body))
        continue
      }
      let request = requests[Int(address.startedAt_ns)]
      // O2
      guard request.renewal == nil || process.renewals.popFirst() == request.number else {
        throw Violation("\(member) responds to renewal \(request.number) before an earlier one of its stream")
      }
      try respond(to: request, Response(status: status, body: body), process)
    }
  }

  private func respond(to request: SimulatedRequest, _ response: Response, _ process: SimulatedProcess) throws {
    guard request.ending == nil else { throw Violation("request \(request.number) has two responses") }
    request.ending = (response.error, process.node.standing.term)
    if disaster == nil, case .success(let body) = response {
      if let header = body.withUnsafeBytes({ try? HeaderResponse($0) })?.header { try headers.check(header) }
      if request.renewal != nil { try renewed(request, ttl: try body.withUnsafeBytes { try LeaseResponse($0).ttl }) }
    }
    let handler = request.onResponse
    request.onResponse = { _ in }
    try handler(response)
  }

  /// Checks L2: every request gets a response by its deadline. The check is postponed while the process still has
  /// entries to apply, a turn to take or reads to serve.
  func checkResponded(_ request: SimulatedRequest, _ process: SimulatedProcess) throws {
    guard request.ending == nil, let member = request.member else { return }
    let isBusy =
      !process.apply.waiting.isEmpty || process.turnAt_ns < now_ns + 200_000 && process.signals.isWoken
      || !process.work.isEmpty
    guard process.signals.now_ns > request.deadline_ns + 80_000_000, !isBusy else {
      return schedule(.checkResponded(request), member, after: 50_000_000)
    }
    throw Violation("\(member) has not responded to \(request.rpc.name) request \(request.number) by its deadline")
  }
}
