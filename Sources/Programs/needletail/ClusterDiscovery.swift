// Finds a cluster's initial members in DNS SRV records for --discovery-srv, using etcd's service names. The local
// member is identified by its address.
import NeedletailMember
import NeedletailNames
import NeedletailServer
import NeedletailTransport

struct ClusterDiscovery: Sendable {
  let domain: String
  /// The suffix of the service names, from --discovery-srv-name.
  let suffix: String
  /// Returns the DNS response for a name, or nil if there is none.
  var ask: @Sendable (String) -> [UInt8]? = { ServiceRecords.ask($0) }

  /// Returns nil without --discovery-srv.
  init?(_ flags: FlagValues) throws(FlagError) {
    guard let domain = flags[.discoverySRV], !domain.isEmpty else { return nil }
    guard flags[.initialCluster] == nil else {
      throw FlagError(
        description: "multiple discovery or bootstrap flags are set. Choose one of \"initial-cluster\", \"discovery\", "
          + "\"discovery-endpoints\" or \"discovery-srv\"")
    }
    self.domain = domain
    suffix = flags.text(.discoverySRVName)
  }

  func initialMembers(_ plan: ClusterPlan) throws(JoinError) -> [ClusterPlan.InitialMember] {
    let own = Set(plan.peerURLs.flatMap { ClusterDiscovery.addresses(of: $0) })
    var parts: [String] = []
    var problems: [String] = []
    for (service, scheme) in [("etcd-server-ssl", "https"), ("etcd-server", "http")] {
      let name = "_\(service)\(suffix.isEmpty ? "" : "-")\(suffix)._tcp.\(domain)"
      guard let servers = ask(name).flatMap(ServiceRecords.servers) else {
        problems.append("error querying DNS SRV records for \(name): no response")
        continue
      }
      if servers.isEmpty { problems.append("error querying DNS SRV records for \(name): no such host") }
      for server in servers {
        let url = "\(scheme)://\(server.host):\(server.port)"
        let isOwn = plan.peerURLs.contains(url) || !own.isDisjoint(with: ClusterDiscovery.addresses(of: url))
        // The other members get placeholder names, because member IDs derive from the URLs.
        parts.append("\(isOwn ? plan.name : String(parts.count))=\(url)")
      }
    }
    guard parts.contains(where: { $0.hasPrefix(plan.name + "=") }) else {
      let why = (["cannot find local etcd member \"\(plan.name)\" in SRV records"] + problems).joined(separator: "; ")
      throw JoinError(why)
    }
    do throws(ClusterPlanError) { return try ClusterPlan.initialMembers(parts) } catch { throw JoinError("\(error)") }
  }

  /// The addresses that a URL's host resolves to, each with the port.
  private static func addresses(of url: String) -> [String] {
    guard case .tcp(let host, let port)? = ListenURL(url)?.address else { return [] }
    return HostLookup.addresses(of: host).map { "\($0) \(port)" }
  }
}
