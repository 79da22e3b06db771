// Opens, replaces and closes the connections of the replica's core. The end of a connection is no failure of the cluster.
import NeedletailMessages

extension ReplicaCore {
  /// The most connections that stay open only for their calls in flight.
  static let retiredMax = 32

  func knows(_ id: UpstreamConnectionID) -> Bool { link?.owns(id) == true || failover.owns(id) || isRetired(id) }

  private func isRetired(_ id: UpstreamConnectionID) -> Bool { retired.contains { $0.id == id } }

  private mutating func retire(_ id: UpstreamConnectionID) { retired.append((id, now_ns + ReplicaTime.retirement)) }

  mutating func connected(_ id: UpstreamConnectionID) {
    if failover.owns(id) { return failover.connected(id, &effects) }
    guard link?.owns(id) == true else { return }
    link?.connected(id, &effects)
    probes.want()
  }

  /// Replaces a connection that accepts no more calls.
  mutating func drain(_ id: UpstreamConnectionID) {
    let why = "the endpoint is closing the connection"
    if failover.owns(id) { return abandonFailover(why) }
    guard link?.owns(id) == true else { return }
    guard link?.replace(id, now_ns: now_ns, &effects) == true else { return disconnect(why, isOrderly: true) }
    retire(id)
    if id.line == .events { replication.drain(&effects) }
    if mutant(.replicaClosesAtGoAway) { close(id) }
  }

  /// Closes a connection that has failed, and the rest of its link.
  mutating func lose(_ id: UpstreamConnectionID, why: String) {
    if failover.owns(id) { return abandonFailover(why) }
    if link?.owns(id) == true { disconnect(why) }
    if isRetired(id) { close(id) }
  }

  /// Gives up the link. The next endpoint is dialed after a pause. An end that `isOrderly` follows a GOAWAY. A link that
  /// never worked adds nothing to the end of the one before it.
  mutating func disconnect(
    _ why: String, _ level: LogRecord.Level = .warning, _ message: String = "the upstream is unavailable",
    isOrderly: Bool = false
  ) {
    guard let link else { return }
    // Many names have an address on which nothing listens, such as ::1 for localhost.
    let isRoutine = level == .warning && link.isNew && link.phase == .connecting
    report(why, at: link.endpoint, isRoutine && !endpoints.isLastAddress(link.endpoint) ? .info : level, message)
    failover.stop(&effects)
    retireLink(isFailover: false, isOrderly: isOrderly || link.isNew)
    endpoints.failed(after: now_ns - link.dialed_ns, revision: replication.highestRevision, now_ns: now_ns)
  }

  mutating func report(_ why: String, at endpoint: UpstreamEndpoint, _ level: LogRecord.Level, _ message: String) {
    guard endpoints.shouldLog(why, at: endpoint, now_ns: now_ns) else { return }
    effects.log(level, message, ["endpoint": endpoints.name(of: endpoint), "why": why])
  }

  /// Only the writes in flight continue, because they cannot be sent again.
  mutating func retireLink(isFailover: Bool, isOrderly: Bool = false) {
    for id in link.take()?.connections ?? [] { retire(id) }
    compaction.stopCheck(&effects)
    probes.disconnected()
    replication.disconnected(isFailover: isFailover)
    // A proxy that keeps recycling its connections would have the replica compare its keys without end. The probes show
    // whether there is an outage then.
    if !isOrderly { _ = replication.compareAgain(&effects) }
    forwarded.recallAllButWrites(&effects)
  }

  mutating func close(_ id: UpstreamConnectionID) {
    retired.removeAll { $0.id == id }
    if compaction.call?.connection == id { compaction.stopCheck(&effects) }
    effects.append(.close(id))
    link?.lost(id)
    probes.lost(id)
    replication.lost(id)
    forwarded.lost(id, &effects)
  }

  private func isInUse(_ id: UpstreamConnectionID) -> Bool {
    forwarded.uses(id) || probes.uses(id) || compaction.call?.connection == id || replication.awaited?.connection == id
      || link?.awaitsLogin(on: id) == true
  }

  /// Enforces the time limits, closes what is unused, and dials and logs in if that is due.
  mutating func maintainConnections() {
    if let (id, why) = link?.timeout(now_ns: now_ns) {
      // If probes have stopped too, the member is at fault, and not the backlog.
      let isStall = replication.awaited?.connection == id && now_ns < probes.succeeded_ns + 2 * ReplicaTime.second
      if isStall { replication.stalled(&effects) }
      lose(id, why: why)
    }
    if let timeout_ns = probes.timeout_ns, timeout_ns <= now_ns { disconnect("a probe got no response") }
    for (id, until_ns) in retired where until_ns <= now_ns || !isInUse(id) { close(id) }
    for (id, _) in retired.dropLast(Self.retiredMax) { close(id) }
    if link == nil, endpoints.due_ns <= now_ns {
      link = UpstreamLink(to: endpoints.current, login, now_ns: now_ns, &effects)
    }
    link?.logInIfDue(&effects)
  }

  // MARK: Failover

  /// A failover begins a base copy again, and the copy itself may delay probes.
  var patience_ns: UInt64 {
    let limits = ReplicaTime.patience
    return replication.isReadingKeys
      ? limits.upperBound : min(limits.lowerBound + 2 * probes.roundTrip_ns, limits.upperBound)
  }

  /// When the first link's oldest response is overdue. Nil if none is due.
  var overdue_ns: UInt64? {
    guard let link, !mutant(.replicaNeverFailsOver) else { return nil }
    let calls_ns = link.acceptsProbes ? probes.waitingSince_ns : link.silentSince_ns(.calls)
    let events_ns = replication.expectsPromptEvents(confirmed: probes.confirmed) ? link.silentSince_ns(.events) : nil
    return earlier(calls_ns, events_ns).map { $0 + patience_ns }
  }

  mutating func flushFailover(isOverdue: Bool) {
    guard isOverdue else { return failover.stop(&effects) }
    if failover.link != nil, failover.deadline_ns(patience_ns: patience_ns) <= now_ns {
      abandonFailover("no response")
    }
    if failover.link == nil, failover.deadline_ns(patience_ns: patience_ns) <= now_ns {
      failover.dial(endpoints, login, now_ns: now_ns, &effects)
    }
    failover.flush(probes, now_ns: now_ns, &effects)
  }

  /// A denial is a failure like any other here. Errors carry no cluster ID, so one wrong URL would otherwise deny all
  /// clients whenever a probe is slow. If the first link fails too, this endpoint gets its turn, and its denial counts.
  mutating func receiveForFailover(_ call: UpstreamCall, _ result: Result<[UInt8], StatusError>, revision: UInt64) {
    if mutant(.replicaObeysSecondDenial), case .failure(let error) = result, error.isDenial { return giveUp(error) }
    let check = { [replication, compaction] in replication.makeCheck(compacted: max($0, compaction.applied)) }
    if call.kind == .probe, revision >= probes.confirmed, revision > 0 { probed_ns = now_ns }
    switch failover.receive(call, result, revision: revision, check: check, &effects) {
    case .pending: break
    case .failed(let why): abandonFailover(why)
    case .lowRevision:
      if !mutant(.replicaIgnoresRestore) { noteRestore() }
      abandonFailover(remedyForRestore, .error, Self.restoreMessage)
    case .passed:
      guard let slow = link?.endpoint, let next = failover.takeLink() else { return }
      report("another endpoint has responded first", at: slow, .warning, "the upstream is slow")
      retireLink(isFailover: true)
      link = next
      endpoints.choose(next.endpoint)
    }
  }

  mutating func abandonFailover(
    _ why: String, _ level: LogRecord.Level = .warning, _ message: String = "cannot fail over to another endpoint"
  ) {
    if let endpoint = failover.link?.endpoint { report(why, at: endpoint, level, message) }
    failover.abandonAttempt(&effects)
  }
}
