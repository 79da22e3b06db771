// The members of a cluster that the benchmark starts: their processes, the relay between them, and who leads.
import Glibc
import NeedletailMessages

final class MemberGroup {
  let all: [ServerProcess]
  let relay: Relay?
  private let topology: Topology
  /// Empty unless the topology `isPlaced`.
  private var ids: [UInt64] = []
  /// Nil until `place`. Until then nothing is delayed, so that the cluster starts and loads quickly.
  private(set) var placement: Placement?

  /// Returns when all members are ready.
  init(_ setup: Setup<ServerName>, program: String, folder: String, processors: String?) throws {
    topology = setup.server.topology
    let count = topology.members
    let ports = try ServerProcess.reservePorts(2 * count)
    let peerPorts = Array(ports[..<count])
    let relay = topology.hasDelay ? try Relay(to: peerPorts, rtt: topology.delays) : nil
    self.relay = relay
    do {
      all = try (0..<count).map { number in
        let place = MemberPorts(
          port: ports[count + number], peerPorts: peerPorts, advertised: relay?.ports, number: number)
        let member = try ServerProcess(
          starting: setup, program: program, folder: "\(folder)/\(number)", processors: processors, place: place)
        relay?.register(member: number, process: member.processIdentifier)
        return member
      }
    } catch {
      relay?.stop()
      throw error
    }
    try waitUntilReady()
    if topology.isPlaced { ids = try all.map(Self.id) }
  }

  deinit { relay?.stop() }

  private static func id(of member: ServerProcess) throws -> UInt64 {
    try member.access.call(.status).withUnsafeBytes { try StatusResponse($0) }.header.memberID
  }

  /// Starts the members that are not running, and waits until all are ready.
  func recover() throws {
    for (number, member) in all.enumerated() where !member.isRunning {
      try member.start()
      relay?.register(member: number, process: member.processIdentifier)
    }
    try waitUntilReady()
  }

  private func waitUntilReady() throws {
    do { for member in all { try member.waitUntilReady() } } catch  where relay?.hasMetStrangers == true {
      throw BenchError(
        "\(error)\nThe relay for 'rtt' did not find the members' sockets in /proc. They must run as your user, and in "
          + "your network namespace: remove 'under'.")
    }
  }

  /// Looks up the leader on each call, because an election may have happened under load.
  func leader() throws -> ServerProcess {
    for _ in 0..<1_000 {
      if let leader = all.first(where: \.isLeader) { return leader }
      usleep(10_000)
    }
    throw BenchError("the cluster has had no leader for 10 s")
  }

  func endpoints(_ choice: MemberChoice) throws -> [ServerProcess] {
    guard all.count > 1 else { return all }
    let running = (placement?.order.map { all[$0] } ?? all).filter(\.isRunning)
    switch choice {
    case .all: return running
    case .leader: return [try leader()]
    case .follower:
      let leader = try leader()
      return Array(running.filter { $0 !== leader }.prefix(1))
    // Before the members are placed, the leader takes the records.
    case .site(let site): return try placement.map { [all[$0.members(in: site)[0]]] } ?? [leader()]
    }
  }

  // MARK: The topology

  /// Puts the members into their sites, and makes the right one the leader. Does nothing without a topology.
  /// `administrator` returns the access to a member with which the leadership can be transferred.
  func place(distantHaveHighIDs: Bool, administrator: (ServerProcess) throws -> ServerAccess) throws {
    guard topology.isPlaced else { return }
    // In a single site, no member is distant.
    let wanted = Placement(topology, ids: ids, distantHaveHighIDs: distantHaveHighIDs || topology.sites.count == 1)
    if wanted == placement, all[wanted.leader].isLeader { return }
    placement = wanted
    relay?.place(wanted.sites)
    try transferLeadership(to: wanted.leader, administrator)
    // The leader commits an entry of its term, and a few heartbeats cross the new distances.
    sleep(until: nanoseconds() + 300_000_000 + 2 * topology.delays.longest)
  }

  private func transferLeadership(to target: Int, _ administrator: (ServerProcess) throws -> ServerAccess) throws {
    let deadline = nanoseconds() + 30_000_000_000
    var failure = ""
    while case let leader = try leader(), leader !== all[target] {
      guard nanoseconds() < deadline else {
        throw BenchError("cannot transfer the leadership to site \(topology.leaderSite) within 30 s" + failure)
      }
      do { try administrator(leader).call(.moveLeader, MemberUpdateRequest(id: ids[target]).encoded()) } catch {
        failure = ": \(error)"
        usleep(100_000)
      }
    }
  }

  /// Equal values show that the chosen leader has led without a break. Nil if it does not lead, or none was chosen.
  var tenure: Int? { placement.flatMap { all[$0.leader].tenure } }
}

/// A member's client port, and the peer ports of all members of its cluster.
struct MemberPorts {
  let port: UInt16
  let peerPorts: [UInt16]
  /// The relay's ports, if the members reach each other through one.
  var advertised: [UInt16]?
  var number = 0

  /// A read replica has no peers.
  var isReplica: Bool { peerPorts.isEmpty }

  var clusterFlags: [String] {
    let urls = (advertised ?? peerPorts).map { "http://127.0.0.1:\($0)" }
    return [
      "--name", "m\(number)", "--listen-peer-urls", "http://127.0.0.1:\(peerPorts[number])",
      "--initial-advertise-peer-urls", urls[number],
      "--initial-cluster", urls.indices.map { "m\($0)=\(urls[$0])" }.joined(separator: ","),
    ]
  }
}
