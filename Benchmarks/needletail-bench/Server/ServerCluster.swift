// A server that the benchmark starts: one or several members on this machine, whose CPU time is added up.
import Foundation
import NeedletailTransport

final class ServerCluster: MeasuredServer {
  let setup: Setup<ServerName>
  let gate: TargetGate? = nil
  private let members: [ServerProcess]

  init(_ one: Contestant, folder: String, processors: String?) throws {
    setup = one.setup
    let count = setup.server.members
    let ports = try ServerProcess.freePorts(2 * count)
    members = try (0..<count).map { number in
      try ServerProcess(
        starting: one.setup, program: one.program, folder: "\(folder)/\(number)", processors: processors,
        place: ServerPlace(port: ports[count + number], peerPorts: Array(ports[..<count]), number: number))
    }
    for member in members { try member.waitUntilReady() }
    if setup.server.auth, name.isEtcdCompatible { try enableAuthentication() }
  }

  var flagWarnings: [String] { members[0].flagWarnings }
  var lastWords: String { members.map(\.lastWords).joined(separator: "\n") }

  var configuration: String {
    guard members.count > 1 else { return name.configuration }
    let asked = setup.server.endpoint == .all ? "all are" : "the \(setup.server.endpoint) is"
    return "\(name.configuration), \(members.count) members on one disk, \(asked) asked"
  }

  /// The leader is looked for each time: under load another may have been elected.
  private func endpoints() throws -> [ServerProcess] {
    let running = members.filter(\.isRunning)
    guard members.count > 1, setup.server.endpoint != .all else { return members.count > 1 ? running : members }
    let leader = try leader()
    return setup.server.endpoint == .leader ? [leader] : Array(running.filter { $0 !== leader }.prefix(1))
  }

  private func leader() throws -> ServerProcess {
    for _ in 0..<1_000 {
      if let leader = members.first(where: \.leads) { return leader }
      usleep(10_000)
    }
    throw BenchError("the cluster has had no leader for 10 s")
  }

  func access() throws -> ServerAccess { try access(as: ServerProcess.user) }

  private func access(as user: Credentials) throws -> ServerAccess {
    var access = members[0].access
    access.addresses = try endpoints().map(\.address)
    access.fallbacks = members.map(\.address)
    access.user = setup.server.auth ? user : nil
    return try access.authenticated()
  }

  func processorTime() throws -> UInt64? { try members.reduce(0) { try $0 + $1.processorNanoseconds() } }

  var footprint: Footprint? { members.reduce(into: Footprint()) { $0.add($1.footprint) } }

  func stop() { for member in members { member.kill() } }

  // MARK: Administration

  private static let root = Credentials("root:" + (ServerProcess.user.password ?? ""))

  /// The measured user is not root, whose requests skip the permission check.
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

  func perform(_ event: ServerEvent.Kind) throws {
    guard event != .killLeader else { return try leader().kill() }
    let access = try access(as: Self.root)
    guard event == .compact else {
      return _ = try access.call(event == .defrag ? .defragment : .snapshot, timeoutSeconds: 600)
    }
    // The put makes a new revision, so that a read-only load can compact in every repetition.
    let response = try access.call(.put, protobuf(1, [1]))
    let revision = try response.withUnsafeBytes { try PutResponse($0) }.header.revision
    try access.call(.compact, protobuf(1, number: Int(revision)), timeoutSeconds: 600)
  }

  func recover() throws {
    for member in members where !member.isRunning { try member.start() }
    for member in members { try member.waitUntilReady() }
  }

  func restartCold() throws -> UInt64 {
    for member in members { member.stop() }
    for member in members { member.evictFiles() }
    let start = nanoseconds()
    try recover()
    return nanoseconds() - start
  }
}

/// Where a server listens, and where all members of its cluster do for each other.
struct ServerPlace {
  let port: UInt16
  let peerPorts: [UInt16]
  var number = 0

  var clusterFlags: [String] {
    let urls = peerPorts.map { "http://127.0.0.1:\($0)" }
    return [
      "--name", "m\(number)", "--listen-peer-urls", urls[number], "--initial-advertise-peer-urls", urls[number],
      "--initial-cluster", urls.indices.map { "m\($0)=\(urls[$0])" }.joined(separator: ","),
    ]
  }
}
