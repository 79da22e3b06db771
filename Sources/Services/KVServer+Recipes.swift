// Requests of the Lock and Election services: the recipe thread's to carry out, but for a look at who leads.
import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages

extension KVServer {
  /// Waits for a lock. The answer comes through the reply sink when the lock is the caller's: it is parked meanwhile,
  /// and whoever holds its connection calls `cancel` or `connectionClosed` when nobody waits for it any more.
  package func lock(_ body: UnsafeRawBufferPointer, reply: ReplyAddress, by caller: Caller?) throws(StatusError) {
    let request: LockRequest
    do { request = try LockRequest(body) } catch { throw malformed("LockRequest", error) }
    try recipes.begin(.lock(name: request.name, lease: request.lease), reply: reply, by: caller)
  }

  package func unlock(_ body: UnsafeRawBufferPointer, reply: ReplyAddress, by caller: Caller?) throws(StatusError) {
    let request: UnlockRequest
    do { request = try UnlockRequest(body) } catch { throw malformed("UnlockRequest", error) }
    try recipes.begin(.unlock(key: request.key), reply: reply, by: caller)
  }

  /// Waits for leadership, as `lock` does for a lock.
  package func campaign(_ body: UnsafeRawBufferPointer, reply: ReplyAddress, by caller: Caller?) throws(StatusError) {
    let request: CampaignRequest
    do { request = try CampaignRequest(body) } catch { throw malformed("CampaignRequest", error) }
    try recipes.begin(
      .campaign(name: request.name, lease: request.lease, value: request.value), reply: reply, by: caller)
  }

  package func proclaim(_ body: UnsafeRawBufferPointer, reply: ReplyAddress, by caller: Caller?) throws(StatusError) {
    let request = try leaderKeyRequest("ProclaimRequest", body)
    try recipes.begin(.proclaim(request.leader, value: request.value), reply: reply, by: caller)
  }

  package func resign(_ body: UnsafeRawBufferPointer, reply: ReplyAddress, by caller: Caller?) throws(StatusError) {
    try recipes.begin(.resign(leaderKeyRequest("ResignRequest", body).leader), reply: reply, by: caller)
  }

  private func leaderKeyRequest(
    _ name: String, _ body: UnsafeRawBufferPointer
  ) throws(StatusError) -> (leader: LeaderKey, value: [UInt8]) {
    let request: LeaderKeyRequest
    do { request = try LeaderKeyRequest(body) } catch { throw malformed(name, error) }
    guard let leader = request.leader else { throw StatusError.missingLeaderKey }
    return (leader, request.value)
  }

  /// Appends a LeaderResponse: the oldest key under the name. False where there are many, and a thread of its own looks through them.
  package func leader(
    _ body: UnsafeRawBufferPointer, _ view: SnapshotView, reply: ReplyAddress, by caller: Caller?,
    into out: inout OutBuffer
  ) throws(StatusError) -> Bool {
    let request: LeaderRequest
    do { request = try LeaderRequest(body) } catch { throw malformed("LeaderRequest", error) }
    let (prefix, end) = QueueKeys.bounds(request.name)
    let count: UInt64
    do { count = try store.keyCount(view, from: prefix, to: end) } catch { throw StatusError(error) }
    if count <= UInt64(store.reads.inlineRecords) {
      try leader(prefix, end, view, into: &out)
      return true
    }
    let body = [UInt8](body)
    try reads.read(reply) { (view, goesOn, out) throws(StatusError) in
      try self.judge(.leader, body, caller)
      try self.leader(prefix, end, view, goesOn, into: &out)
    }
    return false
  }

  private func leader(
    _ prefix: [UInt8], _ end: [UInt8], _ view: SnapshotView, _ goesOn: GoesOn? = nil, into out: inout OutBuffer
  ) throws(StatusError) {
    var answer = LeaderResponse()
    answer.header = recipes.header(view)
    let oldest = try recipes.pairs(view, prefix, end, goesOn) { query in
      query.target = .create
      query.order = .ascend
      query.limit = 1
    }
    guard let pair = oldest.first else { throw StatusError.noElectionLeader }
    answer.kv = pair
    answer.encode(to: &out)
  }

  /// Follows an election: LeaderResponses come as deliveries for the stream, until it is ended by `endObserve` or by a
  /// delivery's `endCode`. The request is counted there as taken.
  package func observe(
    _ body: UnsafeRawBufferPointer, on stream: ResponseStream, by caller: Caller?
  ) throws(StatusError) {
    let request: LeaderRequest
    do { request = try LeaderRequest(body) } catch { throw malformed("LeaderRequest", error) }
    recipes.post(.observe(name: request.name, stream, caller))
  }

  /// The stream is over: nothing more is wanted.
  package func endObserve(_ stream: ResponseStream) { recipes.post(.closed(stream)) }

  /// The stream's client has taken what the server waited for.
  package func observeDrained(_ stream: ResponseStream) { recipes.post(.drained(stream)) }

  /// Gives a call up that waits for others, or takes long: it is answered with Canceled, unless its answer is on its way, and leaves
  /// its queue.
  package func cancel(_ reply: ReplyAddress) {
    stopReading(for: reply)
    recipes.post(.cancel(CallName(reply)))
  }

  /// Nobody waits for the call's answer. A read stops, and a write that still waits for a leader is dropped.
  package func stopReading(for reply: ReplyAddress) {
    let name = CallName(reply)
    reads.calls.cancel(name)
    hashes.calls.cancel(name)
    if !status.reads.isOpen.load(ordering: .relaxed) { consensus.abandon(.call(reply)) }
  }

  /// The same for all calls of a connection.
  package func stopReading(forConnectionOf reply: ReplyAddress) {
    let connection = CallName(reply).connection
    reads.calls.connectionLost(connection)
    hashes.calls.connectionLost(connection)
    if !status.reads.isOpen.load(ordering: .relaxed) { consensus.abandon(.connection(reply)) }
  }

  /// A connection with parked calls is gone: they are given up.
  package func connectionClosed(_ reply: ReplyAddress) { recipes.post(.lost(CallName(reply).connection)) }

  /// Proposes a transaction of the server's own, which surely changes something.
  func change(_ body: UnsafeRawBufferPointer, reply: ReplyAddress, by caller: Caller?) throws(StatusError) {
    var out = OutBuffer()
    defer { out.free() }
    let isAnswered = try recipes.withView { (view) throws(StatusError) in
      try txn(body, pin: { view }, reply: reply, by: caller, into: &out)
    }
    if isAnswered { throw StatusError(.internal, "needletail: a lock or election update contained no write") }
  }
}
