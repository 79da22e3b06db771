// The clients of a simulated replica, and the checks of what they see.
import NeedletailMember
import NeedletailMessages

struct ReplicaClients {
  struct Call {
    let begun_ns: Int64
    /// The upstream's history and revision when the call began.
    let history: Int
    let revision: UInt64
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

  mutating func crashed() { (reads, writes, watcher, seen) = ([], [:], nil, 0) }

  func hasSettled(since_ns: Int64) -> Bool {
    read_ns > since_ns && written_ns > since_ns && writes.values.allSatisfy { $0.call.begun_ns > since_ns }
  }
}

extension ReplicaSimulation {
  func request() throws {
    guard let process else { return }
    let call = ReplicaClients.Call(
      begun_ns: queue.now_ns, history: upstream.histories.count, revision: upstream.current.revision)
    defer { wake() }
    guard random.chance(perMille: 400), process.status.state == .voter else {
      let ticket = process.status.reads.join(0)
      _ = process.status.reads.want(ticket)
      return clients.reads.append((ticket, call))
    }
    let value = random.chance(perMille: 30) ? nil : upstream.newValue()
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

  /// Call after each turn.
  func checkResponses(_ process: ReplicaProcess) throws {
    let granted = process.status.reads.grantedTicket
    for (ticket, call) in clients.reads where ticket <= granted { try checkRead(call, process) }
    clients.reads.removeAll { $0.ticket <= granted }
    let responses = process.responses.list.withLock { list in
      defer { list = [] }
      return list
    }
    for (number, status, body) in responses {
      let write = clients.writes.removeValue(forKey: number)
      try check(write != nil, "a request got two responses")
      if let write, status == 0 { try checkWrite(write.value, write.call, body, process) } else { note("failed write") }
    }
    let oldest_ns = clients.writes.values.filter { $0.value != nil }.map(\.call.begun_ns).min() ?? queue.now_ns
    try check(queue.now_ns < oldest_ns + 7_100 * Self.millisecond, "a write has outlived the request timeout")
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
  }

  private func checkWrite(_ value: [UInt8]?, _ call: ReplicaClients.Call, _ body: [UInt8], _ process: ReplicaProcess)
    throws
  {
    counts["write", default: 0] += 1
    clients.written_ns = max(clients.written_ns, call.begun_ns)
    guard call.history == upstream.histories.count else { return }
    let revision = UInt64(try body.withUnsafeBytes { try HeaderResponse($0) }.header?.revision ?? 0)
    let position = try process.publisher.applier.replicaPosition()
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
