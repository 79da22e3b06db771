// The flags for bootstrapping or joining a cluster, validated with etcd's error messages.
import NeedletailMember
import NeedletailTransport

struct ClusterConfiguration {
  /// Nil without --listen-peer-urls. The default address is then used if it is free.
  let listenAddresses: [ListenURL]?
  let security: PeerSecurityConfiguration
  /// Finds the initial members in DNS. Nil without --discovery-srv.
  let discovery: ClusterDiscovery?
  /// Configuration errors that stop a new member. A member that already has data starts despite them.
  let objections: [String]

  static let defaultListener = ListenAddress.tcp(host: "localhost", port: 2380)

  init(_ flags: FlagValues, _ plan: inout ClusterPlan) throws(FlagError) {
    // Without --initial-cluster, this member bootstraps a single-member cluster.
    do throws(ClusterPlanError) {
      plan.initialMembers = try ClusterPlan.initialMembers(FlagValues.parts(flags[.initialCluster] ?? ""))
    } catch {
      throw FlagError(description: "--initial-cluster: \(error)")
    }
    plan.joins = flags[.initialClusterState] == "existing"
    discovery = try ClusterDiscovery(flags)
    listenAddresses = try ClusterConfiguration.listeners(flags[.listenPeerURLs].map(FlagValues.parts))
    security = try PeerSecurityConfiguration(
      flags, listeners: listenAddresses ?? [], others: plan.peerURLs + plan.initialMembers.flatMap(\.peerURLs))
    objections = ClusterConfiguration.objections(flags, listenAddresses ?? [])
  }

  private static func objections(_ flags: FlagValues, _ listeners: [ListenURL]) -> [String] {
    var found = listeners.filter(\.hasHostName).map {
      "--listen-peer-urls: expected IP in URL for binding (\($0.texts[0])): use an address of this machine, or 0.0.0.0"
    }
    for url in FlagValues.parts(flags[.advertiseClientURLs] ?? "") where !PeerURL.isOne(url) && !url.hasPrefix("unix") {
      found.append("--advertise-client-urls: '\(url)' is not http://host:port: give the URL that clients reach")
    }
    if let state = flags[.initialClusterState], state != "new", state != "existing" {
      found.append("invalid value '\(state)' for --initial-cluster-state: expected new, or existing to join a cluster")
    }
    return found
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
