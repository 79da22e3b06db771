// Routes the upstream's responses to the parts of the replica's core, and handles denials, restores and lost connections.
import NeedletailMVCC
import NeedletailMessages

extension ReplicaCore {
  mutating func receive(_ call: UpstreamCall, _ result: Result<[UInt8], StatusError>) {
    switch result {
    case .success(let body):
      guard let header = body.withUnsafeBytes({ try? HeaderResponse($0) })?.header,
        UInt64(bitPattern: header.revision) <= StoreCheck.numberMax
      else { return disconnect("malformed response") }
      guard header.clusterID == clusterID || mutant(.replicaTrustsAnyCluster) else {
        return disconnect(
          "cluster ID mismatch: this replica follows cluster \(hex(clusterID)), and the endpoint belongs to "
            + "\(hex(header.clusterID)). To follow that cluster, delete the replica's data directory")
      }
      receive(call, body, header)
    case .failure(let error): failed(call, error)
    }
  }

  private mutating func receive(_ call: UpstreamCall, _ body: [UInt8], _ header: ResponseHeader) {
    switch call.kind {
    case .login:
      guard link.phase == .loggingIn(call) else { return }
      guard let response = body.withUnsafeBytes({ try? AuthenticateResponse($0) }) else {
        return disconnect("malformed response")
      }
      loggedIn(token: response.token)
    case .probe: if let probe = probes.take(call) { probed(probe, header) }
    case .version:
      guard let version = versionThatOmitsDeletions(body) else { return }
      effects.log(
        .warning, "this release of etcd can omit deletions from a slow watch: upgrade to 3.4.36, 3.5.18 or later",
        ["endpoint": link.url, "version": version])
    case .forwarded: if let request = forwarded.take(call) { executed(request, body, header) }
    case .watch, .page:
      if replication.awaits(call), replication.receive(body, now_ns: now_ns, &effects) { probes.want() }
    case .compactionRead, .compactionWatch: compaction.receive(call, .success(body), &effects)
    }
  }

  private mutating func failed(_ call: UpstreamCall, _ error: StatusError) {
    switch call.kind {
    case .login:
      guard link.phase == .loggingIn(call) else { return }
      if error == .authenticationNotEnabled { loggedIn(token: "") } else { giveUp(error) }
    case .probe: if probes.take(call) != nil { probeFailed(call, error) }
    case .version: break
    case .forwarded: if let request = forwarded.take(call) { rejected(request, call, error) }
    case .watch, .page:
      guard replication.awaits(call) else { return }
      // An anonymous replica would repeat the request at once.
      guard link.canLogIn || !error.isAboutToken, replication.failed(error, &effects) else {
        return disconnect(error.message)
      }
      if error.isAboutToken { link.renewToken(after: call, &effects) }
      probes.want()
    case .compactionRead, .compactionWatch: compaction.receive(call, .failure(error), &effects)
    }
  }

  private mutating func loggedIn(token: String) {
    link.loggedIn(token: token, &effects)
    probes.want()
  }

  // MARK: Probes

  private mutating func probed(_ probe: Probes.Probe, _ header: ResponseHeader) {
    var probe = probe
    probe.revision = UInt64(header.revision)
    guard probe.revision >= Store.firstRevision else { return disconnect("malformed response: revision 0") }
    if probe.revision < probe.floor, !mutant(.replicaIgnoresRestore) { noteRestore() }
    if let floor = record.restoredBelow, probe.revision <= floor || probe.revision < probe.floor {
      return disconnect(
        "its revision went back. The replica copies it again once its revision exceeds \(floor). If all writers use this "
          + "replica, that never happens: stop the replica and delete its data directory",
        .error, "the upstream was restored from a backup")
    }
    if link.phase == .verifying, link.hasCurrentToken(probe.call) { verified(header) }
    probes.succeeded(probe)
    (probed_ns, isDenied) = (now_ns, false)
    (view.term, view.leader) = (header.raftTerm, header.memberID)
    update { $0.isAccepted = true }
    guard link.phase == .open else { return }
    replication.probed(
      probe, confirmed: probes.confirmed, isRestored: record.restoredBelow != nil, now_ns: now_ns, &effects)
  }

  private mutating func verified(_ header: ResponseHeader) {
    guard link.verified() else { return }
    effects.log(.info, "connected to the upstream", ["endpoint": link.url, "revision": "\(header.revision)"])
    _ = effects.send(.version, .status, [])
  }

  private mutating func noteRestore() {
    let floor = max(replication.highestRevision, record.restoredBelow ?? 0)
    update { $0.restoredBelow = floor }
    probes.rewind(to: floor)
    forwarded.rejectHeld(&effects)
  }

  private mutating func probeFailed(_ call: UpstreamCall, _ error: StatusError) {
    if error == .notProcessed { return link.drain(now_ns: now_ns) }
    if error == .noSpace, probes.exceededQuota(now_ns: now_ns) { return }
    let isExpired = error.isAboutToken && link.canLogIn
    if error.isDenial, !isExpired { return giveUp(error) }
    // Another endpoint is tried at once if this one fails its first probe.
    let isFirst = link.phase == .verifying && link.hasCurrentToken(call)
    guard !isFirst, probes.failed(now_ns: now_ns) else { return disconnect(error.message) }
    if isExpired { link.renewToken(after: call, &effects) }
  }

  /// Ends the connection after a failed login or probe.
  private mutating func giveUp(_ error: StatusError) {
    guard error.isDenial else { return disconnect(error.message) }
    isDenied = true
    update { $0.isAccepted = false }
    disconnect(
      "\(error.message). \(ReplicaOptions.remedy(hasUser: link.canLogIn))", .error, "the upstream denies access")
  }

  // MARK: Forwarded requests

  private mutating func executed(_ request: ForwardedRequest, _ body: [UInt8], _ header: ResponseHeader) {
    guard request.rpc.isWrite else { return effects.append(.respond(request, .success(body))) }
    var position = ReplicaPosition(applied: UInt64(header.revision), compacted: 0)
    if request.rpc == .compact, let compacted = request.body.withUnsafeBytes({ try? CompactionRequest($0) }) {
      position.compacted = UInt64(clamping: compacted.revision)
      compaction.want(position.compacted)
    }
    if position.applied > probes.confirmed { probes.want() }
    forwarded.hold(body, to: request, until: position, &effects)
  }

  private mutating func rejected(_ request: ForwardedRequest, _ call: UpstreamCall, _ error: StatusError) {
    var request = request
    if error == .notProcessed {
      link.drain(now_ns: now_ns)
    } else if error.isAboutToken, link.canLogIn, !request.hasRetried {
      link.renewToken(after: call, &effects)
      request.hasRetried = true
    } else {
      return effects.append(.respond(request, .failure(error)))
    }
    forwarded.add(request, &effects)
  }

  // MARK: Connections

  mutating func disconnect(
    _ why: String, _ level: LogRecord.Level = .warning, _ message: String = "the upstream is unavailable"
  ) {
    guard link.isDialed else { return }
    if link.shouldLog(why, now_ns: now_ns) { effects.log(level, message, ["endpoint": link.url, "why": why]) }
    closeLink()
  }

  mutating func closeLink() {
    compaction.stopCheck(&effects)
    link.close(now_ns: now_ns, &effects)
    probes.disconnected()
    replication.disconnected()
    forwarded.disconnected(&effects)
  }
}
