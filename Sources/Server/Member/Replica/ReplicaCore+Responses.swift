// Routes the upstream's responses to the parts of the replica's core, and handles denials and restores.
import NeedletailMVCC
import NeedletailMessages

extension ReplicaCore {
  mutating func receive(_ call: UpstreamCall, _ result: Result<[UInt8], StatusError>) {
    var header = ResponseHeader()
    if case .success(let body) = result {
      do { header = try self.header(of: body, call.kind) } catch { return lose(call.connection, why: error.message) }
    }
    if failover.owns(call.connection) { return receiveForFailover(call, result, revision: UInt64(header.revision)) }
    switch result {
    case .success: link?.served(call, isCopying: replication.isReadingKeys)
    case .failure(let error): if error == .notProcessed { drain(call.connection) }
    }
    switch (call.kind, result) {
    case (.login, _): do { try link?.loggedIn(call, result, &effects) } catch { giveUp(error) }
    case (.probe, .success): if let probe = probes.take(call) { probed(probe, header) }
    case (.probe, .failure(let error)): if probes.take(call) != nil { probeFailed(call, error) }
    case (.version, _): if let body = try? result.get() { checkVersion(body) }
    case (.forwarded, .success(let body)): if let request = forwarded.take(call) { executed(request, body, header) }
    case (.forwarded, .failure(let error)): if let request = forwarded.take(call) { rejected(request, call, error) }
    case (.watch, _), (.page, _): if replication.awaited == call { replicate(call, result, header) }
    case (.compactionRead, _), (.compactionWatch, _): compaction.receive(call, result, &effects)
    }
    if call.kind == .login { probes.want() }
  }

  private func header(of body: [UInt8], _ kind: UpstreamCall.Kind) throws(StatusError) -> ResponseHeader {
    guard let header = body.withUnsafeBytes({ try? HeaderResponse($0) })?.header,
      UInt64(bitPattern: header.revision) <= StoreCheck.numberMax
    else { throw .malformedResponse }
    // etcd's gRPC proxy creates some watches itself, and responds without an ID.
    let isWatch = kind == .watch || kind == .compactionWatch
    if header.clusterID == 0, isWatch, (try? WatchOutcome(body))?.hasEvents == false { return header }
    guard header.clusterID == clusterID || mutant(.replicaTrustsAnyCluster) else {
      throw StatusError(
        .failedPrecondition,
        "cluster ID mismatch: this replica follows cluster \(hex(clusterID)), and the endpoint belongs to "
          + "\(hex(header.clusterID)). To follow that cluster, delete the replica's data directory")
    }
    guard kind != .probe || header.revision > 0 else { throw StatusError(.internal, "malformed response: revision 0") }
    return header
  }

  private mutating func checkVersion(_ status: [UInt8]) {
    guard let version = versionThatOmitsDeletions(status) else { return }
    effects.log(
      .warning, "this release of etcd can omit deletions from a slow watch: upgrade to 3.4.36, 3.5.18 or later",
      ["endpoint": endpoints.name(of: endpoints.current), "version": version])
  }

  private mutating func replicate(
    _ call: UpstreamCall, _ result: Result<[UInt8], StatusError>, _ header: ResponseHeader
  ) {
    switch result {
    case .success(let body):
      let outcome = replication.receive(
        body, revision: UInt64(header.revision), confirmed: probes.confirmed,
        hasOutage: probes.hasOutage(until_ns: now_ns),
        now_ns: now_ns, &effects)
      switch outcome {
      case .continues: return
      case .needsProbe: return probes.want(at_ns: replication.resumption_ns)
      case .mismatch(let mismatch): return copyAgain(after: mismatch)
      }
    case .failure(let error):
      // An anonymous replica would repeat the request at once.
      guard login != nil || !error.isAboutToken, replication.failed(error, &effects) else {
        return disconnect(error.message)
      }
      if error.isAboutToken { link?.renewToken(after: call) }
    }
    probes.want()
  }

  // MARK: Probes

  private mutating func probed(_ probe: Probes.Probe, _ header: ResponseHeader) {
    var probe = probe
    (probe.revision, probe.term) = (UInt64(header.revision), header.raftTerm)
    if probe.revision < probe.floor, !mutant(.replicaIgnoresRestore) { noteRestore() }
    if let floor = record.restoredBelow, probe.revision < max(floor, probe.floor) {
      return disconnect(remedyForRestore, .error, Self.restoreMessage)
    }
    if link?.passed(probe.call) == true { announceLink(header) }
    if followsOutage(header), replication.compareAgain(&effects) { probes.want() }
    // etcd's followers forward a renewal to the leader, and keep waiting for a frozen one after the election.
    if header.memberID == view.leader, header.raftTerm > view.term { forwarded.recallAllButWrites(&effects) }
    probes.succeeded(probe, now_ns: now_ns, &effects)
    (probed_ns, isDenied) = (now_ns, false)
    (view.term, view.leader) = (header.raftTerm, header.memberID)
    if !record.isAccepted { acceptance = (acceptance?.revision ?? probe.revision, false) }
    guard let events = link?.openConnection(.events) else { return }
    replication.probed(
      probe, confirmed: probes.confirmed, compacted: compaction.applied, on: events, now_ns: now_ns, &effects)
  }

  /// Whether a restore could lie between this probe and the last. A lower term suggests one, but proves nothing.
  private func followsOutage(_ header: ResponseHeader) -> Bool {
    probes.hasOutage(until_ns: now_ns) || (header.memberID == view.leader && header.raftTerm < view.term)
  }

  private mutating func announceLink(_ header: ResponseHeader) {
    endpoints.forgetProblems()
    let name = endpoints.name(of: endpoints.current)
    effects.log(.info, "connected to the upstream", ["endpoint": name, "revision": header.revision])
    if let calls = link?.openConnection(.calls) { _ = effects.send(.version, .status, [], on: calls) }
  }

  private mutating func probeFailed(_ call: UpstreamCall, _ error: StatusError) {
    if error == .notProcessed { return probes.want() }
    if error == .noSpace, probes.exceededQuota(now_ns: now_ns) { return }
    let isExpired = error.isAboutToken && login != nil
    if error.isDenial, !isExpired { return giveUp(error) }
    // Another endpoint is tried at once if this one fails its first probe.
    let isFirst = link?.phase == .verifying && link?.hasCurrentToken(call) == true
    guard !isFirst, probes.failed(now_ns: now_ns) else { return disconnect(error.message) }
    if isExpired { link?.renewToken(after: call) }
  }

  /// Ends the link after a failed login or probe.
  mutating func giveUp(_ error: StatusError) {
    guard error.isDenial else { return disconnect(error.message) }
    (isDenied, acceptance) = (true, nil)
    update { $0.isAccepted = false }
    disconnect(
      "\(error.message). \(ReplicaOptions.remedy(hasUser: login != nil))", .error, "the upstream denies access")
  }

  // MARK: Restores

  static let restoreMessage = "the upstream was restored from a backup"

  var remedyForRestore: String {
    "its revision went back. The replica copies it again once it has reached revision \(record.restoredBelow ?? 0). If "
      + "all writers use this replica, that may never happen: stop the replica and delete its data directory"
  }

  mutating func copyAgain(after mismatch: HistoryMismatch) {
    report("\(mismatch). The replica copies it again", at: endpoints.current, .error, Self.restoreMessage)
    noteRestore()
    probes.want()
  }

  /// Another endpoint is no way out: it may belong to the restored cluster, and have caught up.
  mutating func noteRestore() {
    let floor = max(replication.highestRevision, record.restoredBelow ?? 0)
    update { $0.restoredBelow = floor }
    acceptance = nil
    probes.rewind(to: floor)
    replication.requireCopy(&effects)
    forwarded.rejectHeld(&effects)
  }

  // MARK: Forwarded requests

  private mutating func executed(_ request: ForwardedRequest, _ body: [UInt8], _ header: ResponseHeader) {
    // The client sees the upstream's term, and may reject local responses until they have it too.
    if header.raftTerm > view.term { probes.want() }
    guard request.rpc.isWrite else { return effects.append(.respond(request, .success(body))) }
    var position = ReplicaPosition(applied: UInt64(header.revision), compacted: 0)
    if request.rpc == .compact, let compacted = request.body.withUnsafeBytes({ try? CompactionRequest($0) }) {
      position.compacted = UInt64(clamping: compacted.revision)
      position.wasCompacted = position.compacted == 0
      if position.wasCompacted { compaction.wantZero() } else { compaction.want(position.compacted) }
    }
    if position.applied > probes.confirmed { probes.want() }
    forwarded.hold(body, to: request, until: position, &effects)
  }

  private mutating func rejected(_ request: ForwardedRequest, _ call: UpstreamCall, _ error: StatusError) {
    var request = request
    if error.isAboutToken, login != nil, !request.hasRetried {
      link?.renewToken(after: call)
      request.hasRetried = true
    } else if error != .notProcessed {
      return effects.append(.respond(request, .failure(error)))
    }
    forwarded.add(request, &effects)
  }
}
