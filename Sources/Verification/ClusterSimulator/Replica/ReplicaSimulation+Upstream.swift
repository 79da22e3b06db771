// The upstream of a simulated replica: its responses, the network between the two, and the faults of both.
import NeedletailMember
import NeedletailMessages
import NeedletailSimulator

struct SimulatedUpstream {
  /// Each restore begins a history. The last is the current one.
  var histories = [UpstreamHistory(clusterID: ReplicaSimulation.clusterID)]
  /// Another cluster, to which an endpoint may lead.
  var foreign = UpstreamHistory(clusterID: 8)
  var isRevoked = false
  var token = 1
  var isReachable = true
  /// A restore is invisible to a replica if the revision recovers before its next probe. The manual states that limit,
  /// so writers wait here.
  var isRestoreUnnoticed = false
  /// The highest revision that a successful probe has returned.
  var probed: UInt64 = 0
  var values = 0

  var current: UpstreamHistory {
    get { histories[histories.count - 1] }
    _modify { yield &histories[histories.count - 1] }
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
    guard !upstream.isRestoreUnnoticed else { return }
    let changes = (0...random.below(3)).map { _ in
      (randomKey(), random.chance(perMille: 300) ? nil : upstream.newValue())
    }
    var putKeys: Set<[UInt8]> = []
    upstream.current.commit(changes.filter { $0.1 == nil || putKeys.insert($0.0).inserted })
    upstream.foreign.commit([(randomKey(), upstream.newValue())])
    sendEvents()
  }

  // MARK: The network

  func connect(isForeign: Bool) {
    let new = Link(isForeign: isForeign)
    (link, new.isCut) = (new, !upstream.isReachable)
    transmit(on: new, .calls, isRequest: false) { $0.deliver(.connected) }
  }

  /// A request that is on its way is still executed after the replica has closed the connection.
  private func transmit(
    on link: Link, _ line: UpstreamLine, isRequest: Bool, _ arrive: @escaping (ReplicaSimulation) throws -> Void
  ) {
    var arrival_ns = link.lines[line.rawValue].arrival_ns
    let at_ns = max(queue.now_ns + delay_ns(), isRequest ? arrival_ns.up : arrival_ns.down)
    if isRequest { arrival_ns.up = at_ns } else { arrival_ns.down = at_ns }
    link.lines[line.rawValue].arrival_ns = arrival_ns
    let history = upstream.histories.count
    after(at_ns - queue.now_ns) { simulation in
      guard !link.isCut, history == simulation.upstream.histories.count, isRequest || simulation.link === link else {
        return
      }
      if !isRequest { simulation.deliver(.heard(line)) }
      try arrive(simulation)
    }
  }

  func send(_ call: UpstreamCall, _ rpc: RPC, _ body: [UInt8]) {
    guard let link else { return }
    let token = link.token
    transmit(on: link, call.line, isRequest: true) { simulation in
      try simulation.check(
        !link.isForeign || call.kind == .login || call.kind == .probe, "another cluster got a call of kind \(call.kind)"
      )
      let result = try body.withUnsafeBytes { try simulation.execute(call, rpc, $0, token: token, on: link) }
      // The upstream executes calls concurrently, so their responses overtake each other.
      simulation.after(rpc == .watch ? 0 : simulation.delay_ns()) {
        [history = simulation.upstream.histories.count] simulation in
        guard history == simulation.upstream.histories.count else { return }
        simulation.transmit(on: link, call.line, isRequest: false) { $0.deliver(.response(call, result)) }
        simulation.sendEvents()
      }
    }
  }

  func sendEvents() {
    guard let link else { return }
    for index in link.watches.indices.reversed() where !link.isPaused || link.watches[index].call.line == .calls {
      let (call, start, _) = link.watches[index]
      if isHostile, link.watches[index].next < upstream.current.revision, random.chance(perMille: 30) {
        note("gap")
        link.watches[index].next += 1
      }
      while let response = upstream.current.watch(
        from: &link.watches[index].next, start: start, count: 1 + random.next() % 5)
      {
        transmit(on: link, call.line, isRequest: false) { $0.deliver(.response(call, .success(response.encoded()))) }
        guard response.canceled else { continue }
        link.watches.remove(at: index)
        break
      }
    }
  }

  // MARK: Calls

  private func execute(_ call: UpstreamCall, _ rpc: RPC, _ body: UnsafeRawBufferPointer, token: String, on link: Link)
    throws
    -> Result<[UInt8], StatusError>
  {
    if rpc == .authenticate {
      var response = AuthenticateResponse()
      (response.header, response.token) = (
        (link.isForeign ? upstream.foreign : upstream.current).header, "\(upstream.token)"
      )
      return .success(response.encoded())
    }
    if link.isForeign { return .success(HeaderResponse(upstream.foreign.header).encoded()) }
    if options.login != nil, token != "\(upstream.token)" { return .failure(.invalidAuthToken) }
    if upstream.isRevoked { return .failure(.permissionDenied) }
    if isHostile, random.chance(perMille: 10) { return .failure(random.pick([.noLeader, .notProcessed])) }
    switch rpc {
    case .txn: upstream.probed = max(upstream.probed, upstream.current.revision)
    case .range: return upstream.current.range(try RangeRequestView(body))
    case .watch:
      guard case .create(let request) = try WatchRequestView(body) else { break }
      link.watches.append((call, UInt64(request.startRevision), UInt64(request.startRevision)))
    case .put:
      let request = try PutRequestView(body)
      try check(clients.executed.insert([UInt8](request.value)).inserted, "a write was executed twice")
      upstream.current.commit([([UInt8](request.key), [UInt8](request.value))])
    case .compact:
      let revision = UInt64(try CompactionRequest(body).revision)
      guard revision <= upstream.current.revision else { return .failure(.futureRevision) }
      guard revision > upstream.current.compacted else { return .failure(.compacted) }
      upstream.current.compact(to: revision)
    default: break
    }
    return .success(HeaderResponse(upstream.current.header).encoded())
  }

  // MARK: Faults

  func injectFault() throws {
    switch random.below(8) {
    case 0: try crash()
    case 1:
      note("partition")
      upstream.isReachable = false
      link?.isCut = true
      after(random.between(0...12_000 * Self.millisecond)) { $0.upstream.isReachable = true }
    case 2: resetConnections()
    case 3, 4:
      note("compaction")
      upstream.current.compact(to: upstream.current.revision - min(upstream.current.revision, random.next() % 4))
    case 5:
      note("revocation")
      upstream.isRevoked = true
      after(random.between(0...4_000 * Self.millisecond)) { $0.upstream.isRevoked = false }
    case 6:
      note("token expiry")
      upstream.token += 1
    default:
      guard random.chance(perMille: 500) else { return }
      note("restore")
      let backup = upstream.current.revision - min(upstream.current.revision - 1, random.next() % 15)
      upstream.histories.append(upstream.current.restored(to: backup))
      // Responses that have arrived already are from before the restore.
      pending.removeAll { if case .response = $0 { true } else { false } }
      upstream.isRestoreUnnoticed = true
      resetConnections()
    }
  }

  private func resetConnections() {
    guard let link else { return }
    note("reset")
    link.isCut = true
    deliver(.closed(why: "connection reset"))
  }

  private func crash() throws {
    guard process != nil else { return }
    note("crash")
    let survival = random.pick(SimulatedPageStore.Survival.allCases)
    pages = pages.powerCut(survival, using: &random)
    (process, link, pending) = (nil, nil, [])
    clients.crashed()
    after(random.between(0...3_000 * Self.millisecond)) { try $0.start() }
  }

  func heal() {
    note("healing")
    (isHostile, upstream.isReachable, upstream.isRevoked) = (false, true, false)
  }
}
