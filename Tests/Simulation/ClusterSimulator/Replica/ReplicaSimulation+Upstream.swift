// The upstream of a simulated replica: its members and their responses.
import NeedletailMember
import NeedletailMessages
import NeedletailSimulator

struct SimulatedUpstream {
  enum Member: Equatable {
    case healthy
    /// Its kernel accepts connections and requests, and nothing more happens.
    case frozen
    /// It serves watches up to this revision, and linearizable requests wait.
    case lagging(at: UInt64)
  }

  /// Each restore begins a history. The last is the current one.
  var histories = [UpstreamHistory(clusterID: ReplicaSimulation.clusterID)]
  /// Another cluster, to which an endpoint may lead.
  var foreign = UpstreamHistory(clusterID: 8)
  var members = [Member](repeating: .healthy, count: 3)
  /// The members that reject new connections.
  var unlistening = Set<Int>()
  /// While this is positive, a proxy delays new connections.
  var pausedHandshakes = 0
  /// Elections and restores in progress.
  var outages = 0
  /// A member sometimes reports an earlier term, as etcd's do after a snapshot.
  var term: UInt64 = 2
  /// The revision at which each later term began.
  var termStarts: [UInt64: UInt64] = [:]
  var isRevoked = false
  var token = 1
  var isReachable = true
  /// Writers wait for the replica's next probe, because the restore may be one that only a low revision reveals.
  var isRestoreUnnoticed = false
  /// The restored cluster has caught up, and no compaction may remove the evidence before the replica has compared it.
  var isRestoreUnchecked = false
  /// The replica may lack the events up to this revision, which was compacted or copied.
  var horizon: UInt64 = 1
  /// The last page of a base copy was not its end.
  var isCopyOpen = false
  /// The highest and the lowest revision that a successful probe has returned.
  var probed: UInt64 = 0
  var lowestProbed = UInt64.max
  var values = 0

  var hasLeader: Bool { outages == 0 }

  var current: UpstreamHistory {
    get { histories[histories.count - 1] }
    _modify { yield &histories[histories.count - 1] }
  }

  func isReady(_ member: Int, needsQuorum: Bool) -> Bool {
    switch members[member] {
    case .healthy: hasLeader || !needsQuorum
    case .lagging: !needsQuorum
    case .frozen: false
    }
  }

  func revision(of member: Int) -> UInt64 {
    if case .lagging(let revision) = members[member] { min(revision, current.revision) } else { current.revision }
  }

  mutating func compact(to revision: UInt64) {
    current.compact(to: revision)
    horizon = max(horizon, current.compacted)
  }

  /// A value that no other write has.
  mutating func newValue() -> [UInt8] {
    values += 1
    return Array("\(values)".utf8)
  }
}

extension ReplicaSimulation {
  func randomKey() -> [UInt8] { [random.pick(Array("\0abcdefg".utf8))] }

  /// A client of a member changes up to three keys, and possibly one of them twice. etcd rejects a second put of a key.
  func writeDirectly() {
    guard !upstream.isRestoreUnnoticed, upstream.hasLeader else { return }
    let changes = (0...random.below(3)).map { _ in
      (randomKey(), random.chance(perMille: 300) ? nil : upstream.newValue())
    }
    var putKeys: Set<[UInt8]> = []
    upstream.current.commit(changes.filter { $0.1 == nil || putKeys.insert($0.0).inserted })
    upstream.foreign.commit([(randomKey(), upstream.newValue())])
    sendEvents()
  }

  func send(_ call: UpstreamCall, _ rpc: RPC, _ body: [UInt8]) {
    guard let connection = network.connections[call.connection] else { return }
    let token = connection.token
    transmit(on: connection) { simulation in
      guard try simulation.admit(call, rpc, body, on: connection) else { return }
      simulation.whenReady(connection, needsQuorum: rpc != .watch) { simulation in
        let result = try body.withUnsafeBytes { try simulation.execute(call, rpc, $0, token: token, on: connection) }
        guard rpc != .watch else { return simulation.finish(call, result, on: connection) }
        // The upstream executes calls concurrently, so their responses overtake each other.
        simulation.after(simulation.delay_ns()) { $0.finish(call, $0.passThroughProxy(rpc, result), on: connection) }
      }
    }
  }

  /// False if the call comes after a GOAWAY.
  private func admit(_ call: UpstreamCall, _ rpc: RPC, _ body: [UInt8], on connection: Connection) throws -> Bool {
    guard let member = connection.member else {
      try check(call.kind == .login || call.kind == .probe, "another cluster got a call of kind \(call.kind)")
      return true
    }
    guard !connection.isDraining else {
      respond(on: connection, .response(call, .failure(.notProcessed)))
      return false
    }
    if rpc == .put, !upstream.isReady(member, needsQuorum: true) {
      clients.delayed.insert(try body.withUnsafeBytes { [UInt8](try PutRequestView($0).value) })
    }
    connection.calls += 1
    if connection.calls >= network.callsMax { sendGoAway(on: connection) }
    return true
  }

  private func finish(_ call: UpstreamCall, _ result: Result<[UInt8], StatusError>, on connection: Connection) {
    respond(on: connection, .response(call, result))
    sendEvents()
  }

  func sendEvents() {
    for connection in network.ordered where !connection.isPaused && !connection.isCut {
      guard let member = connection.member, upstream.isReady(member, needsQuorum: false) else { continue }
      connection.watches = connection.watches.compactMap { watch in
        var watch = watch
        if isHostile, watch.next > watch.start, watch.next < upstream.current.revision, random.chance(perMille: 30) {
          note("gap")
          watch.next += 1
        }
        while let response = upstream.current.watch(
          from: &watch.next, start: watch.start,
          through: min(watch.next + random.next() % 5, upstream.revision(of: member)))
        {
          respond(on: connection, .response(watch.call, .success(response.encoded())))
          guard !response.canceled, mergeInProxy(watch.call, next: &watch.next, on: connection) else { return nil }
        }
        return watch
      }
    }
  }

  private func execute(
    _ call: UpstreamCall, _ rpc: RPC, _ body: UnsafeRawBufferPointer, token: String, on connection: Connection
  ) throws -> Result<[UInt8], StatusError> {
    if connection.address == .foreign(denies: true) { return .failure(.permissionDenied) }
    var header = (connection.member == nil ? upstream.foreign : upstream.current).header
    if rpc == .authenticate {
      var response = AuthenticateResponse()
      (response.header, response.token) = (header, "\(upstream.token)")
      return .success(response.encoded())
    }
    guard let member = connection.member else { return .success(HeaderResponse(header).encoded()) }
    if options.login != nil, token != "\(upstream.token)" { return .failure(.invalidAuthToken) }
    if upstream.isRevoked { return .failure(.permissionDenied) }
    if isHostile, random.chance(perMille: 10) { return .failure(random.pick([.noLeader, .notProcessed])) }
    if rpc == .range { return range(call, try RangeRequestView(body)) }
    if let error = try change(call, rpc, body, on: connection) { return .failure(error) }
    header.revision = Int64(upstream.revision(of: member))
    header.raftTerm = upstream.term - (random.chance(perMille: 10) ? 1 : 0)
    return .success(HeaderResponse(header).encoded())
  }

  private func range(_ call: UpstreamCall, _ request: RangeRequestView) -> Result<[UInt8], StatusError> {
    let result = readThroughProxy(request, upstream.current.range(request))
    guard call.kind == .page, !request.countOnly,
      let page = try? result.get().withUnsafeBytes({ try RangeResponse($0) })
    else {
      return result
    }
    upstream.isCopyOpen = page.more
    if page.more { interruptCopy() } else { upstream.horizon = max(upstream.horizon, UInt64(request.revision)) }
    return result
  }

  private func change(_ call: UpstreamCall, _ rpc: RPC, _ body: UnsafeRawBufferPointer, on connection: Connection)
    throws -> StatusError?
  {
    switch rpc {
    case .txn:
      upstream.probed = max(upstream.probed, upstream.current.revision)
      upstream.lowestProbed = min(upstream.lowestProbed, upstream.current.revision)
    case .watch:
      guard case .create(let request) = try WatchRequestView(body), !joinsWatchInProxy(request) else { break }
      connection.watches.append((call, UInt64(request.startRevision), UInt64(request.startRevision)))
    case .put:
      let request = try PutRequestView(body)
      try check(clients.executed.insert([UInt8](request.value)).inserted, "a write was executed twice")
      // A put that has waited at a proxy was sent before the restore.
      if upstream.isRestoreUnchecked, !clients.delayed.contains([UInt8](request.value)), let store = try process?.read()
      {
        let pairs = upstream.current.pairs(at: UInt64(store.header.revision))
        try check(pairs == store.kvs, "a write was forwarded to a cluster with another history")
      }
      upstream.current.commit([([UInt8](request.key), [UInt8](request.value))])
    case .compact:
      let revision = UInt64(try CompactionRequest(body).revision)
      guard !upstream.isRestoreUnchecked else { return .noLeader }
      guard revision <= upstream.current.revision else { return .futureRevision }
      guard revision > upstream.current.compacted else { return .compacted }
      upstream.compact(to: revision)
      if let known = proxy?.compacted { proxy?.compacted = max(known, Int64(revision)) }
    default: break
    }
    return nil
  }
}
