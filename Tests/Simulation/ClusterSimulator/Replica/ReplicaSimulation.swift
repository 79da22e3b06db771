// Runs a replica against a modelled upstream, on a simulated disk, network and clock. A seed determines the whole run.
//
// The upstream's revisions order all operations, so linearizability needs no search: a read must show the upstream's
// keys at a revision between those of its start and its end, and a write must be executed once, within its call.
//
// A hostile run has overlapping faults of all kinds. A routine run has one fault at a time, of the kinds that a cluster
// hides from its clients, and the replica must hide them too.
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages
import NeedletailSimulator

package final class ReplicaSimulation {
  package struct Failure: Error, CustomStringConvertible {
    package let description: String
  }

  static let clusterID: UInt64 = 7
  static let millisecond: Int64 = 1_000_000

  var random: SimulatedRandom
  var queue = EventQueue<() throws -> Void>()
  let clock = ReplicaProcess.Clock()
  var options = ReplicaOptions(endpoints: [])
  var pages = SimulatedPageStore(capacity: 4 << 20)
  var record = ReplicaRecord()
  var process: ReplicaProcess?
  var network = UpstreamNetwork()
  var pending: [ReplicaEvent] = []
  var upstream = SimulatedUpstream()
  /// Nil unless all calls pass through etcd's gRPC proxy.
  var proxy: SimulatedProxy?
  var clients = ReplicaClients()
  let isRoutine: Bool
  /// Small faults occur at random. They end with the healing.
  var isHostile: Bool
  /// How often each fault and each kind of result has occurred.
  package internal(set) var counts: [String: Int] = [:]
  private let trace: ((String) -> Void)?

  package init(seed: UInt64, trace: ((String) -> Void)? = nil) {
    (random, self.trace) = (SimulatedRandom(seed), trace)
    isRoutine = random.chance(perMille: 350)
    isHostile = !isRoutine
    if random.chance(perMille: 500) { options.login = ReplicaOptions.Login(name: "user", password: "password") }
    network = UpstreamNetwork(isRoutine: isRoutine, using: &random)
    if network.isBalanced, random.chance(perMille: 700) { proxy = SimulatedProxy() }
    options.endpoints = network.urls.map { "\($0)" }
    options.unpublishedBytesMax = random.pick([600, 64 << 20])
    options.backlogMax = isRoutine ? 100_000 : random.pick([20, 100_000])
    options.firstHistory = random.pick([0, 5, 1_000])
  }

  /// Runs with faults for 40 virtual seconds. The replica must then catch up, respond to every request, and follow the
  /// last compaction.
  package func run() throws {
    for _ in 0..<random.below(20) { writeDirectly() }
    upstream.compact(to: random.next() % 20)
    try start()
    repeatedly(every_ms: random.pick([200, 200, 3_000])) { $0.writeDirectly() }
    repeatedly(every_ms: 150) { try $0.request() }
    repeatedly(every_ms: 500) { try $0.renew() }
    repeatedly(every_ms: 5_000) { try $0.checkpoint() }
    if isRoutine {
      for at_s: Int64 in [4, 12, 20, 28, 36] { after(at_s * 1_000 * Self.millisecond) { $0.injectRoutineFault() } }
    } else {
      repeatedly(every_ms: 3_000) { if $0.isHostile { try $0.injectFault() } }
    }
    try advance(until: { $0.queue.now_ns > 40_000 * Self.millisecond })
    heal()
    // After a restore, the replica waits until the upstream has reached its revision. Rare writes would take too long.
    repeatedly(every_ms: 500) { if $0.record.restoredBelow != nil { $0.writeDirectly() } }
    let healed_ns = queue.now_ns
    try advance(until: {
      $0.clients.hasSettled(since_ns: healed_ns) || $0.queue.now_ns > healed_ns + 120_000 * Self.millisecond
    })
    try check(clients.hasSettled(since_ns: healed_ns), "the replica did not recover from the faults")
    let recovered_ns = queue.now_ns
    try advance(until: { $0.hasFollowedCompaction || $0.queue.now_ns > recovered_ns + 30_000 * Self.millisecond })
    try check(hasFollowedCompaction, "the replica did not follow the compaction at \(upstream.current.compacted)")
    (queue, process) = (EventQueue(), nil)
  }

  /// A compaction at the first revision removes nothing, and no read or watch reveals it.
  private var hasFollowedCompaction: Bool {
    max((try? process?.apply.applier.replicaPosition().compacted) ?? 0, 1) >= upstream.current.compacted
  }

  private func advance(until isOver: (ReplicaSimulation) -> Bool) throws {
    while !isOver(self), let action = queue.next() {
      clock.now_ns.store(UInt64(queue.now_ns), ordering: .relaxed)
      try action()
    }
  }

  private func repeatedly(every_ms: Int64, _ action: @escaping (ReplicaSimulation) throws -> Void) {
    after(random.between(0...2 * every_ms * Self.millisecond)) { simulation in
      try action(simulation)
      simulation.repeatedly(every_ms: every_ms, action)
    }
  }

  func after(_ delay_ns: Int64, _ action: @escaping (ReplicaSimulation) throws -> Void) {
    queue.add({ [unowned self] in try action(self) }, after: delay_ns)
  }

  /// Mostly short, and sometimes long enough to reorder much.
  func delay_ns() -> Int64 {
    random.between(0...(random.chance(perMille: 50) ? isRoutine ? 30 : 300 : 5) * Self.millisecond)
  }

  func check(_ holds: Bool, _ failure: @autoclosure () -> String) throws {
    guard holds else { throw Failure(description: "at \(queue.now_ns / Self.millisecond) ms: \(failure())") }
  }

  func note(_ what: String, _ detail: @autoclosure () -> String = "") {
    counts[what, default: 0] += 1
    trace?("\(queue.now_ns / Self.millisecond) ms  \(what) \(detail())")
  }

  // MARK: The replica's threads

  func start() throws {
    process = try ReplicaProcess(pages, options, record, clusterID: Self.clusterID, seed: random.next(), clock: clock)
    wake()
  }

  private func checkpoint() throws {
    try process?.checkpoint()
    wake()
  }

  func deliver(_ event: ReplicaEvent) {
    pending.append(event)
    wake()
  }

  func wake(at_ns: UInt64? = nil) {
    let due_ns = max(at_ns ?? 0, UInt64(queue.now_ns + random.between(1...200_000)))
    guard let process, process.turn_ns.map({ due_ns < $0 }) ?? true else { return }
    process.turn_ns = due_ns
    after(Int64(due_ns) - queue.now_ns) { [weak process] simulation in
      if let process, process.turn_ns == due_ns { try simulation.turn(process) }
    }
  }

  private func turn(_ process: ReplicaProcess) throws {
    let events = pending
    (pending, process.turn_ns) = ([], nil)
    if isProbedFirst(in: events) { upstream.isRestoreUnnoticed = false }
    let due_ns = process.runner.turn(events, on: self) { UInt64(queue.now_ns) }
    process.runner.checkInvariants()
    try check(due_ns != nil, "the core has no deadline")
    wake(at_ns: due_ns)
    try checkResponses(process)
  }

  /// Whether the core gets a probe's result before any event that could make it give up the probe.
  private func isProbedFirst(in events: [ReplicaEvent]) -> Bool {
    for event in events {
      switch event {
      case .heard: continue
      case .response(let call, .success):
        return call.kind == .probe && network.connections[call.connection]?.member != nil
      default: return false
      }
    }
    return false
  }

  private func scheduleApply(_ process: ReplicaProcess) {
    guard !process.isApplyScheduled, !process.apply.waiting.isEmpty || process.mustInstall else { return }
    process.isApplyScheduled = true
    after(delay_ns()) { [weak process] simulation in if let process { try simulation.runApplyThread(process) } }
  }

  private func runApplyThread(_ process: ReplicaProcess) throws {
    process.isApplyScheduled = false
    if process.apply.waiting.isEmpty {
      let succeeds = !isHostile || !random.chance(perMille: 100)
      try process.install(succeeds: succeeds)
      if succeeds { (clients.watcher, clients.awaitsCopy) = (nil, false) }
    } else {
      try process.applyNext(count: 1 + random.below(20))
    }
    try checkStore(process)
    scheduleApply(process)
    wake()
  }
}

extension ReplicaSimulation: ReplicaHost {
  package func apply(_ entries: ProposalList) {
    guard let process else { return }
    process.apply.add(entries)
    scheduleApply(process)
  }

  package func grantReads(ticket: UInt64) { _ = process?.status.reads.grant(ticket, reactors: 1) }

  package func permissionsChanged() {}

  package func perform(_ effect: ReplicaEffect) {
    guard let process else { return }
    switch effect {
    case .connect(let id, let endpoint): connect(id, to: endpoint)
    case .close(let id): close(id)
    case .useToken(let id, let token): network.connections[id]?.token = token
    case .send(let call, let rpc, let body): send(call, rpc, body)
    case .cancel(let call): network.connections[call.connection]?.watches.removeAll { $0.call == call }
    case .pause(let id, let isPaused):
      if isPaused { note("pause") }
      network.connections[id]?.isPaused = isPaused
      sendEvents()
    case .storePage(let call, let page, let revision):
      if let revision { process.copy = (revision, []) }
      process.copy.pages.append(page)
      let failure = isHostile && random.chance(perMille: 20) ? "no space left" : nil
      after(delay_ns()) { [weak process] simulation in
        process?.inbox.report(.pageStored(call, failure: failure))
        simulation.wake()
      }
    case .comparePage(let call, let page, let key, let isLast):
      after(delay_ns()) { [weak process] simulation in
        guard let process else { return }
        process.inbox.report(.pageCompared(call, isSame: process.store.matches(page, from: key, isLast: isLast)))
        simulation.wake()
      }
    case .install:
      process.mustInstall = true
      scheduleApply(process)
    case .checkpoint: after(delay_ns()) { try $0.checkpoint() }
    case .save(let record):
      checkChange(to: record, process)
      self.record = record
    case .log(let record): note(record.message, record.fields.map { "\($0)=\($1)" }.joined(separator: " "))
    case .apply, .respond, .grantReads, .publish, .record, .exit: preconditionFailure("unexpected effect")
    }
  }
}
