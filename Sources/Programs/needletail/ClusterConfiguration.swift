// The flags for bootstrapping or joining a cluster, validated with etcd's error messages.
import NeedletailMember
import NeedletailServer
import NeedletailTransport

struct ClusterConfiguration {
  /// Nil without --listen-peer-urls. The default address is then used if it is free.
  let listenAddresses: [ListenURL]?
  let security: PeerSecurityConfiguration
  let plan: ClusterPlan
  /// Finds the initial members in DNS. Nil without --discovery-srv.
  let discovery: ClusterDiscovery?
  let joins: Bool
  let heartbeat_ms: UInt64
  let election_ms: UInt64
  let preVote: Bool
  let readsByLease: Bool
  let checksReconfiguration: Bool
  let learnersMax: Int
  let catchUpEntries: UInt64
  let retainedBytes: Int
  let forcesNewCluster: Bool
  let comparison: ComparisonOptions
  /// Configuration errors that stop a new member. A member that already has data starts despite them.
  let objections: [String]

  static let defaultListener = ListenAddress.tcp(host: "localhost", port: 2380)

  init(_ flags: FlagValues, name: String, heartbeat_ms: Int, election_ms: Int) throws(FlagError) {
    var plan = ClusterPlan()
    plan.name = name
    plan.peerURLs = flags.list("initial-advertise-peer-urls") ?? plan.peerURLs
    plan.token = flags["initial-cluster-token"] ?? plan.token
    // Without --initial-cluster, this member bootstraps a single-member cluster.
    do throws(ClusterPlanError) {
      plan.initialMembers = try ClusterPlan.initialMembers(flags.list("initial-cluster") ?? [])
    } catch {
      throw FlagError(description: "--initial-cluster: \(error)")
    }
    joins = flags["initial-cluster-state"] == "existing"
    self.plan = plan
    discovery = try ClusterDiscovery(flags)
    listenAddresses = try ClusterConfiguration.listeners(flags.list("listen-peer-urls"))
    security = try PeerSecurityConfiguration(
      flags, listeners: listenAddresses ?? [], others: plan.peerURLs + plan.initialMembers.flatMap(\.peerURLs))
    self.heartbeat_ms = UInt64(heartbeat_ms)
    self.election_ms = UInt64(election_ms)
    preVote = flags["pre-vote"].flatMap { Flag.boolean($0) } ?? true
    readsByLease = flags.isOn("experimental-lease-reads")
    checksReconfiguration = flags["strict-reconfig-check"].flatMap { Flag.boolean($0) } ?? true
    learnersMax = try flags.integer("max-learners", in: 0...1_000) ?? 1
    retainedBytes = (try flags.integer("experimental-log-retention-mib", in: 0...1 << 16) ?? 1024) << 20
    forcesNewCluster = flags.isOn("force-new-cluster")
    comparison = try ClusterConfiguration.comparison(flags)
    catchUpEntries = UInt64(try flags.integer("snapshot-catchup-entries", in: 1...1 << 30) ?? 100_000)
    objections = ClusterConfiguration.objections(flags, listenAddresses ?? [])
  }

  private static func objections(_ flags: FlagValues, _ listeners: [ListenURL]) -> [String] {
    var found = listeners.filter(\.hasHostName).map {
      "--listen-peer-urls: expected IP in URL for binding (\($0.texts[0])): use an address of this machine, or 0.0.0.0"
    }
    for url in flags.list("advertise-client-urls") ?? [] where !PeerURL.isOne(url) && !url.hasPrefix("unix") {
      found.append("--advertise-client-urls: '\(url)' is not http://host:port: give the URL that clients reach")
    }
    if let state = flags["initial-cluster-state"], state != "new", state != "existing" {
      found.append("invalid value '\(state)' for --initial-cluster-state: expected new, or existing to join a cluster")
    }
    return found
  }

  private static func comparison(_ flags: FlagValues) throws(FlagError) -> ComparisonOptions {
    var options = ComparisonOptions()
    options.atStart = flags.isOn("initial-corrupt-check")
    options.interval_ms = try flags.milliseconds("corrupt-check-time", min: 0) ?? 0
    options.atCompactions = flags.isOn("compact-hash-check-enabled")
    options.compactions_ms = try flags.milliseconds("compact-hash-check-time") ?? options.compactions_ms
    return options
  }

  private static func listeners(_ urls: [String]?) throws(FlagError) -> [ListenURL]? {
    guard let urls else { return nil }
    var addresses: [ListenURL] = []
    for url in urls {
      guard let address = ListenURL(url) else {
        throw FlagError(
          description: "--listen-peer-urls: '\(url)' is neither http://host:port, https://host:port nor unix://path")
      }
      guard !addresses.contains(where: { $0.address == address.address && $0.mode != address.mode }) else {
        throw FlagError(
          description: "--listen-peer-urls: \(url) is listed both with and without TLS: use separate ports")
      }
      if !addresses.contains(address) { addresses.append(address) }
    }
    return addresses
  }
}

extension ListenURL {
  /// etcd binds only to IP addresses and localhost, because a host name may come to resolve to another machine.
  var hasHostName: Bool {
    guard case .tcp(let host, _) = address else { return false }
    return host != "localhost" && !host.contains(":") && !host.allSatisfy { $0.isNumber || $0 == "." }
  }
}
