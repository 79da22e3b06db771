// Which web pages may use the server.
//
// A browser lets any page send a POST or open a WebSocket to any address, so CORS headers alone protect nothing. It does add
// the page's origin, and requests are rejected by that. A page can also make its own name resolve to this server (DNS
// rebinding). Its origin then equals the Host header, so that name must be one of the server's.
import Glibc

package struct BrowserPolicy: Sendable {
  /// The origins of --cors. Nil allows all.
  package var origins: [String]? = []
  /// The names of --host-whitelist, in lower case. Nil allows all.
  package var hosts: [String]?
  /// The hosts of the listen and advertised URLs, in lower case.
  package var ownNames: [String] = []

  package init() {}

  /// What the policy needs to know of a request. Absent headers are empty.
  struct Request {
    var origin: String
    var host: String
    /// A browser has verified that the server has a certificate for the name.
    var isSecure = false
    /// A page's GET to its own origin has no Origin header, and the v2 API returns keys for a GET. Programs use any name
    /// to reach a server on another machine, so only a request on loopback counts.
    var isV2OnLoopback = false

    var isFromAnotherOrigin: Bool {
      !origin.isEmpty && !["http://", "https://"].contains { origin.lowercased() == $0 + host.lowercased() }
    }

    /// The host without its port.
    var name: String {
      let host = host.lowercased()
      return String(host.hasPrefix("[") ? host.dropFirst().prefix { $0 != "]" } : host.prefix { $0 != ":" })
    }
  }

  /// The value of Access-Control-Allow-Origin, if there is one.
  func allowedOrigin(_ origin: String) -> String? {
    guard let origins else { return "*" }
    return origins.contains(origin) ? origin : nil
  }

  func rejection(of request: Request) -> (code: Int, text: String)? {
    if let hosts {
      guard hosts.contains(request.name) else { return (421, "the request's host is not listed in --host-whitelist\n") }
    }
    guard allowedOrigin(request.origin) == nil else { return nil }
    if request.isFromAnotherOrigin { return (403, "the request's origin is not listed in --cors\n") }
    let mayBeRebound = !request.isSecure && (!request.origin.isEmpty || request.isV2OnLoopback)
    guard mayBeRebound, hosts == nil, !isOwn(request.name) else { return nil }
    return (
      403,
      "the request's host is not a name of this server: list it in --host-whitelist, with all other names and addresses in use\n"
    )
  }

  /// Only a request of HTTP/1.0 has no name, and no browser sends one.
  private func isOwn(_ name: String) -> Bool {
    var address = in6_addr()
    return name.isEmpty || name == "localhost" || ownNames.contains(name)
      || [AF_INET, AF_INET6].contains { inet_pton($0, name, &address) == 1 }
  }
}
