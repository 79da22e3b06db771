// The client TLS flags, validated as in etcd.
import NeedletailTLS
import NeedletailTransport

struct SecurityConfiguration: Sendable {
  /// Nil if no URL uses TLS.
  private(set) var options: TLSOptions?
  /// A self-signed certificate is generated at startup.
  private(set) var isAutomatic = false
  let years: Int
  private(set) var warnings: [FlagValues.Warning] = []

  /// `urls` holds every URL that clients connect to, with the flag that lists it.
  init(_ flags: FlagValues, urls: [(flag: String, url: ListenURL)]) throws(FlagError) {
    var options = TLSOptions(.server)
    (options.minVersion, options.maxVersion) = try SecurityConfiguration.versions(flags)
    options.cipherSuites = try SecurityConfiguration.cipherSuites(flags, min: options.minVersion)
    let years = Flag.integer(flags["self-signed-cert-validity"] ?? "1") ?? 0
    guard (1...1_000).contains(years) || !(flags.isOn("auto-tls") || flags.isOn("peer-auto-tls")) else {
      throw FlagError(description: "selfSignedCertValidity is invalid,it should be greater than 0")
    }
    self.years = years
    let secure = urls.filter { $0.url.mode != .plain }
    guard let first = secure.first else {
      warnings = SecurityConfiguration.unused(flags)
      return
    }
    try checkFiles(flags, first)
    func file(_ name: String) -> TLSFile? {
      flags[name].flatMap { $0.isEmpty ? nil : TLSFile(flag: "--\(name)", path: $0) }
    }
    options.certificate = file("cert-file")
    options.key = file("key-file")
    options.trusted = file("trusted-ca-file")
    options.revoked = file("client-crl-file")
    options.hosts = flags.list("client-cert-allowed-hostname") ?? []
    options.commonNames = flags.list("client-cert-allowed-cn") ?? []
    options.verifies = options.trusted != nil
    self.options = options
    warnAboutPlaintext(flags, urls)
  }

  private static let files = [
    "cert-file", "key-file", "client-cert-auth", "trusted-ca-file", "client-crl-file", "client-cert-allowed-hostname",
    "client-cert-allowed-cn", "auto-tls",
  ]

  /// If no URL uses TLS, the TLS flags guarantee nothing, so they only cause warnings.
  private static func unused(_ flags: FlagValues) -> [FlagValues.Warning] {
    files.filter { flags.isSet($0) }.map {
      FlagValues.Warning(
        message: "flag has no effect", name: "--\($0)", why: "no client URL begins with https:// or unixs://")
    }
  }

  private mutating func checkFiles(_ flags: FlagValues, _ first: (flag: String, url: ListenURL)) throws(FlagError) {
    let certificate = flags["cert-file"] ?? ""
    let key = flags["key-file"] ?? ""
    let requiresClientCertificates = flags.isOn("client-cert-auth")
    if flags.isOn("auto-tls") {
      isAutomatic = certificate.isEmpty && key.isEmpty
      if !isAutomatic {
        warnings.append(
          FlagValues.Warning(
            message: "ignoring client auto TLS since certs given", name: "--auto-tls", why: "--cert-file is given"))
      }
    }
    guard isAutomatic || !certificate.isEmpty || !key.isEmpty else {
      let url = first.url.texts.last ?? ""
      throw FlagError(
        description: first.flag == "listen-metrics-urls"
          ? "client TLS key/cert (--cert-file, --key-file) must be provided for metrics secure url \(url)"
          : "TLS key/cert (--cert-file, --key-file) must be provided for client url \(url) with HTTPS scheme")
    }
    guard isAutomatic || (!certificate.isEmpty && !key.isEmpty) else {
      throw FlagError(description: "KeyFile and CertFile must both be present[key: \(key), cert: \(certificate)]")
    }
    // etcd would use the system's root CAs, and so admit any client with a publicly issued certificate.
    guard !requiresClientCertificates || !(flags["trusted-ca-file"] ?? "").isEmpty else {
      throw FlagError(
        description: "--client-cert-auth needs --trusted-ca-file, the CA that verifies client certificates")
    }
    let rules = ["client-crl-file", "client-cert-allowed-hostname", "client-cert-allowed-cn"].filter(flags.isSet)
    if let rule = rules.first, (flags["trusted-ca-file"] ?? "").isEmpty {
      throw FlagError(
        description: "--\(rule) needs --trusted-ca-file: without it, client certificates are not requested")
    }
  }

  private mutating func warnAboutPlaintext(_ flags: FlagValues, _ urls: [(flag: String, url: ListenURL)]) {
    for (flag, url) in urls where url.mode != .tls {
      let text = url.texts[0]
      if !isAutomatic {
        warnings.append(
          FlagValues.Warning(
            message: "scheme is http or unix while key and cert files are present; ignoring key and cert files",
            name: "--\(flag)", why: "client-url \(text)"))
      }
      // --trusted-ca-file requires client certificates too, and --auto-tls has no warning above.
      if flags.isOn("client-cert-auth") || (isAutomatic && flags.isSet("trusted-ca-file")) {
        warnings.append(
          FlagValues.Warning(
            message:
              "scheme is http or unix while --client-cert-auth is enabled; ignoring client cert auth for this URL",
            name: "--\(flag)", why: "client-url \(text)"))
      }
    }
  }

  static func versions(_ flags: FlagValues) throws(FlagError) -> (min: TLSVersion, max: TLSVersion?) {
    func version(_ name: String) throws(FlagError) -> TLSVersion? {
      switch flags[name] ?? "" {
      case "": return nil
      case "TLS1.2": return .v1_2
      case "TLS1.3": return .v1_3
      case let other:
        throw FlagError(description: "unexpected TLS version \"\(other)\" (must be one of: TLS1.2, TLS1.3)")
      }
    }
    let min = try version("tls-min-version") ?? .v1_2
    let max = try version("tls-max-version")
    if let max, min > max {
      throw FlagError(description: "min version (TLS1.3) is greater than max version (TLS1.2)")
    }
    return (min, max)
  }

  static func cipherSuites(_ flags: FlagValues, min: TLSVersion) throws(FlagError) -> [CipherSuite] {
    let names = flags.list("cipher-suites") ?? []
    if min == .v1_3, !names.isEmpty {
      throw FlagError(description: "cipher suites cannot be configured when only TLS1.3 is enabled")
    }
    var suites: [CipherSuite] = []
    for name in names {
      guard let suite = CipherSuite(named: name) else {
        throw FlagError(description: "unexpected TLS cipher suite \"\(name)\"")
      }
      guard suite.isAvailable else {
        throw FlagError(description: "cipher suite \"\(name)\" is not available in this OpenSSL")
      }
      suites.append(suite)
    }
    return suites
  }
}
