// A listen address: http://host:port or unix://path, as in etcd's --listen-client-urls.

import CNeedletail
import Glibc

package enum ListenAddress: Equatable, Sendable {
  case tcp(host: String, port: UInt16)
  case unix(path: String)

  /// Nil if the text has neither form. `ListenURL` parses the TLS schemes.
  package init?(_ text: String) {
    if text.hasPrefix("unix://") || text.hasPrefix("unix:") {
      let path = String(text.dropFirst(text.hasPrefix("unix://") ? 7 : 5))
      guard !path.isEmpty, path.utf8.count < 108 else { return nil }
      self = .unix(path: path)
      return
    }
    guard text.hasPrefix("http://"), let place = try? HostPort(text.dropFirst(7).dropLast(text.hasSuffix("/") ? 1 : 0))
    else { return nil }
    self = .tcp(host: place.host, port: place.port)
  }

  package var description: String {
    switch self {
    case .tcp(let host, let port): "http://\(HostPort(host: host, port: port))"
    case .unix(let path): "unix://\(path)"
    }
  }

  /// This address with port 0 replaced by the port that the kernel assigned.
  package func resolved(_ descriptors: [Int32]) -> ListenAddress {
    guard case .tcp(let host, 0) = self, let first = descriptors.first else { return self }
    return .tcp(host: host, port: UInt16(truncatingIfNeeded: nt_local_port(first)))
  }

  /// Opens the listening sockets: one for a path, or one for each address that the host resolves to. As in Go, an empty
  /// host, 0.0.0.0 and [::] mean all addresses of both families. With a negative backlog, clients cannot connect yet.
  package func listen(backlog: Int32 = 1024) throws(ReactorError) -> [Int32] {
    switch self {
    case .unix(let path):
      let descriptor = nt_listen_unix(path, backlog)
      guard descriptor >= 0 else { throw ReactorError(call: "listen on \(description)", code: -descriptor) }
      return [descriptor]
    case .tcp(let host, let port):
      // Retry, because a port that is free in one address family may be in use in the other.
      for _ in 0..<8 where port == 0 {
        if let descriptors = try? listenTCP(host, port, backlog) { return descriptors }
      }
      return try listenTCP(host, port, backlog)
    }
  }

  private func listenTCP(_ host: String, _ port: UInt16, _ backlog: Int32) throws(ReactorError) -> [Int32] {
    var addresses: ArraySlice<SocketAddress>
    do {
      let name = ["", "0.0.0.0", "::"].contains(host) ? nil : host
      addresses = try SocketAddress.resolve(name, port: port, flags: AI_PASSIVE)[...]
    } catch { throw ReactorError(call: error.description, code: error.code) }
    var descriptors: [Int32] = []
    while var address = addresses.popFirst() {
      if port == 0, let first = descriptors.first { address.setPort(UInt16(truncatingIfNeeded: nt_local_port(first))) }
      let descriptor = address.withSystemAddress { nt_listen($0, $1, backlog) }
      if descriptor >= 0 {
        descriptors.append(descriptor)
        continue
      }
      // Skip an unavailable address family: a host without IPv6 still resolves localhost in both families.
      if !descriptors.isEmpty || !addresses.isEmpty, descriptor == -EAFNOSUPPORT || descriptor == -EADDRNOTAVAIL {
        continue
      }
      for descriptor in descriptors { close(descriptor) }
      throw ReactorError(call: "listen on \(self.description)", code: -descriptor)
    }
    guard !descriptors.isEmpty else { throw ReactorError(call: "listen on \(self.description)", code: EADDRNOTAVAIL) }
    return descriptors
  }

  /// Removes a unix socket's file.
  package func cleanUp() {
    if case .unix(let path) = self { unlink(path) }
  }
}
