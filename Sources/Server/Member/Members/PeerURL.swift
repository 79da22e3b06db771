// Validates and compares peer URLs.
import NeedletailSystem

/// etcd's rule for peer URLs: http or https with a host, a port and no path, or unix or unixs with a socket path.
package enum PeerURL {
  /// Returns the addresses of a host. The caller supplies it, because this module does no name resolution.
  package typealias Resolver = (_ host: String) -> [String]

  /// `sun_path` has 108 bytes, including the terminating zero.
  private static let socketPathBytes = 1...107

  package static func isOne(_ text: String) -> Bool {
    guard let scheme = ["unix://", "unixs://"].first(where: text.hasPrefix) else { return tcpParts(text) != nil }
    return socketPathBytes.contains(text.utf8.count - scheme.utf8.count) && !text.utf8.contains(0)
  }

  /// Whether the lists name the same endpoints, in any order. Hosts are resolved only if the text differs.
  static func areEquivalent(_ first: [String], _ second: [String], _ resolve: Resolver) -> Bool {
    func isCovered(_ urls: [String], by others: [String]) -> Bool {
      urls.allSatisfy { url in others.contains(url) || others.contains { isSameEndpoint(url, $0, resolve) } }
    }
    return Set(first).count == Set(second).count && isCovered(first, by: second) && isCovered(second, by: first)
  }

  /// Whether scheme and port are equal, and the hosts have an address in common.
  private static func isSameEndpoint(_ first: String, _ second: String, _ resolve: Resolver) -> Bool {
    guard let a = tcpParts(first), let b = tcpParts(second), a.scheme == b.scheme, a.port == b.port else {
      return false
    }
    return !Set(resolve(a.host)).isDisjoint(with: resolve(b.host))
  }

  private static func tcpParts(_ text: String) -> (scheme: String, host: String, port: UInt16)? {
    guard let scheme = ["http://", "https://"].first(where: text.hasPrefix),
      let place = try? HostPort(text.dropFirst(scheme.count)), !place.host.isEmpty
    else { return nil }
    return (scheme, place.host, place.port)
  }
}
