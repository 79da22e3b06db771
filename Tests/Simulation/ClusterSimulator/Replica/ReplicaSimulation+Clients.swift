// The clients of a simulated replica, and the checks of what they see.
import NeedletailMember
import NeedletailMessages

struct ReplicaClients {
  struct Call {
    let begun_ns: Int64
    /// The upstream's history and revision when the call began.
    let history: Int
    var revision: UInt64
  }

  var reads: [(ticket: UInt64, call: Call)] = []
  /// The value is nil for a compaction.
  var writes: [UInt32: (value: [UInt8]?, call: Call)] = [:]
  var lastNumber: UInt32 = 0
  /// The values of the puts that the upstream has executed.
  var executed = Set<[UInt8]>()
  var watcher: UInt64?
  /// The last revision that a serializable read has seen since the replica started.
  var seen: UInt64 = 0
  /// When the latest successful read and write began.
  var read_ns: Int64 = 0
  var written_ns: Int64 = 0
  /// When each outstanding renewal began. All share one stream.
  var renewals: [Int64] = []
  /// The replica has recorded a restore, and has installed no base copy since.
  var awaitsCopy = false
  /// The puts that a member did not execute at once. They alone may fail in a routine run.
  var delayed = Set<[UInt8]>()
  /// A compaction through the replica would hide that it has missed an earlier one, so they end with the faults.
  var compacts = true
  /// A failed check of an effect, which could not throw.
  var violation: String?

  mutating func crashed() { (reads, writes, renewals, watcher, seen) = ([], [:], [], nil, 0) }

  func hasSettled(since_ns: Int64) -> Bool {
    read_ns > since_ns && written_ns > since_ns && writes.values.allSatisfy { $0.call.begun_ns > since_ns }
  }
}

extension ReplicaSimulation {
  func request() throws {
    guard let process else { return }
    var call = ReplicaClients.Call(
      begun_ns: queue.now_ns, history: upstream.histories.count, revision: upstream.current.revision)
    defer { wake() }
    guard random.chance(perMille: 400), process.status.state == .voter else {
      let ticket = process.status.reads.join(0)
      _ = process.status.reads.want(ticket)
      return clients.reads.append((ticket, call))
    }
    let value = random.chance(perMille: 30) && clients.compacts ? nil : upstream.newValue()
    if value == nil, isRoutine { call.revision = process.status.applied.load(ordering: .relaxed) }
    let key = randomKey()
    let body =
      value.map { value in
        ProtoWriter.bytes(ProtoWriter.size(bytes: key.count) + ProtoWriter.size(bytes: value.count)) {
          $0.field(1, key)
          $0.field(2, value)
        }
      } ?? CompactionRequest(Int64(call.revision)).encoded()
    clients.lastNumber += 1
    let reply = ReplyAddress(reactor: 0, method: 0, slot: 0, generation: 0, stream: clients.lastNumber, startedAt_ns: 0)
    try body.withUnsafeBytes { try process.inbox.propose(value == nil ? .compact : .put, $0, reply: reply) }
    clients.writes[clients.lastNumber] = (value, call)
  }

  /// Sends a few renewals at once on stream 0.
  func renew() throws {
    guard let process, process.status.state == .voter else { return }
    for _ in 0...random.below(3) {
      let begun_ns = max(queue.now_ns, (clients.renewals.last ?? 0) + 1)
      let reply = ReplyAddress(reactor: 0, method: 0, slot: 0, generation: 0, stream: 0, startedAt_ns: UInt64(begun_ns))
      try process.inbox.submit(.leaseKeepAlive, LeaseRequest(1).encoded(), reply: reply, by: .server)
      clients.renewals.append(begun_ns)
    }
    wake()
  }

  /// Call after each turn.
  func checkResponses(_ process: ReplicaProcess) throws {
    try check(clients.violation == nil, clients.violation ?? "")
    if isRoutine { try checkRoutine(process) }
    try checkTerm(process)
    let granted = process.status.reads.grantedTicket
    for (ticket, call) in clients.reads where ticket <= granted { try checkRead(call, process) }
    clients.reads.removeAll { $0.ticket <= granted }
    let responses = process.responses.list.withLock { list in
      defer { list = [] }
      return list
    }
    for (address, status, body) in responses {
      guard address.stream != 0 else {
        try checkRenewal(address, status)
        continue
      }
      let write = clients.writes.removeValue(forKey: address.stream)
      try check(write != nil, "a request got two responses")
      if let write, status == 0 { try checkWrite(write.value, write.call, body, process) } else { note("failed write") }
      guard isRoutine, !network.isBalanced, status != 0, let value = write?.value else { continue }
      try check(clients.delayed.contains(value), "a write failed although its member was healthy")
    }
    let oldest_ns = clients.writes.values.filter { $0.value != nil }.map(\.call.begun_ns).min() ?? queue.now_ns
    try check(queue.now_ns < oldest_ns + 7_100 * Self.millisecond, "a write has outlived the request timeout")
  }

  /// T1, against the responses of the upstream's members. A restore makes terms incomparable.
  private func checkTerm(_ process: ReplicaProcess) throws {
    let header = process.header
    guard upstream.histories.count == 1, let start = upstream.termStarts[header.raftTerm] else { return }
    counts["header of a later term", default: 0] += 1
    try check(
      header.revision >= start, "revision \(header.revision) has term \(header.raftTerm), which began at \(start)")
  }

  /// Behind a load balancer, each new connection may lead to the faulty member again, so no time is guaranteed.
  private func checkRoutine(_ process: ReplicaProcess) throws {
    try check(counts["taking a base copy of the upstream", default: 0] <= 1, "a routine fault caused a base copy")
    guard !network.isBalanced else { return }
    try check(process.status.state != .denied, "a second URL's denial has reached the clients")
    try check(!process.status.isLeaderless.load(ordering: .relaxed), "watches have ended for lack of a leader")
    let oldest_ns = min(clients.reads.first?.call.begun_ns ?? .max, clients.renewals.first ?? .max, queue.now_ns)
    try check(queue.now_ns < oldest_ns + 3_000 * Self.millisecond, "a read or a renewal has taken 3 s")
  }

  /// Call before the record is replaced.
  func checkChange(to new: ReplicaRecord, _ process: ReplicaProcess) {
    let durable = process.status.checkpointed.load(ordering: .relaxed)
    if new.restoredBelow != nil, upstream.histories.count == 1 {
      clients.violation = "the replica has recorded a restore that did not happen"
    } else if new.restoredBelow == nil, clients.awaitsCopy, process.status.applied.load(ordering: .relaxed) > 0 {
      // A replica without data takes a base copy in any case.
      clients.violation = "the replica has forgotten a restore without a base copy"
    } else if new.isAccepted, !record.isAccepted, durable < upstream.lowestProbed {
      clients.violation = "a restart would serve revision \(durable), which is older than every probe"
    }
    if new.restoredBelow != record.restoredBelow { clients.awaitsCopy = new.restoredBelow != nil }
  }

  private func checkRenewal(_ address: ReplyAddress, _ status: UInt32) throws {
    counts["renewal", default: 0] += 1
    try check(clients.renewals.first == Int64(address.startedAt_ns), "a stream's renewals were answered out of order")
    try check(status == 0 || !isRoutine || network.isBalanced, "a renewal failed")
    clients.renewals.removeFirst()
  }

  private func checkRead(_ call: ReplicaClients.Call, _ process: ReplicaProcess) throws {
    counts["linearizable read", default: 0] += 1
    clients.read_ns = max(clients.read_ns, call.begun_ns)
    guard call.history == upstream.histories.count else { return }
    let response = try process.read()
    let revision = UInt64(response.header.revision)
    try check(
      revision >= call.revision && upstream.current.pairs(at: revision) == response.kvs,
      "a linearizable read that began at revision \(call.revision) saw stale data at \(revision)")
    upstream.isRestoreUnchecked = false
  }

  private func checkWrite(_ value: [UInt8]?, _ call: ReplicaClients.Call, _ body: [UInt8], _ process: ReplicaProcess)
    throws
  {
    counts["write", default: 0] += 1
    clients.written_ns = max(clients.written_ns, call.begun_ns)
    guard call.history == upstream.histories.count else { return }
    let revision = UInt64(try body.withUnsafeBytes { try HeaderResponse($0) }.header?.revision ?? 0)
    let position = try process.apply.applier.replicaPosition()
    try check(position.applied >= revision, "a write's response came before its revision \(revision) was published")
    guard let value else { return try check(position.compacted >= call.revision, "a compaction's response came early") }
    try check(
      revision > call.revision && upstream.current.events[Int(revision)].first?.kv.value == value,
      "a write's response has another revision than the write")
  }

  /// Call after each commit.
  func checkStore(_ process: ReplicaProcess) throws {
    guard process.status.applied.load(ordering: .relaxed) > 0 else { return }
    let response = try process.read()
    let revision = UInt64(response.header.revision)
    let histories = upstream.histories.filter { $0.pairs(at: revision) == response.kvs }
    try check(!histories.isEmpty, "the store differs from the upstream's at revision \(revision)")
    try check(revision <= upstream.probed, "revision \(revision) was published without a probe")
    try check(revision >= clients.seen, "the revision went back from \(clients.seen) to \(revision)")
    clients.seen = revision
    let position = clients.watcher ?? revision - min(revision, random.next() % 4)
    guard let (events, reached) = try process.events(after: position) else {
      counts["watcher canceled as compacted", default: 0] += 1
      return clients.watcher = nil
    }
    clients.watcher = random.chance(perMille: 100) ? nil : reached
    guard reached > position else { return }
    try check(
      histories.contains { $0.events[Int(position) + 1...Int(reached)].joined().elementsEqual(events) },
      "a watcher got wrong events after revision \(position)")
  }
}
