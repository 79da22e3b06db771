// Handlers of the Lock and Election services. The recipe thread executes all requests except Leader.
import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages

extension KVServer {
  /// Acquires a lock. The call is parked until it holds the lock, and the response then goes to the reply sink. The
  /// connection's owner must call `cancel` or `connectionClosed` if the client stops waiting.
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

  /// Appends a LeaderResponse with the oldest key under the name. Returns false if there are too many keys to scan
  /// inline. The `reads` thread then responds.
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
    try leaderInBackground([UInt8](body), reply, caller)
    return false
  }

  /// `body` must be a valid LeaderRequest.
  func leaderInBackground(_ body: [UInt8], _ reply: ReplyAddress, _ caller: Caller?) throws(StatusError) {
    let (prefix, end) = QueueKeys.bounds(body.withUnsafeBytes { try? LeaderRequest($0).name } ?? [])
    try reads.read(reply, requestBytes: 3 * body.count) { attempt, out in
      try self.authorize(.leader, body, caller)
      try self.leader(prefix, end, attempt.view, attempt.goesOn, into: &out)
    }
  }

  private func leader(
    _ prefix: [UInt8], _ end: [UInt8], _ view: SnapshotView, _ goesOn: ContinuationCheck? = nil,
    into out: inout OutBuffer
  ) throws(StatusError) {
    var response = LeaderResponse()
    response.header = header(of: view)
    guard let pair = try store.oldestPair(view, prefix, end, goesOn) else { throw StatusError.noElectionLeader }
    response.kv = pair
    response.encode(to: &out)
  }

  /// Observes an election. LeaderResponses arrive as deliveries for the stream, until `endObserve` or a delivery's
  /// `endCode` ends it. A delivery also reports the request as consumed.
  package func observe(
    _ body: UnsafeRawBufferPointer, on stream: ResponseStream, by caller: Caller?
  ) throws(StatusError) {
    let request: LeaderRequest
    do { request = try LeaderRequest(body) } catch { throw malformed("LeaderRequest", error) }
    recipes.post(.observe(name: request.name, stream, caller))
  }

  /// Reports that the stream has closed.
  package func endObserve(_ stream: ResponseStream) { recipes.post(.closed(stream)) }

  /// Reports that the client of a paused stream has read more.
  package func observeDrained(_ stream: ResponseStream) { recipes.post(.drained(stream)) }

  /// Cancels a parked or long-running call and removes it from its queue. The call fails with Canceled, unless its
  /// response is already in flight.
  package func cancel(_ reply: ReplyAddress) {
    stopReading(for: reply)
    recipes.post(.cancel(CallID(reply)))
  }

  /// Abandons a call whose client no longer waits. A read stops, and a write that still waits for a leader is dropped.
  package func stopReading(for reply: ReplyAddress) {
    let name = CallID(reply)
    reads.calls.cancel(name)
    deletions.calls.cancel(name)
    hashes.calls.cancel(name)
    if !status.isSoleVoter.load(ordering: .relaxed) { consensus.abandon(.call(reply)) }
  }

  /// Abandons all calls of a connection.
  package func stopReading(forConnectionOf reply: ReplyAddress) {
    let connection = CallID(reply).connection
    reads.calls.connectionLost(connection)
    deletions.calls.connectionLost(connection)
    hashes.calls.connectionLost(connection)
    if !status.isSoleVoter.load(ordering: .relaxed) { consensus.abandon(.connection(reply)) }
  }

  /// Cancels the parked calls of a closed connection.
  package func connectionClosed(_ reply: ReplyAddress) { recipes.post(.lost(CallID(reply).connection)) }

  /// Validates and proposes a write of the recipe thread, like a client's.
  func propose(_ write: RecipeWrite, _ view: SnapshotView, reply: ReplyAddress, by caller: Caller?) throws(StatusError)
  {
    func with(_ body: [UInt8], _ propose: (UnsafeRawBufferPointer) throws(StatusError) -> Void) throws(StatusError) {
      try body.withUnsafeBufferPointer { (buffer) throws(StatusError) in try propose(UnsafeRawBufferPointer(buffer)) }
    }
    switch write {
    case .grantLease(let ttl):
      try with(LeaseGrantRequest(ttl: ttl, id: 0).encoded()) { (body) throws(StatusError) in
        try grantLease(body, reply: reply, by: caller)
      }
    case .revokeLease(let id):
      try with(LeaseRequest(id).encoded()) { (body) throws(StatusError) in
        try revokeLease(body, view: view, reply: reply, by: caller)
      }
    case .delete(let key):
      let request = key.withUnsafeBytes { key in
        var request = DeleteRangeRequestView()
        request.key = key
        return request.encoded()
      }
      try with(request) { (body) throws(StatusError) in try deleteRange(body, view: view, reply: reply, by: caller) }
    case .transaction(let request):
      var out = OutBuffer()
      defer { out.free() }
      try with(request) { (body) throws(StatusError) in
        guard try txn(body, pin: { view }, reply: reply, by: caller, into: &out) else { return }
        throw StatusError(.internal, "needletail: a lock or election update contained no write")
      }
    }
  }
}
