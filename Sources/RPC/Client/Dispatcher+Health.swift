// Health checks. A server that is frozen or partitioned keeps its connections open, so only a probe detects it. A
// client sends no probes if it has a single endpoint or is idle.

import NeedletailMessages

extension Dispatcher {
  /// Without member discovery, further slots hold only draining connections.
  var checksHealth: Bool {
    (options.routing.syncEvery == nil ? configuredCount : slots.count) > 1 && options.checkInterval != nil
  }

  var nextCheck: Instant {
    guard checksHealth else { return .never }
    let hasStreams = !waitingStreams.isEmpty || slots.contains { !$0.streams.isEmpty }
    return wasUsed || hasStreams || pendingCount > 0 ? checkAt : .never
  }

  func checkHealth(_ now: Instant) {
    guard checksHealth, let interval = options.checkInterval else { return }
    if nextCheck <= now {
      checkAt = now + interval
      wasUsed = false
      for at in slots.indices where slots[at].connection != nil { check(at, now) }
    }
    for at in slots.indices where slots[at].health.standing == nil { probe(at) }
  }

  private func check(_ at: Int, _ now: Instant) {
    if slots[at].health.probe != nil || !slots[at].isOpen { slots[at].health.missedChecks += 1 }
    if slots[at].health.isCutOff || isRetired(at) { leave(at, now) }
    if isRetired(at), slots[at].inFlight.isEmpty, slots[at].streams.isEmpty { slots[at].connection = nil }
    probe(at)
  }

  private func probe(_ at: Int) {
    guard let connection = slots[at].connection, slots[at].isOpen, slots[at].health.probe == nil else { return }
    let stream = connection.submit(.status, encoded: UnsafeRawBufferPointer(start: nil, count: 0))
    slots[at].health.probe = (stream, connection.submittedBytes, .now)
  }

  /// Handles the response to a probe. Returns false for any other response.
  func handleProbeResponse(_ response: ResponseFrame, _ at: Int, _ now: Instant) -> Bool {
    guard let probe = slots[at].health.probe, probe.stream == response.stream else { return false }
    slots[at].health.responded(
      response.error == nil ? try? StatusResponse(response.body) : nil, after: now - probe.sentAt)
    // A failed login closes the connection, so a probe triggers a login only if that cannot break a stream.
    if response.error?.requiresLogin == true, slots[at].streams.isEmpty { _ = renewsLogin(at, probe.frameEnd, now) }
    return true
  }

  /// Moves reads and streams to a healthy server, if there is one. Writes stay, because they may still be executed.
  private func leave(_ at: Int, _ now: Instant) {
    let reads = slots[at].inFlight.filter { $0.value.kind == .read && $0.value.endpoint == nil }
    let streams = slots[at].streams.values.filter { $0.endpoint == nil }
    guard !reads.isEmpty || !streams.isEmpty else { return }
    for other in slots.indices { dial(other, now) }
    guard slots.indices.contains(where: { standing($0) ?? .silent <= .reserve }) else { return }
    let why = "\(slots[at].endpoint) is unresponsive or has no leader"
    for (stream, operation) in reads {
      slots[at].inFlight[stream] = nil
      operation.lastFailure = why
      retry(operation, after: .zero, now)
    }
    for call in streams { move(call, because: why, now) }
  }

  /// Whether a learner rejected the request, without executing it, and another endpoint may accept it.
  func skipsLearner(_ error: StatusError, _ at: Int) -> Bool {
    guard error == .notForLearners else { return false }
    slots[at].health.isLearner = true
    return slots.indices.contains { !isRetired($0) && !slots[$0].health.isLearner }
  }
}
