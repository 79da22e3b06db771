// Endpoints from the domain name system, for --discovery-srv: etcd's names, and what a name server answers.

import NeedletailClient
import NeedletailNames

enum ServiceDiscovery {
  /// The endpoints of a domain's servers, those with TLS first. `ask` gives a name server's answer; nil where nobody answers.
  static func endpoints(
    of domain: String, suffix: String, ask: (String) -> [UInt8]? = { ServiceRecords.ask($0) }
  ) throws(Failure) -> [String] {
    var endpoints: [String] = []
    var problems: [String] = []
    for (service, scheme) in [("etcd-client-ssl", "https"), ("etcd-client", "http")] {
      let name = "_\(service)\(suffix.isEmpty ? "" : "-")\(suffix)._tcp.\(domain)"
      guard let answer = ask(name) else {
        problems.append("error querying DNS SRV records for \(name): no response")
        continue
      }
      guard let servers = ServiceRecords.servers(in: answer) else {
        problems.append("error querying DNS SRV records for \(name): malformed response")
        continue
      }
      if servers.isEmpty { problems.append("error querying DNS SRV records for \(name): no such host") }
      endpoints += servers.map { "\(scheme)://\($0.host):\($0.port)" }
    }
    guard !endpoints.isEmpty else {
      throw .message(problems.joined(separator: "; "), status: ExitStatus.badConnection)
    }
    return endpoints
  }
}
