// The founders of a cluster from the domain name system, for --discovery-srv: by etcd's names for them. Which of them this member is, its
// address tells.
import NeedletailMember
import NeedletailNames
import NeedletailServer
import NeedletailTransport

struct ClusterDiscovery: Sendable {
  let domain: String
  /// What ends the services' names.
  let suffix: String
  /// Gives a name server's answer; nil where nobody answers.
  var ask: @Sendable (String) -> [UInt8]? = { ServiceRecords.ask($0) }

  /// Nil where the flags ask for none.
  init?(_ flags: FlagValues) throws(FlagError) {
    guard let domain = flags["discovery-srv"], !domain.isEmpty else { return nil }
    guard flags.list("initial-cluster") == nil else {
      throw FlagError(
        description: "multiple discovery or bootstrap flags are set. Choose one of \"initial-cluster\", \"discovery\", "
          + "\"discovery-endpoints\" or \"discovery-srv\"")
    }
    self.domain = domain
    suffix = flags["discovery-srv-name"] ?? ""
  }

  func founders(_ plan: ClusterPlan) throws(JoinError) -> [ClusterPlan.Founder] {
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
        // Names of others say nothing: ids come of addresses.
        parts.append("\(isOwn ? plan.name : String(parts.count))=\(url)")
      }
    }
    guard parts.contains(where: { $0.hasPrefix(plan.name + "=") }) else {
      let why = (["cannot find local etcd member \"\(plan.name)\" in SRV records"] + problems).joined(separator: "; ")
      throw JoinError(why)
    }
    do throws(ClusterPlanError) { return try ClusterPlan.founders(parts) } catch { throw JoinError("\(error)") }
  }

  /// What a URL's host stands for, each with the port.
  private static func addresses(of url: String) -> [String] {
    guard case .tcp(let host, let port)? = ListenURL(url)?.address else { return [] }
    return HostLookup.addresses(of: host).map { "\($0) \(port)" }
  }
}
