// Where members reach each other.

/// etcd's rule for URLs of peers: http or https, a host and a port, and no path.
package enum PeerURL {
  package static func isOne(_ text: String) -> Bool {
    guard let scheme = ["http://", "https://"].first(where: text.hasPrefix) else { return false }
    let address = text.dropFirst(scheme.count)
    guard let colon = address.lastIndex(of: ":"), colon != address.startIndex else { return false }
    let port = address[address.index(after: colon)...]
    return !address.contains("/") && UInt16(port) != nil
  }
}
