// The client's TLS configuration.

import NeedletailTLS

/// The TLS settings of a client. They apply to `https://` and `unixs://` endpoints, and to those without a scheme.
///
///     var security = TLSConfiguration()
///     security.authorities = "ca.pem"
///     let client = try Client(endpoints: [try Endpoint("https://db.example.org:2379")], security: security)
public struct TLSConfiguration: Sendable {
  /// The path of a PEM file with the CA certificates that verify servers. If nil, the system's CAs are used.
  public var authorities: String?
  /// The path of a PEM file with the client certificate, for servers that require one.
  public var certificate: String?
  /// The path of a PEM file with the client's private key. If nil, the key is read from `certificate`.
  public var key: String?
  /// The name that server certificates must match. If nil, the endpoint's host is used.
  public var serverName: String?
  /// Disables verification of server certificates. A man-in-the-middle can then read and alter all traffic.
  public var acceptsAnyServer = false

  /// Creates a configuration that trusts the system's CAs and has no client certificate.
  public init() {}
}

/// A `TLSConfiguration` with its files loaded.
package final class ClientSecurity: Sendable, Equatable {
  let policy: TLSPolicy
  let serverName: String?

  private init(_ policy: TLSPolicy, serverName: String? = nil) {
    self.policy = policy
    self.serverName = serverName
  }

  /// `flags` holds the names by which error messages refer to the files.
  package init(
    _ configuration: TLSConfiguration, flags: (authorities: String, certificate: String, key: String)
  ) throws(TLSFileError) {
    var options = TLSOptions(.client)
    options.trusted = configuration.authorities.map { TLSFile(flag: flags.authorities, path: $0) }
    options.certificate = configuration.certificate.map { TLSFile(flag: flags.certificate, path: $0) }
    options.key = (configuration.key ?? configuration.certificate).map { TLSFile(flag: flags.key, path: $0) }
    options.verifies = !configuration.acceptsAnyServer
    policy = try TLSPolicy(options)
    serverName = configuration.serverName
  }

  /// The default for TLS endpoints without a configuration. It names no files, so it has no file errors to report.
  static let standard = (try? TLSPolicy(TLSOptions(.client))).map { ClientSecurity($0) }

  package static func == (a: ClientSecurity, b: ClientSecurity) -> Bool { a === b }
}

extension Endpoint {
  /// Returns a copy that uses `security`. An `http://` endpoint stays plaintext. With `requiresTLSScheme`, so does an
  /// endpoint without a scheme.
  package func secured(by security: ClientSecurity, requiresTLSScheme: Bool = false) -> Endpoint {
    var endpoint = self
    if scheme == .secure || (scheme == .none && !requiresTLSScheme) { endpoint.security = security }
    return endpoint
  }

  /// The name that the server's certificate must match.
  func serverName(_ security: ClientSecurity) -> String {
    if let name = security.serverName { return name }
    return switch address {
    case .network(let host, _): host
    // As in Go, the name is the last component of the path.
    case .unix(let path): path.split(separator: "/").last.map(String.init) ?? path
    }
  }
}
