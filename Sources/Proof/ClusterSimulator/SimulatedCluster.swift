// A whole cluster in one thread: the server's own recovery, member core, Raft, log, engine and store, on simulated disks, network
// and time. A seed decides everything that happens, so a run can be repeated.
//
// This is the second driver of `MemberCore`, and has no member policy. `+Processes`, `+Apply`, `+Snapshots`, `+Network` and
// `+Requests` stand in for the server's threads. `+Clients`, `+Watches`, `+Leases`, `+Auth` and `+Members` are the workloads
// and their checks. `+Faults` and `+Damage` are what goes wrong, and `+Healing` checks the end of a run.

import NeedletailMember
import NeedletailRaft
import NeedletailSimulator

package final class SimulatedCluster {
  enum Event {
    /// Void if that process has ended, and postponed while it is paused.
    case process(SimulatedMember, life: Int, SimulatedProcess.Event)
    case restart(SimulatedMember, life: Int)
    case transmit(socket: Int)
    case client(Int)
    case timeout(client: Int, id: UInt64)
    case renew(lease: Int64)
    case administer
    case probe(forwards: Bool)
    case operate
    case watch(Int)
    case fault(Int)
    case heal
    case room(SimulatedMember)
    case retire(SimulatedMember)
  }

  package let seed: UInt64
  let settings: ClusterSettings
  let profile: ClusterProfile
  var random: SimulatedRandom
  var queue = EventQueue<Event>()
  var network: SimulatedNetwork
  /// The two ends of a connection are neighbours.
  var sockets: [SimulatedSocket] = []
  /// All machines, those that are gone included.
  var members: [SimulatedMember]
  /// All that were ever sent. A command in the log names its place here.
  var requests: [SimulatedRequest] = []
  var clients: [SimulatedClient]
  var watchers: [SimulatedWatcher]
  var history = ClusterHistory()
  var oracle = StoreOracle()
  var auth = AuthOracle()
  var leases = LeaseOracle()
  var invariants: ClusterInvariants
  /// Membership changes that may still take effect.
  var openChanges = 0
  /// The greatest revision that a client was told.
  var revision: Int64 = 1
  var phase = Phase.hostile
  package internal(set) var faults = FaultCounts()
  package internal(set) var coverage = CoreCoverage()
  package internal(set) var hash = TraceHash()
  /// Events so far.
  package private(set) var steps = 0
  /// Faults so far, those that were left out included.
  package internal(set) var faultsSeen = 0
  /// What happened, in words, for a seed that is looked at.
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
    members = (1...profile.founders).map(SimulatedMember.init)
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

  /// The machine of a member that some membership has had.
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

  /// Runs with faults for as long as the settings say, then heals all and waits for the cluster to come back.
  package func run() throws -> String {
    for member in members { try start(member) }
    for client in activeClients { queue.add(.client(client), after: random.between(0...5_000_000)) }
    for watcher in watchers.indices { queue.add(.watch(watcher), after: random.between(0...50_000_000)) }
    for event in [Event.fault(0), .operate, .probe(forwards: false)] { queue.add(event, after: 100_000_000) }
    if profile.usesAuth { queue.add(.administer, after: 0) }
    if profile.latency_ns > 0 { faults[.latency] += 1 }
    while now_ns < Int64(settings.seconds * 1e9) { try step() }
    try heal()
    try checkDisks()
    return history.text
  }

  var activeClients: [Int] { clients.indices.filter { settings.clients?.contains($0) ?? true } }

  func step() throws {
    guard let event = queue.next() else { throw Violation("the event queue is empty") }
    steps += 1
    hash.add(UInt64(bitPattern: now_ns))
    switch event {
    case .process(let member, let life, let event): try handle(event, member, life)
    case .restart(let member, let life): if member.life == life { try restart(member) }
    case .transmit(let socket): try transmit(from: socket)
    case .client(let client): try sendNext(client)
    case .timeout(let client, let id): try timeout(client, id)
    case .renew(let lease): try renewLate(lease)
    case .administer: try administer()
    case .probe(let forwards): try probe(forwards: forwards)
    case .operate: try operate()
    case .watch(let watcher): try watch(watcher)
    case .fault(let number): if isHostile { try injectFault(number) }
    case .heal:
      network.heal()
      faults[.heal] += 1
      note("the network heals")
    case .room(let member): makeRoom(member)
    case .retire(let member): retire(member)
    }
  }
}
