// The requests that the upstream executes, from their arrival to their one response.
//
// A request that may have been executed is never sent again. The response to a write waits until its revision is
// published, so that the client can read its own write.
import NeedletailMessages

struct ForwardedCalls {
  private struct Held {
    let request: ForwardedRequest
    let response: [UInt8]
    let position: ReplicaPosition
  }

  static let unsentMax = 1 << 17
  /// For writes, and for the other requests. Keep-alives thus never wait behind writes.
  static let inFlightMax = 512
  private static let heldBytesMax = 64 << 20
  /// A physical compaction has no time limit on a member.
  static let compaction_ns = 600 * ReplicaTime.second

  private var unsentWrites: ArraySlice<ForwardedRequest> = []
  private var unsentOthers: ArraySlice<ForwardedRequest> = []
  private var sent: [UpstreamCall: ForwardedRequest] = [:]
  private var sentWrites = 0
  private var held: [Held] = []
  private var heldBytes = 0
  private var abandoned = AbandonedCalls()
  private var expiry = ExpiryScan()

  var nextDeadline_ns: UInt64? { expiry.due_ns }

  func uses(_ connection: UpstreamConnectionID) -> Bool { sent.keys.contains { $0.connection == connection } }

  mutating func add(_ request: ForwardedRequest, _ effects: inout ReplicaEffects) {
    guard unsentWrites.count + unsentOthers.count < Self.unsentMax else {
      return effects.append(.respond(request, .failure(.tooManyRequests)))
    }
    if request.rpc.isWrite { unsentWrites.append(request) } else { unsentOthers.append(request) }
    expiry.include(request.deadline_ns)
  }

  mutating func abandon(_ notice: AbandonedCalls.Notice) { abandoned.add(notice) }

  /// Drops the requests that have expired or that their clients have abandoned.
  mutating func expire(now_ns: UInt64, _ effects: inout ReplicaEffects) {
    if !abandoned.isEmpty {
      rejectUnsent(.cancelled, &effects) { [abandoned] in abandoned.contains($0.reply) }
      abandoned = AbandonedCalls()
    }
    guard expiry.begin(now_ns) else { return }
    rejectUnsent(.timedOut, &effects) { $0.deadline_ns <= now_ns }
    for call in sentInOrder where sent[call].map({ $0.deadline_ns <= now_ns }) == true {
      effects.append(.cancel(call))
      if let request = take(call) { effects.append(.respond(request, .failure(.timedOut))) }
    }
    release(.timedOut, &effects) { $0.request.deadline_ns <= now_ns }
    let all = [unsentWrites, unsentOthers, ArraySlice(sent.values), ArraySlice(held.map(\.request))]
    if let first = all.joined().lazy.map(\.deadline_ns).min() { expiry.keep(first, now_ns) }
  }

  mutating func rejectUnsent(
    _ error: StatusError, _ effects: inout ReplicaEffects, where isRejected: (ForwardedRequest) -> Bool = { _ in true }
  ) {
    for request in [unsentWrites, unsentOthers].joined() where isRejected(request) {
      effects.append(.respond(request, .failure(error)))
    }
    unsentWrites.removeAll(where: isRejected)
    unsentOthers.removeAll(where: isRejected)
  }

  mutating func send(
    on connection: UpstreamConnectionID, writes mayWrite: Bool, now_ns: UInt64, _ effects: inout ReplicaEffects
  ) {
    while sent.count - sentWrites < Self.inFlightMax, let request = unsentOthers.popFirst() {
      sent[effects.send(.forwarded, request.rpc, request.body, on: connection)] = request
    }
    while mayWrite, sentWrites + held.count < Self.inFlightMax, heldBytes < Self.heldBytesMax,
      var request = unsentWrites.popFirst()
    {
      if request.rpc == .compact { request.deadline_ns = now_ns + Self.compaction_ns }
      sent[effects.send(.forwarded, request.rpc, request.body, on: connection)] = request
      sentWrites += 1
    }
    // A slice keeps the elements that it has dropped.
    if unsentWrites.isEmpty { unsentWrites = [] }
    if unsentOthers.isEmpty { unsentOthers = [] }
  }

  mutating func take(_ call: UpstreamCall) -> ForwardedRequest? {
    guard let request = sent.removeValue(forKey: call) else { return nil }
    if request.rpc.isWrite { sentWrites -= 1 }
    return request
  }

  /// Keeps a write's response until the store has reached `position`.
  mutating func hold(
    _ response: [UInt8], to request: ForwardedRequest, until position: ReplicaPosition, _ effects: inout ReplicaEffects
  ) {
    // The writes that were in flight when sending stopped can still exceed the limit.
    guard heldBytes + response.count <= Self.heldBytesMax + ReplicaOptions.responseBytesMax else {
      return effects.append(.respond(request, .failure(.timedOut)))
    }
    held.append(Held(request: request, response: response, position: position))
    heldBytes += response.count
  }

  mutating func release(at position: ReplicaPosition, _ effects: inout ReplicaEffects) {
    release(nil, &effects) {
      $0.position.applied <= position.applied && $0.position.compacted <= position.compacted
        && (position.wasCompacted || !$0.position.wasCompacted)
    }
  }

  /// The writes were executed, so their clients must not take the error to mean the opposite.
  mutating func rejectHeld(_ effects: inout ReplicaEffects) { release(.timedOut, &effects) { _ in true } }

  private mutating func release(_ error: StatusError?, _ effects: inout ReplicaEffects, where isDue: (Held) -> Bool) {
    for entry in held.remove(where: isDue) {
      heldBytes -= entry.response.count
      effects.append(.respond(entry.request, error.map { .failure($0) } ?? .success(entry.response)))
    }
  }

  /// Takes back the sent requests that change nothing, or only renew a lease, to send them again.
  mutating func recallAllButWrites(_ effects: inout ReplicaEffects) {
    for call in sentInOrder where sent[call]?.rpc.isWrite == false {
      effects.append(.cancel(call))
      if let request = take(call) { add(request, &effects) }
    }
  }

  mutating func lost(_ connection: UpstreamConnectionID, _ effects: inout ReplicaEffects) {
    for case let request? in sentInOrder.filter({ $0.connection == connection }).map({ take($0) }) {
      if !request.rpc.isWrite || mutant(.replicaResendsWrite) {
        add(request, &effects)
      } else {
        effects.append(.respond(request, .failure(.upstreamLost)))
      }
    }
  }

  private var sentInOrder: [UpstreamCall] { sent.keys.sorted { $0.number < $1.number } }

  func checkInvariants() {
    precondition(sentWrites == sent.values.count { $0.rpc.isWrite } && sentWrites + held.count <= Self.inFlightMax)
    precondition(heldBytes == held.reduce(0) { $0 + $1.response.count })
  }
}

extension StatusError {
  /// etcd's error for a write whose outcome is unknown.
  static let upstreamLost = StatusError(.unavailable, "etcdserver: request timed out, possibly due to connection lost")
  static let copyingUpstream = StatusError(
    .unavailable, "needletail: the replica is copying its upstream, and forwards no writes meanwhile: retry later")
}
