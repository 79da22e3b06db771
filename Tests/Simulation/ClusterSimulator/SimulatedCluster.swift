// A whole cluster in one thread: the server's own recovery, member core, Raft, log, engine and store, on simulated disks, network
// and time. A seed decides everything that happens, so a run can be repeated.
//
// This is the second driver of `MemberCore`, and has no member policy. `+Processes`, `+Apply`, `+Snapshots`, `+Network`
// and `+Requests` stand in for the server's threads. `+Clients`, `+Watches`, `+Leases`, `+Locks`, `+Auth` and `+Members`
// are the workloads and their checks, and `+Reads` and `+ReadLeases` check the causes of stale reads. `+Faults`,
// `+Aims` and `+Damage` inject faults, and `+Healing` checks the end of a run. In some runs, `+Disasters` follows.

import NeedletailMember
import NeedletailRaft
import NeedletailSimulator

package final class SimulatedCluster {
  enum Event {
    /// Ignored if that process has exited, and postponed while it is paused.
    case process(SimulatedMember, life: Int, SimulatedProcess.Event)
    case restart(SimulatedMember, life: Int)
    case transmit(socket: Int)
    case client(Int)
    case timeout(client: Int, id: UInt64)
    /// A later step of a workload or a fault.
    case later((SimulatedCluster) throws -> Void)
    case administer
    case probe(forwards: Bool)
    case operate
    case watch(Int)
    case fault(Int)
    case heal
    case room(SimulatedMember)
    case retire(SimulatedMember)
    case operatorStep((SimulatedCluster) throws -> Void)
  }

  package let seed: UInt64
  let settings: ClusterSettings
  let profile: ClusterProfile
  var random: SimulatedRandom
  var queue = EventQueue<Event>()
  var network: SimulatedNetwork
  /// The two ends of a connection are adjacent.
  var sockets: [SimulatedSocket] = []
  /// All machines, including retired ones.
  var members: [SimulatedMember]
  /// All requests ever sent. A command in the log carries its index in this array.
  var requests: [SimulatedRequest] = []
  var clients: [SimulatedClient]
  var watchers: [SimulatedWatcher]
  var history = ClusterHistory()
  var oracle = StoreOracle()
  var auth = AuthOracle()
  var leases = LeaseOracle()
  var locks = LockOracle()
  var contenders: [Contender] = []
  var headers = HeaderOracle()
  /// The last entry that a member has applied which may acknowledge it.
  var acknowledgedIndex: UInt64 = 0
  var votes = VoteLedger()
  /// The faults that wait for their moment.
  var aims: [Aim] = []
  /// False while a test's script drives the cluster, which no random request may disturb.
  private(set) var hasWorkload = false
  var invariants: ClusterInvariants
  /// Membership changes that may still take effect.
  var openChanges = 0
  /// The highest revision that a client has received.
  var revision: Int64 = 1
  var phase = Phase.hostile
  /// Set when the operator begins.
  var disaster: Disaster?
  package internal(set) var faults = FaultCounts()
  package internal(set) var coverage = CoreCoverage()
  package internal(set) var hash = TraceHash()
  /// The number of events processed.
  package private(set) var steps = 0
  /// The number of faults so far, including omitted ones.
  package internal(set) var faultsSeen = 0
  /// Receives a description of each event, for debugging a seed.
  package var trace: ((String) -> Void)?

  enum Phase {
    case hostile
    /// The faults have ended.
    case healing
    /// The clients have stopped too.
    case quiet
  }

  package init(seed: UInt64, settings: ClusterSettings = ClusterSettings()) {
    (self.seed, self.settings, random) = (seed, settings, SimulatedRandom(seed))
    profile = ClusterProfile(&random, settings)
    members = (1...profile.initialMembers).map(SimulatedMember.init)
    for member in members { member.found(with: members) }
    invariants = ClusterInvariants(ConfigState(voters: members.map(\.id).sorted()))
    network = SimulatedNetwork(random: random.fork())
    network.latency_ns = profile.latency_ns
    clients = (0..<(3 + random.below(4))).map { SimulatedClient($0) }
    watchers = [
      SimulatedWatcher(keys: [nil]),
      // The second key is never written.
      SimulatedWatcher(keys: [random.chance(perMille: 500) ? Array("k1".utf8) : nil, Array("idle".utf8)]),
    ]
  }

  deinit { for member in members { member.process?.close() } }

  var now_ns: Int64 { queue.now_ns }
  var options: ConsensusOptions { profile.options }
  var isHostile: Bool { phase == .hostile }
  /// False in a script, which has only the faults that it asks for.
  var hasRandomFaults: Bool { isHostile && hasWorkload }

  /// The machine of a current or former member.
  func member(_ id: NodeID) -> SimulatedMember {
    guard let found = members.first(where: { $0.id == id }) else { preconditionFailure("no machine has the ID \(id)") }
    return found
  }

  func note(_ words: @autoclosure () -> String) {
    guard let trace else { return }
    let microseconds = String(now_ns / 1000 % 1000)
    let padding = String(repeating: "0", count: 3 - microseconds.utf8.count)
    trace("\(now_ns / 1_000_000).\(padding)\(microseconds) ms  \(words())")
  }

  // MARK: Running

  /// Runs with faults for the configured time, then ends them and waits for the cluster to recover.
  package func run() throws -> String {
    hasWorkload = true
    for member in members { try start(member) }
    // A cluster that grows before its first clients come still has the first entry in its leader's log.
    let idle_ns: Int64 = random.chance(perMille: 100) && settings.faults == nil ? 6 * Int64(options.election_ns) : 0
    if idle_ns > 0 { growOnceElected() }
    later(idle_ns) { $0.startContenders() }
    for client in activeClients { queue.add(.client(client), after: idle_ns + random.between(0...5_000_000)) }
    for watcher in watchers.indices { queue.add(.watch(watcher), after: random.between(0...50_000_000)) }
    for event in [Event.fault(0), .operate, .probe(forwards: false)] { queue.add(event, after: 100_000_000) }
    if profile.usesAuth { queue.add(.administer, after: 0) }
    if profile.latency_ns > 0 { faults[.latency] += 1 }
    while now_ns < Int64(settings.seconds * 1e9) { try step() }
    if try heal(), profile.hasDisasters, settings.faults == nil { try runDisasters() }
    try checkDisks()
    return history.text
  }

  func later(_ delay_ns: Int64, _ body: @escaping (SimulatedCluster) throws -> Void) {
    queue.add(.later(body), after: delay_ns)
  }

  var activeClients: [Int] { clients.indices.filter { settings.clients?.contains($0) ?? true } }

  func step() throws {
    guard let event = queue.next() else { throw Violation("the event queue is empty") }
    steps += 1
    hash.add(UInt64(bitPattern: now_ns))
    switch event {
    // These belong to the first history.
    case .client, .timeout, .later, .administer, .probe, .operate, .watch, .fault, .retire:
      if disaster == nil { try runWorkload(event) }
    case .process(let member, let life, let event): try handle(event, member, life)
    case .restart(let member, let life): if member.life == life { try restart(member) }
    case .transmit(let socket): try transmit(from: socket)
    case .heal:
      network.heal()
      faults[.heal] += 1
      note("the network heals")
    case .room(let member): makeRoom(member)
    case .operatorStep(let body): try body(self)
    }
  }

  private func runWorkload(_ event: Event) throws {
    switch event {
    case .client(let client): try sendNext(client)
    case .timeout(let client, let id): try timeout(client, id)
    case .later(let body): try body(self)
    case .administer: try administer()
    case .probe(let forwards): try probe(forwards: forwards)
    case .operate: try operate()
    case .watch(let watcher): try watch(watcher)
    case .fault(let number): if isHostile { try injectFault(number) }
    case .retire(let member): retire(member)
    default: preconditionFailure("\(event) is no part of the workload")
    }
  }
}
