// Parses server addresses: `host:port`, `http://host:port`, `[::1]:2379` and `unix:/path`. The schemes `https://` and
// `unixs:` select TLS.

/// The address of a server.
public struct Endpoint: Sendable, Equatable, CustomStringConvertible {
  package enum Address: Sendable, Equatable {
    case network(host: String, port: UInt16)
    case unix(path: String)
  }

  package enum Scheme: Sendable {
    /// The client's configuration decides whether TLS is used.
    case none
    case plain
    case secure
  }

  /// The endpoint as it was given.
  public let text: String
  package let address: Address
  package let scheme: Scheme
  /// Nil for plaintext.
  package var security: ClientSecurity?
  /// Nil if the client has no credentials.
  package internal(set) var identity: ClientIdentity?
  /// Nil if only the native protocol is used.
  var fallback: Fallback?
  package internal(set) var limits = MessageLimits()

  /// The endpoint as it was given.
  public var description: String { text }

  /// etcd's client port, for addresses without a port.
  package static var defaultPort: UInt16 { 2379 }

  /// Parses `host`, `host:port`, `http://host:port`, `[::1]:2379`, `:2379` (the local host) or `unix:/path`.
  ///
  /// The default port is 2379. The schemes `https://` and `unixs:` select TLS. Throws `ClientError.invalidEndpoint`.
  public init(_ text: String) throws(ClientError) {
    self.text = text
    var rest = text[...]
    try Endpoint.rejectCredentials(rest)
    if let (path, scheme) = Endpoint.unixPath(rest) {
      self.scheme = scheme
      security = scheme == .secure ? .standard : nil
      // sockaddr_un holds 108 bytes, including the terminating NUL.
      guard !path.isEmpty, path.utf8.count < 108, !path.utf8.contains(0) else {
        throw .invalidEndpoint(text, "a Unix socket path must have 1 to 107 bytes")
      }
      address = .unix(path: String(path))
      return
    }
    if case let name = rest.prefix(while: { $0 != ":" }), rest[name.endIndex...].hasPrefix("://") {
      guard name == "http" || name == "https" else { throw .invalidEndpoint(text, "unknown scheme \"\(name)\"") }
      rest = rest[name.endIndex...].dropFirst(3)
      scheme = name == "https" ? .secure : .plain
    } else {
      scheme = .none
    }
    security = scheme == .secure ? .standard : nil
    if rest.last == "/" { rest = rest.dropLast() }
    let place: HostPort
    do { place = try HostPort(rest, defaultPort: Self.defaultPort) } catch {
      throw .invalidEndpoint(text, error.reason)
    }
    guard place.port > 0 else { throw .invalidEndpoint(text, HostPort.invalidPort.reason) }
    guard !place.host.isEmpty || rest.first == ":", !place.host.utf8.contains(0) else {
      throw .invalidEndpoint(text, "the host is missing")
    }
    // An address without a host refers to the local host, as in Go.
    address = .network(host: place.host.isEmpty ? "127.0.0.1" : place.host, port: place.port)
  }

  /// Parses a comma-separated list of at least one endpoint. Surrounding spaces and empty items are ignored.
  public static func list(_ text: String) throws(ClientError) -> [Endpoint] {
    var endpoints: [Endpoint] = []
    let parts = text.split(separator: ",").map { $0.drop(while: \.isWhitespace) }
    // A password may contain a comma, so an error about an earlier part could quote its beginning.
    for part in parts { try rejectCredentials(part) }
    for part in parts {
      guard let last = part.lastIndex(where: { !$0.isWhitespace }) else { continue }
      endpoints.append(try Endpoint(String(part[...last])))
    }
    guard !endpoints.isEmpty else { throw .invalidEndpoint(text, "expected at least one address") }
    return endpoints
  }

  /// The other errors quote the whole text, which would put a password into a log.
  private static func rejectCredentials(_ text: Substring) throws(ClientError) {
    guard unixPath(text) == nil, let at = text.lastIndex(of: "@") else { return }
    throw .invalidEndpoint(
      "***\(text[at...])", "a URL cannot contain credentials; set the user and password separately")
  }

  private static func unixPath(_ text: Substring) -> (Substring, Scheme)? {
    for scheme in ["unix://", "unix:"] where text.hasPrefix(scheme) { return (text.dropFirst(scheme.count), .none) }
    for scheme in ["unixs://", "unixs:"] where text.hasPrefix(scheme) { return (text.dropFirst(scheme.count), .secure) }
    return nil
  }
}

extension SocketAddress {
  /// All addresses of an endpoint, in the resolver's order. Waits for the resolver if the host is a name.
  package static func resolve(_ endpoint: Endpoint) throws(ClientError) -> [SocketAddress] {
    switch endpoint.address {
    case .unix(let path): return [SocketAddress(unixPath: path)]
    case .network(let host, let port):
      do { return try resolve(host, port: port) } catch { throw .unreachable("\(endpoint): \(error.reason)") }
    }
  }
}
