// Decides which connections use TLS, by etcdctl's flags and rules.

import NeedletailClient
import NeedletailTLS

struct Security {
  /// The flags that name one cluster's TLS files.
  private struct FileFlags {
    let authorities, certificate, key: FlagName

    static let global = FileFlags(authorities: .cacert, certificate: .cert, key: .key)
    static let destination = FileFlags(authorities: .destCacert, certificate: .destCert, key: .destKey)
  }

  private let configuration: TLSConfiguration
  private let client: ClientSecurity?
  /// Endpoints without a scheme use plaintext, and `client` applies only to those with a TLS scheme.
  private let requiresTLSScheme: Bool

  /// An endpoint's scheme takes precedence. An endpoint without one uses TLS if a TLS file is given or
  /// --insecure-transport is false.
  init(_ line: ParsedLine) throws(Failure) {
    let files = try Security.files(line, .global)
    var configuration = files ?? TLSConfiguration()
    configuration.acceptsAnyServer = line.isOn(.insecureSkipTLSVerify)
    // With secure discovery, server certificates must match the discovery domain.
    if line.text(.insecureDiscovery) == "false" { configuration.serverName = line.text(.discoverySRV) }
    try self.init(
      configuration, .global, requiresTLSScheme: files == nil && line.text(.insecureTransport) != "false")
  }

  private init(_ configuration: TLSConfiguration, _ flags: FileFlags, requiresTLSScheme: Bool) throws(Failure) {
    (self.configuration, self.requiresTLSScheme) = (configuration, requiresTLSScheme)
    let hasFiles = configuration.authorities != nil || configuration.certificate != nil
    guard !requiresTLSScheme || hasFiles || configuration.acceptsAnyServer || configuration.serverName != nil else {
      client = nil
      return
    }
    do throws(TLSFileError) {
      client = try ClientSecurity(
        configuration, flags: ("--\(flags.authorities)", "--\(flags.certificate)", "--\(flags.key)"))
    } catch { throw .arguments(error.description) }
  }

  /// For make-mirror. Files for the destination replace all global TLS flags, which otherwise apply to both clusters.
  func forDestination(_ line: ParsedLine) throws(Failure) -> Security {
    if let files = try Security.files(line, .destination) {
      return try Security(files, .destination, requiresTLSScheme: false)
    }
    guard line.text(.destInsecureTransport) != nil else { return self }
    return try Security(configuration, .global, requiresTLSScheme: line.isOn(.destInsecureTransport))
  }

  /// Nil if none of the three flags is given.
  private static func files(_ line: ParsedLine, _ flags: FileFlags) throws(Failure) -> TLSConfiguration? {
    for name in [flags.certificate, flags.key, flags.authorities] where line.text(name) == "" {
      throw .arguments("empty string is passed to --\(name) option")
    }
    var configuration = TLSConfiguration()
    configuration.authorities = line.text(flags.authorities)
    configuration.certificate = line.text(flags.certificate)
    configuration.key = line.text(flags.key)
    guard (configuration.certificate == nil) == (configuration.key == nil) else {
      throw .arguments("--\(flags.certificate) and --\(flags.key) must both be given")
    }
    return configuration.authorities == nil && configuration.certificate == nil ? nil : configuration
  }

  func secure(_ endpoints: [Endpoint]) -> [Endpoint] {
    guard let client else { return endpoints }
    return endpoints.map { $0.secured(by: client, requiresTLSScheme: requiresTLSScheme) }
  }
}
