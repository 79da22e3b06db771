// The flags that say which cluster this member founds or joins, checked in etcd's words.
import NeedletailMember
import NeedletailServer
import NeedletailTransport

struct ClusterConfiguration {
  /// Nil: none was named. Then the standard one is taken, if it is free.
  let listenAddresses: [ListenURL]?
  let security: PeerSecurityConfiguration
  let plan: ClusterPlan
  /// Finds those who found the cluster, where the flags name none.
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
  /// What would keep a new member from starting; one that has its data starts all the same.
  let objections: [String]

  static let standardListener = ListenAddress.tcp(host: "localhost", port: 2380)

  init(_ flags: FlagValues, name: String, heartbeat_ms: Int, election_ms: Int) throws(FlagError) {
    var plan = ClusterPlan()
    plan.name = name
    plan.peerURLs = flags.list("initial-advertise-peer-urls") ?? plan.peerURLs
    plan.token = flags["initial-cluster-token"] ?? plan.token
    // Where the cluster is not said to be anybody's, it is this member's alone.
    do throws(ClusterPlanError) { plan.founders = try ClusterPlan.founders(flags.list("initial-cluster") ?? []) } catch
    {
      throw FlagError(description: "--initial-cluster: \(error)")
    }
    joins = flags["initial-cluster-state"] == "existing"
    self.plan = plan
    discovery = try ClusterDiscovery(flags)
    listenAddresses = try ClusterConfiguration.listeners(flags.list("listen-peer-urls"))
    security = try PeerSecurityConfiguration(
      flags, listeners: listenAddresses ?? [], others: plan.peerURLs + plan.founders.flatMap(\.peerURLs))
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
  /// etcd binds to addresses alone, since a name may become another's.
  var hasHostName: Bool {
    guard case .tcp(let host, _) = address else { return false }
    return host != "localhost" && !host.contains(":") && !host.allSatisfy { $0.isNumber || $0 == "." }
  }
}
