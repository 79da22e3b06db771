// The founders of a cluster from the domain name system, for --discovery-srv: by etcd's names for them. Which of them this member is, its
// address tells.
import Glibc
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
    var hints = addrinfo()
    hints.ai_family = AF_UNSPEC
    hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
    var found: UnsafeMutablePointer<addrinfo>?
    guard getaddrinfo(host, nil, &hints, &found) == 0 else { return [] }
    defer { freeaddrinfo(found) }
    var texts: [String] = []
    var next = found
    while let entry = next {
      next = entry.pointee.ai_next
      var text = [CChar](repeating: 0, count: 128)
      let code = getnameinfo(
        entry.pointee.ai_addr, entry.pointee.ai_addrlen, &text, socklen_t(text.count), nil, 0, NI_NUMERICHOST)
      if code == 0 {
        texts.append(
          String(decoding: text.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self) + " \(port)")
      }
    }
    return texts
  }
}
