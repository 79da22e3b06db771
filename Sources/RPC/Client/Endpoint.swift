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
    if let scheme = rest.firstRange(of: "://") {
      let name = rest[..<scheme.lowerBound]
      guard name == "http" || name == "https" else { throw .invalidEndpoint(text, "unknown scheme \"\(name)\"") }
      rest = rest[scheme.upperBound...]
      self.scheme = name == "https" ? .secure : .plain
    } else {
      scheme = .none
    }
    security = scheme == .secure ? .standard : nil
    if rest.last == "/" { rest = rest.dropLast() }
    guard !rest.contains("/") else { throw .invalidEndpoint(text, "the address must not include a path") }
    let (host, port) = try Endpoint.split(rest, text)
    guard !host.isEmpty || rest.first == ":", !host.utf8.contains(0) else {
      throw .invalidEndpoint(text, "the host is missing")
    }
    // An address without a host refers to the local host, as in Go.
    address = .network(host: host.isEmpty ? "127.0.0.1" : String(host), port: port)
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

  /// Splits `host:port`. An IPv6 host is in brackets.
  private static func split(_ text: Substring, _ whole: String) throws(ClientError) -> (Substring, UInt16) {
    var host = text
    var portText: Substring?
    if text.first == "[" {
      guard let close = text.firstIndex(of: "]") else { throw .invalidEndpoint(whole, "missing closing bracket") }
      host = text[text.index(after: text.startIndex)..<close]
      let after = text[text.index(after: close)...]
      if after.first == ":" {
        portText = after.dropFirst()
      } else if !after.isEmpty {
        throw .invalidEndpoint(whole, "unexpected text after the bracket")
      }
    } else if let colon = text.lastIndex(of: ":") {
      host = text[..<colon]
      portText = text[text.index(after: colon)...]
      guard !host.contains(":") else { throw .invalidEndpoint(whole, "an IPv6 address needs brackets") }
    }
    guard let portText else { return (host, defaultPort) }
    guard portText.allSatisfy(\.isASCII), let port = UInt16(portText), port > 0, portText.first != "+" else {
      throw .invalidEndpoint(whole, "the port must be a number from 1 to 65535")
    }
    return (host, port)
  }
}

extension Substring {
  /// The first occurrence of `needle`. The standard library's search would link the regex engine.
  fileprivate func firstRange(of needle: String) -> Range<Index>? {
    var at = startIndex
    while at < endIndex {
      if self[at...].hasPrefix(needle) { return at..<index(at, offsetBy: needle.count) }
      at = index(after: at)
    }
    return nil
  }
}
