// The rules that let a replica work behind etcd's gRPC proxy.
import NeedletailMessages
import Testing

@testable import NeedletailClusterSimulator
@testable import NeedletailMember

private let connection = UpstreamConnectionID(line: .events, number: 1)

extension ReplicaEffects {
  fileprivate func requests(_ wanted: RPC) -> [[UInt8]] {
    list.compactMap { if case .send(_, wanted, let body) = $0 { body } else { nil } }
  }
}

/// The replication of a store that has revision 10, with an open watch that has repeated that revision.
private struct Follower {
  var upstream = UpstreamHistory(clusterID: 7)
  var replication: Replication
  var effects = ReplicaEffects(seed: 1)
  var now_ns: UInt64 = 0
  var hasOutage = false

  init(upstreamRevision: UInt64 = 30) throws {
    while upstream.revision < upstreamRevision { upstream.commit([([1], Array("\(upstream.revision)".utf8))]) }
    var (history, response) = (RecentHistory(), WatchResponse())
    response.events = upstream.events[10]
    history.append(try response.encoded().withUnsafeBytes(ReplicaEntry.revisions)[...])
    replication = Replication(ReplicaOptions(endpoints: []), applied: 10, history, isRestored: false)
    probe()
    deliver(10...10)
  }

  mutating func probe() {
    let call = effects.send(.probe, .txn, [], on: connection)
    replication.probed(
      Probes.Probe(call: call, sent_ns: now_ns, ticket: 0, floor: 0), confirmed: upstream.revision, compacted: 0,
      on: connection, now_ns: now_ns, &effects)
  }

  @discardableResult mutating func deliver(_ revisions: some Sequence<Int>) -> Replication.Outcome {
    var response = WatchResponse()
    response.events = revisions.flatMap { [upstream] in upstream.events[$0] }
    return receive(response)
  }

  mutating func cancel(compacted: Int64) {
    var response = WatchResponse()
    (response.canceled, response.compactRevision) = (true, compacted)
    _ = receive(response)
  }

  private mutating func receive(_ response: WatchResponse) -> Replication.Outcome {
    defer { replication.checkInvariants() }
    return replication.receive(
      response.encoded(), revision: upstream.revision, confirmed: upstream.revision, hasOutage: hasOutage,
      now_ns: now_ns, &effects)
  }
}

@Suite struct ReplicaProxyTests {
  /// A base copy and a check for compactions, which both find that their revision is compacted.
  private func findCompactions(seed: UInt64) throws -> ReplicaEffects {
    var effects = ReplicaEffects(seed: seed)
    var copy = BaseCopy(probed: 100, history: 10, pageBytes: 1_000, now_ns: 0)
    copy.request(on: connection, &effects)
    _ = copy.locateCompaction()
    copy.request(on: connection, &effects)
    var canceled = WatchResponse()
    (canceled.canceled, canceled.compactRevision) = (true, 95)
    try copy.receive(canceled.encoded(), now_ns: 0, &effects)
    copy.request(on: connection, &effects)

    var follower = CompactionFollower(compacted: 95, now_ns: 0)
    follower.checkIfDue(on: connection, now_ns: follower.due_ns, &effects)
    follower.receive(try #require(follower.call), .failure(.compacted), &effects)
    follower.checkIfDue(on: connection, now_ns: follower.due_ns, &effects)
    return effects
  }

  @Test func noReadIsSerializable() throws {
    let reads = try findCompactions(seed: 1).requests(.range) + [UpstreamRequest.costlyProbe]
    let serializable = try reads.map { try $0.withUnsafeBytes { try RangeRequestView($0).serializable } }
    #expect(serializable == [false, false, false, false])
  }

  @Test func noTwoWatchesForACompactionHaveTheSameKey() throws {
    var keys = Set<[UInt8]>()
    for body in try findCompactions(seed: 1).requests(.watch) + findCompactions(seed: 2).requests(.watch) {
      try body.withUnsafeBytes { body in
        if case .create(let request) = try WatchRequestView(body) { keys.insert([UInt8](request.key)) }
      }
    }
    #expect(keys.count == 4)
  }

  @Test func anErrorWithoutItsCodeIsRecognizedByItsMessage() {
    for error in [StatusError.compacted, .noSpace, .permissionDenied, .invalidAuthToken, .oldAuthRevision] {
      #expect(StatusError(.unknown, error.message).withOriginalCode == error)
    }
    // This one would make the replica send a write again.
    #expect(StatusError(.unknown, StatusError.notProcessed.message).withOriginalCode.code == .unknown)
  }

  /// A base copy continues on the successor, and would mix two histories if a restore fell into the gap.
  @Test func theSuccessorOfADrainingConnectionHasOneSecondForAProbe() {
    var effects = ReplicaEffects(seed: 1)
    var link = UpstreamLink(to: UpstreamEndpoint(), nil, now_ns: 0, &effects)
    let draining = link.connection(.events)
    link.served(effects.send(.page, .range, [], on: draining), isCopying: true)
    let isReplaced = link.replace(draining, now_ns: 0, &effects)
    #expect(isReplaced && link.timeout(now_ns: ReplicaTime.second - 1) == nil)
    #expect(link.timeout(now_ns: ReplicaTime.second)?.connection == link.connection(.events))
  }

  @Test(arguments: [[[11, 12], [30]], [[11, 12, 30]]])
  func aWatchThatHasAdvancedResumesAfterAGap(responses: [[Int]]) throws {
    var follower = try Follower()
    for revisions in responses { follower.deliver(revisions) }
    try #require(!follower.replication.needsCopy)
    #expect(follower.replication.backlog.handed == 12)
    follower.probe()
    #expect(follower.effects.requests(.watch).count == 2 && !follower.replication.isCompared)
    follower.deliver(10...30)
    #expect(follower.replication.isCompared && follower.replication.backlog.received == 30)
  }

  /// Each watch delivers two new revisions, while the upstream writes `written`.
  @Test(arguments: [1, 2, 3], [100, 1_500] as [UInt64])
  func gapsCauseABaseCopyOnlyIfTheReplicaDoesNotCatchUp(written: Int, interval_ms: UInt64) throws {
    var follower = try Follower()
    follower.deliver([11, 12, 30])
    for round in 1...10 {
      try #require(!follower.replication.needsCopy)
      follower.now_ns += interval_ms * 1_000_000
      for _ in 0..<written { follower.upstream.commit([([2], [2])]) }
      follower.probe()
      follower.deliver(Array(10...12 + 2 * round) + [30 + written * round])
    }
    #expect(follower.replication.needsCopy == (written > 1 && interval_ms == 1_500))
  }

  @Test(arguments: [0, 1] as [UInt64]) func thePauseBetweenShortConnectionsGrowsOnlyWithoutProgress(progress: UInt64) {
    var endpoints = EndpointRotation(["a"], seed: 1)
    for attempt: UInt64 in 1...10 { endpoints.failed(after: 1, revision: 5 + attempt * progress, now_ns: 0) }
    #expect(progress == 0 ? endpoints.due_ns >= ReplicaTime.second : endpoints.due_ns <= 50 * ReplicaTime.millisecond)
  }

  @Test func aProbeThatHasWaitedThroughAnOutageHidesNoLaterOutage() {
    var (probes, effects) = (Probes(confirmed: 1), ReplicaEffects(seed: 1))
    let probe = probes.sendUntracked(on: connection, now_ns: 0, &effects)
    probes.succeeded(probe, now_ns: 4 * ReplicaTime.second, &effects)
    #expect([6, 7].map { probes.hasOutage(until_ns: $0 * ReplicaTime.second) } == [false, true])
  }

  /// A probe has confirmed revision 30 before the outage, and the watch has lagged.
  @Test(arguments: [false, true], [100, 4_000] as [UInt64])
  func eventsThatEndASilenceInAnOutageAreComparedFirst(hasOutage: Bool, silence_ms: UInt64) throws {
    var follower = try Follower()
    (follower.hasOutage, follower.now_ns) = (hasOutage, silence_ms * ReplicaTime.millisecond)
    follower.deliver(11...12)
    let isTrusted = !hasOutage || silence_ms == 100
    #expect(
      follower.replication.backlog.received == (isTrusted ? 12 : 10) && follower.replication.isCompared == isTrusted)
    guard !isTrusted else { return }
    // The first response of the next watch counts, however long the upstream takes for it.
    follower.probe()
    follower.now_ns *= 2
    follower.deliver(10...12)
    #expect(follower.replication.backlog.received == 12)
  }

  /// The replica has revision 10. It must not wait for its watch, which reveals nothing until the upstream is written.
  @Test(arguments: [9, 10] as [Int64]) func aRestoreIsDetectedByTheFirstProbeWithALowerRevision(revision: Int64) throws
  {
    var core = ReplicaCore(
      ReplicaOptions(endpoints: ["a"]), clusterID: 7, ReplicaPosition(applied: 10, compacted: 0), RecentHistory(),
      ReplicaRecord(), seed: 1, now_ns: 0)
    func turn(_ events: [ReplicaEvent]) -> [ReplicaEffect] {
      for event in events + [.flush] { core.step(event, now_ns: 0) }
      core.checkInvariants()
      return core.takeEffects()
    }
    let dialed = turn([]).compactMap { if case .connect(let id, _) = $0 { ReplicaEvent.connected(id) } else { nil } }
    let calls = turn(dialed).compactMap { if case .send(let call, _, _) = $0 { call } else { nil } }
    var response = RangeResponse()
    (response.header.clusterID, response.header.revision) = (7, revision)
    let effects = turn([.response(try #require(calls.first { $0.kind == .probe }), .success(response.encoded()))])
    let saved = effects.compactMap { if case .save(let record) = $0 { record.restoredBelow } else { nil } }
    #expect(saved == (revision < 10 ? [10] : []) && core.replication.needsCopy == (revision < 10))
  }

  @Test func aRestoreIsDetectedAfterAGap() throws {
    var follower = try Follower()
    follower.deliver([11, 12, 30])
    follower.upstream = follower.upstream.restored(to: 11)
    while follower.upstream.revision < 30 { follower.upstream.commit([([2], [2])]) }
    follower.probe()
    guard case .mismatch(let mismatch) = follower.deliver(10...30) else {
      throw ReplicaSimulation.Failure(description: "no mismatch")
    }
    #expect(mismatch.revision == 12)
  }

  @Test(arguments: [false, true])
  func aGapWithoutProgressCausesABaseCopy(followsResumption: Bool) throws {
    var follower = try Follower()
    if followsResumption {
      follower.deliver([11, 30])
      follower.probe()
      follower.deliver(10...11)
    }
    follower.deliver([30])
    #expect(follower.replication.needsCopy)
  }

  @Test func theCancellationOfAMergedWatchCausesNoBaseCopy() throws {
    var follower = try Follower()
    follower.deliver(11...12)
    follower.cancel(compacted: 11)
    try #require(!follower.replication.needsCopy)
    follower.now_ns = follower.replication.resumption_ns
    follower.probe()
    follower.deliver(11...12)
    #expect(follower.replication.isCompared)
    // Without progress, there is no further attempt.
    follower.cancel(compacted: 11)
    #expect(follower.replication.needsCopy)
  }

  @Test func anUpstreamReplicasCopyAtAnEqualRevisionCausesABaseCopy() throws {
    var follower = try Follower()
    follower.deliver(11...12)
    follower.cancel(compacted: 13)
    #expect(follower.replication.needsCopy)
  }

  @Test(arguments: [100, 900] as [UInt64])
  func aLongBacklogIsOverdueOnlyIfItsBeginningCamePromptly(first_ms: UInt64) throws {
    var follower = try Follower(upstreamRevision: 1_100)
    #expect(!follower.replication.expectsPromptEvents(confirmed: 1_100))
    follower.now_ns = first_ms * ReplicaTime.millisecond
    follower.deliver(11...20)
    #expect(follower.replication.expectsPromptEvents(confirmed: 1_100) == (first_ms == 100))
  }
}
