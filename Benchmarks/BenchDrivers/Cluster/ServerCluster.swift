// A server that the benchmark starts: members and read replicas on this machine, whose CPU time is added up.
import Foundation
import NeedletailTransport

package final class ServerCluster: MeasuredServer {
  package let setup: Setup<ServerName>
  package let gate: TargetGate? = nil
  private let group: MemberGroup
  /// Whether another configuration has started the members and loads their records.
  package let sharesMembers: Bool
  private var members: [ServerProcess] { group.all }
  /// Empty until `startReplicas`.
  private var replicas: [ServerProcess] = []
  private var processes: [ServerProcess] { members + replicas }
  private let program: String
  private let replicaProgram: String?
  private let folder: String
  private let processors: String?
  private let device: Device?

  package init(_ one: ServerUnderTest, folder: String, processors: String?) throws {
    (setup, replicaProgram, self.folder, self.processors) = (one.setup, one.replicaProgram, folder, processors)
    program = one.program
    var member = one.setup
    if member.server.replicas > 0 { member.server.socket = .tcp }
    group = try MemberGroup(member, program: one.program, folder: folder, processors: processors)
    (device, sharesMembers) = (Device(of: one.setup.ownDataDirectory ?? folder), false)
    try members[0].rejectForeignKeys(setup)
    if setup.server.auth, name.isEtcdCompatible { try enableAuthentication() }
  }

  /// Uses the members of `other`. Nil unless both have a topology, and differ only in what their clients do. A matrix of
  /// topologies would otherwise run so many idle members that their heartbeats disturb the measured ones.
  package init?(_ one: ServerUnderTest, sharing other: ServerCluster) {
    let options = other.setup.server
    var alike = one.setup
    (alike.server.endpoint, alike.server.reads) = (options.endpoint, options.reads)
    // Under a memory limit, one configuration would find the keys cached that another has just read.
    guard options.topology.isPlaced, options.replicas == 0, options.memory == nil, one.program == other.program,
      alike.summary == other.setup.summary
    else { return nil }
    (setup, program, replicaProgram, sharesMembers) = (one.setup, one.program, nil, true)
    (group, folder, processors, device) = (other.group, other.folder, other.processors, other.device)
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
    try prepare(repetition: 1)
    let endpoints = try group.endpoints(setup.server.endpoint)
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

  package var isOutOfMemory: Bool { processes.contains(where: \.isOutOfMemory) }

  package var configuration: String {
    let behind = replicas.isEmpty ? "" : ", behind " + counted("\(replicas.count)", "replica")
    guard members.count > 1 else { return name.configuration + behind }
    let asked =
      switch setup.server.endpoint {
      case .all: "all are"
      case .leader, .follower: "the \(setup.server.endpoint) is"
      case .site(let site): "site \(site) is"
      }
    return "\(name.configuration), \(members.count) members on one disk, \(asked) asked\(behind)"
  }

  package func access(through endpoint: MemberChoice?) throws -> ServerAccess {
    try access(as: ServerProcess.user, through: endpoint ?? (replicas.isEmpty ? setup.server.endpoint : nil))
  }

  /// An `endpoint` selects among the members, and nil selects the replicas.
  private func access(as user: Credentials, through endpoint: MemberChoice?) throws -> ServerAccess {
    var access = members[0].access
    access.addresses = try (endpoint.map(group.endpoints) ?? replicas).map(\.clientAddress)
    access.fallbacks = (endpoint == nil ? replicas : members).map(\.clientAddress)
    access.isSerializable = setup.server.reads == .serializable
    access.roundTrip = setup.server.topology.delays.longest
    if name == .needletailLocal, endpoint == nil { access.localDirectory = replicas[0].dataDirectory }
    access.user = setup.server.auth ? user : nil
    return try access.authenticated()
  }

  // MARK: The topology

  /// Distant members get the high IDs in odd repetitions. With replicas they always do, because a replica stays
  /// connected to its member.
  package func prepare(repetition: Int) throws {
    try group.place(distantHaveHighIDs: repetition % 2 == 1 || replicaProgram != nil) { member in
      var access = member.access
      access.user = setup.server.auth ? Self.root : nil
      return try access.authenticated()
    }
  }

  package var tenure: Int? { group.tenure }

  package func takeNetwork() -> NetworkResult? {
    group.placement.map { NetworkResult(relay: group.relay?.takeTiming(), distantHaveHighIDs: $0.distantHaveHighIDs) }
  }

  // MARK: Resources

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
    guard event != .killLeader else { return try group.leader().kill() }
    let access = try access(as: Self.root, through: setup.server.endpoint)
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
    try group.recover()
    for replica in replicas where !replica.isRunning { try replica.start() }
    for replica in replicas { try replica.waitUntilReady() }
  }

  package func restart(evicts: Bool) throws -> UInt64 {
    for process in replicas + members { process.stop() }
    for process in processes where evicts { process.evictFiles() }
    let start = nanoseconds()
    try recover()
    return nanoseconds() - start
  }
}
