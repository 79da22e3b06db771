// A server that the benchmark starts: members and read replicas on this machine, whose CPU time is added up.
import Foundation
import NeedletailTransport

package final class ServerCluster: MeasuredServer {
  package let setup: Setup<ServerName>
  package let gate: TargetGate? = nil
  private let members: [ServerProcess]
  /// Empty until `startReplicas`.
  private var replicas: [ServerProcess] = []
  private var processes: [ServerProcess] { members + replicas }
  private let replicaProgram: String?
  private let folder: String
  private let processors: String?
  private let device: Device?

  package init(_ one: ServerUnderTest, folder: String, processors: String?) throws {
    (setup, replicaProgram, self.folder, self.processors) = (one.setup, one.replicaProgram, folder, processors)
    let count = setup.server.members
    let ports = try ServerProcess.reservePorts(2 * count)
    var member = one.setup
    if member.server.replicas > 0 { member.server.socket = .tcp }
    members = try (0..<count).map { number in
      try ServerProcess(
        starting: member, program: one.program, folder: "\(folder)/\(number)", processors: processors,
        place: MemberPorts(port: ports[count + number], peerPorts: Array(ports[..<count]), number: number))
    }
    for member in members { try member.waitUntilReady() }
    device = Device(of: one.setup.ownDataDirectory ?? folder)
    try members[0].rejectForeignKeys(setup)
    if setup.server.auth, name.isEtcdCompatible { try enableAuthentication() }
  }

  /// Call on the main thread, once the records are loaded: a base copy is faster than forwarding and replicating each
  /// put. Clients connect to the replicas from then on.
  package func startReplicas() throws {
    guard let replicaProgram else { return }
    var flags = name == .needletailLocal ? ["--local-reads"] : []
    if setup.server.tls {
      try members.map { try $0.certificate() }.joined().write(
        toFile: folder + "/ca.pem", atomically: false, encoding: .utf8)
      flags += ["--replica-trusted-ca-file", folder + "/ca.pem"]
    }
    if setup.server.auth {
      try (ServerProcess.user.password ?? "").write(toFile: folder + "/password", atomically: false, encoding: .utf8)
      flags += ["--replica-user", ServerProcess.user.name, "--replica-password-file", folder + "/password"]
    }
    let endpoints = try endpoints()
    replicas = try ServerProcess.reservePorts(setup.server.replicas).enumerated().map { number, port in
      // A replica uses its first URL until that member fails.
      let first = endpoints[number % endpoints.count]
      let urls = ([first] + members.filter { $0 !== first }).map {
        "\(setup.server.tls ? "https" : "http")://\($0.address)"
      }
      var replica = Setup(ServerName.needletail, words: ["--replica-of", urls.joined(separator: ",")] + flags).renamed(
        "replica")
      replica.server = setup.server
      return try ServerProcess(
        starting: replica.renamed("a replica of \(label)"), program: replicaProgram,
        folder: "\(folder)/replica\(number)",
        processors: processors, place: MemberPorts(port: port, peerPorts: []))
    }
    for replica in replicas { try replica.waitUntilReady() }
  }

  package var flagWarnings: [String] { members[0].flagWarnings }
  package var logTail: String { processes.map(\.logTail).joined(separator: "\n") }

  package var configuration: String {
    let behind = replicas.isEmpty ? "" : ", behind " + counted("\(replicas.count)", "replica")
    guard members.count > 1 else { return name.configuration + behind }
    let asked = setup.server.endpoint == .all ? "all are" : "the \(setup.server.endpoint) is"
    return "\(name.configuration), \(members.count) members on one disk, \(asked) asked\(behind)"
  }

  /// Looks up the leader on each call, because an election may have happened under load.
  private func endpoints() throws -> [ServerProcess] {
    let running = members.filter(\.isRunning)
    guard members.count > 1, setup.server.endpoint != .all else { return members.count > 1 ? running : members }
    let leader = try leader()
    return setup.server.endpoint == .leader ? [leader] : Array(running.filter { $0 !== leader }.prefix(1))
  }

  private func leader() throws -> ServerProcess {
    for _ in 0..<1_000 {
      if let leader = members.first(where: \.isLeader) { return leader }
      usleep(10_000)
    }
    throw BenchError("the cluster has had no leader for 10 s")
  }

  package func access() throws -> ServerAccess { try access(as: ServerProcess.user, direct: replicas.isEmpty) }

  /// `direct` selects the members rather than the replicas.
  private func access(as user: Credentials, direct: Bool) throws -> ServerAccess {
    var access = members[0].access
    access.addresses = try (direct ? endpoints() : replicas).map(\.clientAddress)
    access.fallbacks = (direct ? members : replicas).map(\.clientAddress)
    if name == .needletailLocal, !direct { access.localDirectory = replicas[0].dataDirectory }
    access.user = setup.server.auth ? user : nil
    return try access.authenticated()
  }

  package func cpuTime() throws -> UInt64? { try processes.reduce(0) { try $0 + $1.cpuNanoseconds() } }

  package func upstreamCPUTime() throws -> UInt64? {
    replicas.isEmpty ? nil : try members.reduce(0) { try $0 + $1.cpuNanoseconds() }
  }

  package var footprint: Footprint? { processes.reduce(into: Footprint()) { $0.add($1.footprint) } }

  package func monitorResources() -> ResourceMonitor? {
    ResourceMonitor(processes: processes.map(\.processIdentifier), device: device)
  }

  package func stop() { for process in processes.reversed() { process.kill() } }

  // MARK: Administration

  private static let root = Credentials("root:" + (ServerProcess.user.password ?? ""))

  /// Creates root and the measured user, and enables authentication. The measured user is not root, because root's
  /// requests skip the permission check.
  private func enableAuthentication() throws {
    let access = members[0].access
    for user in [Self.root, ServerProcess.user] {
      try access.call(.userAdd, protobuf(1, user.name) + protobuf(2, user.password ?? ""))
      try access.call(.roleAdd, protobuf(1, user.name))
      try access.call(.userGrantRole, protobuf(1, user.name) + protobuf(2, user.name))
    }
    // READWRITE (2) on every key.
    let permission = protobuf(1, number: 2) + protobuf(2, [0]) + protobuf(3, [0])
    try access.call(.roleGrantPermission, protobuf(1, ServerProcess.user.name) + protobuf(2, permission))
    try access.call(.authEnable)
    for member in members { try member.waitUntilReady() }
  }

  package func perform(_ event: ServerEvent.Kind) throws {
    guard event != .killLeader else { return try leader().kill() }
    let access = try access(as: Self.root, direct: true)
    guard event == .compact else {
      return _ = try access.call(event == .defrag ? .defragment : .snapshot, timeoutSeconds: 600)
    }
    // The put creates a revision, so that a read-only load can compact in every repetition.
    let response = try access.call(.put, protobuf(1, [1]))
    let revision = try response.withUnsafeBytes { try PutResponse($0) }.header.revision
    try access.call(.compact, protobuf(1, number: Int(revision)), timeoutSeconds: 600)
  }

  package func recover() throws {
    // The members start first, so that no replica waits in its backoff.
    for group in [members, replicas] {
      for process in group where !process.isRunning { try process.start() }
      for process in group { try process.waitUntilReady() }
    }
  }

  package func restart(evicts: Bool) throws -> UInt64 {
    for process in replicas + members { process.stop() }
    for process in processes where evicts { process.evictFiles() }
    let start = nanoseconds()
    try recover()
    return nanoseconds() - start
  }
}

/// A member's client port, and the peer ports of all members of its cluster.
struct MemberPorts {
  let port: UInt16
  let peerPorts: [UInt16]
  var number = 0

  /// A read replica has no peers.
  var isReplica: Bool { peerPorts.isEmpty }

  var clusterFlags: [String] {
    let urls = peerPorts.map { "http://127.0.0.1:\($0)" }
    return [
      "--name", "m\(number)", "--listen-peer-urls", urls[number], "--initial-advertise-peer-urls", urls[number],
      "--initial-cluster", urls.indices.map { "m\($0)=\(urls[$0])" }.joined(separator: ","),
    ]
  }
}
