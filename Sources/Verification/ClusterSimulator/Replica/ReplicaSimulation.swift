// Runs a replica against a modelled upstream, on a simulated disk, network and clock. A seed determines the whole run.
//
// The upstream's revisions order all operations, so linearizability needs no search: a read must show the upstream's
// keys at a revision between those of its start and its end, and a write must be executed once, within its call.
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages
import NeedletailSimulator

package final class ReplicaSimulation {
  package struct Failure: Error, CustomStringConvertible {
    package let description: String
  }

  /// One connection. Bytes arrive in order, or never.
  struct Line {
    var arrival_ns: (up: Int64, down: Int64) = (0, 0)
  }

  /// Both connections to one endpoint.
  final class Link {
    let isForeign: Bool
    var lines = [Line(), Line()]
    /// Packets are dropped silently.
    var isCut = false
    var token = ""
    var isPaused = false
    var watches: [(call: UpstreamCall, start: UInt64, next: UInt64)] = []

    init(isForeign: Bool) { self.isForeign = isForeign }
  }

  static let clusterID: UInt64 = 7
  static let millisecond: Int64 = 1_000_000

  var random: SimulatedRandom
  var queue = EventQueue<() throws -> Void>()
  let clock = ReplicaProcess.Clock()
  var options = ReplicaOptions(endpoints: ["first", "second"])
  var pages = SimulatedPageStore(capacity: 4 << 20)
  var record = ReplicaRecord()
  var process: ReplicaProcess?
  var link: Link?
  var pending: [ReplicaEvent] = []
  var upstream = SimulatedUpstream()
  var clients = ReplicaClients()
  var isHostile = true
  /// How often each fault and each kind of result has occurred.
  package internal(set) var counts: [String: Int] = [:]
  private let trace: ((String) -> Void)?

  package init(seed: UInt64, trace: ((String) -> Void)? = nil) {
    (random, self.trace) = (SimulatedRandom(seed), trace)
    if random.chance(perMille: 500) { options.login = ReplicaOptions.Login(name: "user", password: "password") }
    if random.chance(perMille: 300) { options.endpoints.append("foreign") }
    options.unpublishedBytesMax = random.pick([600, 64 << 20])
    options.backlogMax = random.pick([20, 100_000])
  }

  /// Runs with faults for 40 virtual seconds. The replica must then catch up, and respond to every request.
  package func run() throws {
    for _ in 0..<random.below(20) { writeDirectly() }
    try start()
    repeatedly(every_ms: 200) { $0.writeDirectly() }
    repeatedly(every_ms: 150) { try $0.request() }
    repeatedly(every_ms: 4_000) { if $0.isHostile { try $0.injectFault() } }
    repeatedly(every_ms: 5_000) { try $0.process?.publisher.applier.checkpoint() }
    try advance(until: { $0.queue.now_ns > 40_000 * Self.millisecond })
    heal()
    let healed_ns = queue.now_ns
    try advance(until: {
      $0.clients.hasSettled(since_ns: healed_ns) || $0.queue.now_ns > healed_ns + 120_000 * Self.millisecond
    })
    try check(clients.hasSettled(since_ns: healed_ns), "the replica did not recover from the faults")
    (queue, process) = (EventQueue(), nil)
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
  func delay_ns() -> Int64 { random.between(0...(random.chance(perMille: 50) ? 300 : 5) * Self.millisecond) }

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
    for case .response(let call, .success) in events where call.kind == .probe && link?.isForeign == false {
      upstream.isRestoreUnnoticed = false
    }
    let due_ns = process.runner.turn(events, on: self) { UInt64(queue.now_ns) }
    process.runner.checkInvariants()
    try check(due_ns != nil, "the core has no deadline")
    wake(at_ns: due_ns)
    try checkResponses(process)
  }

  private func scheduleApply(_ process: ReplicaProcess) {
    guard !process.isApplyScheduled, !process.unapplied.isEmpty || process.mustInstall else { return }
    process.isApplyScheduled = true
    after(delay_ns()) { [weak process] simulation in if let process { try simulation.runApplyThread(process) } }
  }

  private func runApplyThread(_ process: ReplicaProcess) throws {
    process.isApplyScheduled = false
    if process.unapplied.isEmpty {
      try process.install(succeeds: !isHostile || !random.chance(perMille: 100))
    } else {
      try process.apply(count: 1 + random.below(20))
    }
    try checkStore(process)
    scheduleApply(process)
    wake()
  }
}

extension ReplicaSimulation: ReplicaHost {
  package func apply(_ entries: ProposalList) {
    guard let process else { return }
    process.unapplied.append(entries)
    scheduleApply(process)
  }

  package func grantReads(ticket: UInt64) { _ = process?.status.reads.grant(ticket, reactors: 1) }

  package func permissionsChanged() {}

  package func perform(_ effect: ReplicaEffect) {
    guard let process else { return }
    switch effect {
    case .connect(let endpoint): connect(isForeign: options.endpoints[endpoint] == "foreign")
    case .disconnect: (link, pending) = (nil, [])
    case .useToken(let token): link?.token = token
    case .send(let call, let rpc, let body): send(call, rpc, body)
    case .cancel(let call): link?.watches.removeAll { $0.call == call }
    case .pauseEvents(let isPaused):
      if isPaused { note("pause") }
      link?.isPaused = isPaused
      sendEvents()
    case .storePage(let call, let page, let revision):
      if let revision { process.copy = (revision, []) }
      process.copy.pages.append(page)
      let failure = isHostile && random.chance(perMille: 20) ? "no space left" : nil
      after(delay_ns()) { [weak process] simulation in
        process?.inbox.report(.pageStored(call, failure: failure))
        simulation.wake()
      }
    case .install:
      process.mustInstall = true
      scheduleApply(process)
    case .save(let record): self.record = record
    case .log(let record): note(record.message, record.fields.map { "\($0)=\($1)" }.joined(separator: " "))
    case .apply, .respond, .grantReads, .publish, .exit: preconditionFailure("unexpected effect")
    }
  }
}
