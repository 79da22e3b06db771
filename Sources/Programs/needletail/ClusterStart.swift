// Cluster setup at startup: determines this member's identity and opens its peer listeners.
import Glibc
import Logging
import NeedletailMember
import NeedletailNames
import NeedletailServer
import NeedletailSystem
import NeedletailTransport

struct ClusterStart {
  private let configuration: Configuration
  private let security: PeerSecurity?
  private let logger: Logger

  init(_ configuration: Configuration, _ security: PeerSecurity?, _ logger: Logger) {
    self.configuration = configuration
    self.security = security
    self.logger = logger
  }

  /// For a member that already has data, only its own attributes in the plan matter. Errors that would stop a new
  /// member are then logged as warnings.
  func plan(_ clientURLs: [String]) throws(ServerError) -> ClusterPlan {
    var plan = configuration.options.plan
    plan.clientURLs = clientURLs
    guard !DataDirectory.isMade(configuration.dataDirectory) else {
      if !configuration.options.node.forcesNewCluster, DataDirectory.awaitsStartAlone(configuration.dataDirectory) {
        try requireSingleMember(plan)
      }
      plan.adoptInitialMemberURLs(HostLookup.addresses)
      for objection in configuration.objections + [plan.objection].compactMap({ $0 }) { logger.warning("\(objection)") }
      return plan
    }
    try discover(&plan)
    if let objection = configuration.objections.first { throw .cluster(JoinError(objection)) }
    let deadline_ns = monotonicNanoseconds() + ClusterStart.resolution_ns
    plan.adoptInitialMemberURLs { addresses(of: $0, retryingUntil: deadline_ns) }
    if let objection = plan.objection { throw .cluster(JoinError(objection)) }
    guard plan.joins else { return plan }
    let others = ClusterStart.otherURLs(plan)
    guard !others.isEmpty else { throw .recovery(.nothingToJoin(path: configuration.dataDirectory)) }
    do throws(JoinError) {
      plan.joined = try JoinProbe.invitation(for: plan, asking: others, security)
    } catch { throw .cluster(error) }
    return plan
  }

  /// Members that were each restored without --initial-cluster would become as many healthy clusters.
  private func requireSingleMember(_ plan: ClusterPlan) throws(ServerError) {
    var plan = plan
    try discover(&plan)
    guard plan.initialMembers.count > 1 else { return }
    let (path, log) = (configuration.dataDirectory, configuration.walDirectory.map { " --wal-dir \($0)" } ?? "")
    throw .cluster(
      JoinError(
        "\(path) was restored as a cluster of one member, but this start lists \(plan.initialMembers.count). Remove the "
          + "directory, and restore the same file on each member with its own name and URLs: needletailctl snapshot "
          + "restore FILE --data-dir \(path)\(log) --name \(plan.name) --initial-cluster \(Self.members(of: plan)) "
          + "--initial-cluster-token \(plan.token) --initial-advertise-peer-urls \(plan.peerURLs.joined(separator: ","))"
      ))
  }

  /// In the syntax of --initial-cluster.
  private static func members(of plan: ClusterPlan) -> String {
    plan.initialMembers.flatMap { member in member.peerURLs.map { "\(member.name)=\($0)" } }.joined(separator: ",")
  }

  /// How long a first start waits for DNS records, as in etcd. An orchestrator may publish them after it starts the
  /// member.
  private static let resolution_ns: UInt64 = 30_000_000_000

  private func addresses(of host: String, retryingUntil deadline_ns: UInt64) -> [String] {
    while true {
      let found = HostLookup.addresses(of: host)
      guard found.isEmpty, monotonicNanoseconds() < deadline_ns, !ClusterStart.isStopPending else { return found }
      logger.warning("failed to resolve the host of a peer URL; retrying", metadata: ["host": "\(host)"])
      sleep(1)
    }
  }

  /// Signals stay blocked until the server runs.
  private static var isStopPending: Bool {
    var pending = sigset_t()
    return sigpending(&pending) == 0 && [SIGTERM, SIGINT].contains { sigismember(&pending, $0) == 1 }
  }

  /// The peer URLs of the other initial members.
  private static func otherURLs(_ plan: ClusterPlan) -> [String] {
    plan.initialMembers.filter { $0.name != plan.name }.flatMap(\.peerURLs)
  }

  private func discover(_ plan: inout ClusterPlan) throws(ServerError) {
    guard let discovery = configuration.cluster.discovery else { return }
    do throws(JoinError) { plan.initialMembers = try discovery.initialMembers(plan) } catch { throw .cluster(error) }
    logger.info("got bootstrap from DNS", metadata: ["initial-cluster": "\(Self.members(of: plan))"])
  }

  /// Repeats DNS discovery for an interrupted first start. False if discovery is not configured.
  func rediscover(_ plan: inout ClusterPlan) throws(ServerError) -> Bool {
    try discover(&plan)
    plan.adoptInitialMemberURLs(HostLookup.addresses)
    return configuration.cluster.discovery != nil
  }

  func listen() throws(ServerError) -> [PeerListener] {
    let sockets = try openListeners()
    guard !sockets.isEmpty, let objection = configuration.cluster.security.objection else { return sockets }
    for socket in sockets { close(socket.descriptor) }
    throw .cluster(JoinError(objection))
  }

  /// A failure on the default port is not fatal, because several single-member servers may share a machine.
  private func openListeners() throws(ServerError) -> [PeerListener] {
    guard let addresses = configuration.cluster.listenAddresses else {
      do throws(ReactorError) {
        return try ClusterConfiguration.defaultListener.listen().map { PeerListener($0, isSecure: false) }
      } catch {
        logger.notice(
          "cannot listen on the default peer URL, so no other member can join: set --listen-peer-urls",
          metadata: ["why": "\(error)"])
        return []
      }
    }
    var sockets: [PeerListener] = []
    var served: [String] = []
    for url in addresses {
      do throws(ReactorError) {
        sockets += try url.address.listen().map { PeerListener($0, isSecure: url.mode == .tls) }
        served += url.texts
      } catch {
        // Only a member that already has data can start with a host name here. It must still serve its clients.
        if url.hasHostName {
          logger.warning("cannot listen on peer URL \(url.texts[0])", metadata: ["why": "\(error)"])
          continue
        }
        for socket in sockets { close(socket.descriptor) }
        throw .listen(error)
      }
    }
    if !served.isEmpty {
      logger.info("serving peer traffic", metadata: ["address": "\(served.joined(separator: ","))"])
    }
    return sockets
  }
}
