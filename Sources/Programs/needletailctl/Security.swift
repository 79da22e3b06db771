// Decides which connections use TLS, by etcdctl's flags and rules.

import NeedletailClient
import NeedletailTLS

struct Security {
  private let configuration: TLSConfiguration
  private let client: ClientSecurity?
  /// Endpoints without a scheme use plaintext, and `client` applies only to those with a TLS scheme.
  private let requiresTLSScheme: Bool

  /// An endpoint's scheme takes precedence. An endpoint without one uses TLS if a TLS file is given or
  /// --insecure-transport is false.
  init(_ line: ParsedLine) throws(Failure) {
    let files = try Security.files(line, prefix: "")
    var configuration = files ?? TLSConfiguration()
    configuration.acceptsAnyServer = line.isOn("insecure-skip-tls-verify")
    // With secure discovery, server certificates must match the discovery domain.
    if line.text("insecure-discovery") == "false" { configuration.serverName = line.text("discovery-srv") }
    try self.init(
      configuration, prefix: "", requiresTLSScheme: files == nil && line.text("insecure-transport") != "false")
  }

  private init(_ configuration: TLSConfiguration, prefix: String, requiresTLSScheme: Bool) throws(Failure) {
    (self.configuration, self.requiresTLSScheme) = (configuration, requiresTLSScheme)
    let hasFiles = configuration.authorities != nil || configuration.certificate != nil
    guard !requiresTLSScheme || hasFiles || configuration.acceptsAnyServer || configuration.serverName != nil else {
      client = nil
      return
    }
    do throws(TLSFileError) {
      client = try ClientSecurity(configuration, flags: ("--\(prefix)cacert", "--\(prefix)cert", "--\(prefix)key"))
    } catch { throw .arguments(error.description) }
  }

  /// For make-mirror. Files for the destination replace all global TLS flags, which otherwise apply to both clusters.
  func forDestination(_ line: ParsedLine) throws(Failure) -> Security {
    if let files = try Security.files(line, prefix: "dest-") {
      return try Security(files, prefix: "dest-", requiresTLSScheme: false)
    }
    guard line.text("dest-insecure-transport") != nil else { return self }
    return try Security(configuration, prefix: "", requiresTLSScheme: line.isOn("dest-insecure-transport"))
  }

  /// Nil if none of the three flags is given.
  private static func files(_ line: ParsedLine, prefix: String) throws(Failure) -> TLSConfiguration? {
    for name in ["cert", "key", "cacert"] where line.text(prefix + name) == "" {
      throw .arguments("empty string is passed to --\(prefix)\(name) option")
    }
    var configuration = TLSConfiguration()
    configuration.authorities = line.text(prefix + "cacert")
    configuration.certificate = line.text(prefix + "cert")
    configuration.key = line.text(prefix + "key")
    guard (configuration.certificate == nil) == (configuration.key == nil) else {
      throw .arguments("--\(prefix)cert and --\(prefix)key must both be given")
    }
    return configuration.authorities == nil && configuration.certificate == nil ? nil : configuration
  }

  func secure(_ endpoints: [Endpoint]) -> [Endpoint] {
    guard let client else { return endpoints }
    return endpoints.map { $0.secured(by: client, requiresTLSScheme: requiresTLSScheme) }
  }
}
