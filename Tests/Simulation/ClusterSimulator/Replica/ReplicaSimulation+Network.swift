// The connections between a simulated replica and the members of its upstream.
import NeedletailMember
import NeedletailMessages
import NeedletailSimulator

struct UpstreamNetwork {
  /// Where an address leads.
  enum Address: Equatable, CustomStringConvertible {
    case member(Int)
    /// A load balancer, which chooses a member for each connection.
    case anyMember
    /// Another cluster, which may deny the replica.
    case foreign(denies: Bool)

    var description: String {
      switch self {
      case .member(let member): "member-\(member)"
      case .anyMember: "balancer"
      case .foreign: "foreign"
      }
    }
  }

  /// Bytes arrive in order, or never.
  final class Connection {
    let id: UpstreamConnectionID
    let address: Address
    /// Nil if it leads to another cluster.
    let member: Int?
    var arrival_ns: (up: Int64, down: Int64) = (0, 0)
    /// Packets are dropped silently.
    var isCut = false
    var isConnected = false
    var isDraining = false
    var calls = 0
    var token = ""
    var isPaused = false
    var watches: [(call: UpstreamCall, start: UInt64, next: UInt64)] = []

    init(_ id: UpstreamConnectionID, _ address: Address, member: Int?) {
      (self.id, self.address, self.member) = (id, address, member)
    }
  }

  /// The addresses of each URL.
  private(set) var urls: [[Address]] = []
  /// A proxy sends GOAWAY after this many calls on a connection.
  private(set) var callsMax = Int.max
  private(set) var connections: [UpstreamConnectionID: Connection] = [:]
  /// Oldest first, because a dictionary's order differs between processes.
  private(set) var ordered: [Connection] = []
  /// Includes the closed ones, whose requests may still be executed.
  private(set) var all: [Connection] = []

  init() {}

  init(isRoutine: Bool, using random: inout SimulatedRandom) {
    let members = (0..<3).map(Address.member)
    urls = random.pick([members.map { [$0] }, members.map { [$0] }, [members], [[.anyMember]]])
    if random.chance(perMille: 300) {
      urls.append([.foreign(denies: random.chance(perMille: 500))])
      // A routine run must not reach that URL in the ordinary rotation, in which its denial would count.
      if isRoutine { return }
    }
    if random.chance(perMille: 400) { callsMax = (isRoutine ? 5 : 2) + random.below(50) }
  }

  var isBalanced: Bool { urls[0] == [.anyMember] }
  var hasForeignURL: Bool { if case .foreign = urls.last?.first { true } else { false } }

  mutating func add(_ connection: Connection) {
    connections[connection.id] = connection
    ordered.append(connection)
    all.append(connection)
  }

  mutating func remove(_ id: UpstreamConnectionID) {
    connections[id] = nil
    ordered.removeAll { $0.id == id }
  }
}

extension ReplicaSimulation {
  typealias Connection = UpstreamNetwork.Connection

  func connect(_ id: UpstreamConnectionID, to endpoint: UpstreamEndpoint) {
    let addresses = network.urls[endpoint.url]
    let address = addresses[endpoint.address]
    let member: Int? =
      switch address {
      case .member(let member): member
      case .anyMember: random.below(3)
      case .foreign: nil
      }
    let connection = Connection(id, address, member: member)
    connection.isCut = !upstream.isReachable
    network.add(connection)
    deliver(.resolved(url: endpoint.url, addresses: addresses.map { "\($0)" }))
    if let member, upstream.unlistening.contains(member) { reset(connection) } else { accept(connection) }
  }

  private func accept(_ connection: Connection) {
    guard upstream.pausedHandshakes == 0 else { return after(20 * Self.millisecond) { $0.accept(connection) } }
    whenReady(connection, needsQuorum: false) { simulation in
      connection.isConnected = true
      simulation.respond(on: connection, .connected(connection.id))
    }
  }

  func close(_ id: UpstreamConnectionID) { network.remove(id) }

  func reset(_ connection: Connection) {
    connection.isCut = true
    deliver(.closed(connection.id, why: "connection reset"))
  }

  func sendGoAway(on connection: Connection) {
    guard connection.isConnected, !connection.isDraining else { return }
    note("GOAWAY")
    connection.isDraining = true
    respond(on: connection, .draining(connection.id))
  }

  /// Runs `action` once the connection's member can.
  func whenReady(_ connection: Connection, needsQuorum: Bool, _ action: @escaping (ReplicaSimulation) throws -> Void) {
    let isReady = connection.member.map { upstream.isReady($0, needsQuorum: needsQuorum) } ?? true
    after(isReady ? 0 : 20 * Self.millisecond) { simulation in
      guard !connection.isCut else { return }
      if isReady { try action(simulation) } else { simulation.whenReady(connection, needsQuorum: needsQuorum, action) }
    }
  }

  /// A request that is on its way is still executed after the replica has closed the connection.
  func transmit(on connection: Connection, _ arrive: @escaping (ReplicaSimulation) throws -> Void) {
    connection.arrival_ns.up = max(queue.now_ns + delay_ns(), connection.arrival_ns.up)
    after(connection.arrival_ns.up - queue.now_ns) { if !connection.isCut { try arrive($0) } }
  }

  func respond(on connection: Connection, _ event: ReplicaEvent) {
    connection.arrival_ns.down = max(queue.now_ns + delay_ns(), connection.arrival_ns.down)
    after(connection.arrival_ns.down - queue.now_ns) { simulation in
      guard !connection.isCut, simulation.network.connections[connection.id] === connection else { return }
      simulation.deliver(.heard(connection.id))
      simulation.deliver(event)
    }
  }
}
