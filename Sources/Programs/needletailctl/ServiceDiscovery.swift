// Finds endpoints in DNS SRV records for --discovery-srv, using etcd's service names.

import NeedletailClient
import NeedletailNames

enum ServiceDiscovery {
  /// Returns a domain's endpoints, those with TLS first. `ask` returns the DNS response for a name, or nil if there is
  /// none.
  static func endpoints(
    of domain: String, suffix: String, ask: (String) -> [UInt8]? = { ServiceRecords.ask($0) }
  ) throws(Failure) -> [String] {
    var endpoints: [String] = []
    var problems: [String] = []
    for (service, scheme) in [("etcd-client-ssl", "https"), ("etcd-client", "http")] {
      let name = "_\(service)\(suffix.isEmpty ? "" : "-")\(suffix)._tcp.\(domain)"
      guard let response = ask(name) else {
        problems.append("error querying DNS SRV records for \(name): no response")
        continue
      }
      guard let servers = ServiceRecords.servers(in: response) else {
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
