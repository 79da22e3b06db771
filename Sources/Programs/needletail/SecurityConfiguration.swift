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
  init(_ flags: FlagValues, urls: [(flag: Flag, url: ListenURL)]) throws(FlagError) {
    var options = TLSOptions(.server)
    (options.minVersion, options.maxVersion) = try SecurityConfiguration.versions(flags)
    options.cipherSuites = try SecurityConfiguration.cipherSuites(flags, min: options.minVersion)
    let years = Flag.integer(flags.text(.selfSignedCertValidity)) ?? 0
    guard (1...1_000).contains(years) || !(flags.isOn(.autoTLS) || flags.isOn(.peerAutoTLS)) else {
      throw FlagError(description: "selfSignedCertValidity is invalid,it should be greater than 0")
    }
    self.years = years
    let secure = urls.filter { $0.url.mode != .plain }
    if secure.allSatisfy({ $0.flag == .listenMetricsURLs }),
      let flag = FlagTable.clientRestrictions.first(where: flags.isSet)
    {
      throw FlagError(
        description: "\(flag) would be ignored, because no client URL begins with https:// or unixs://: "
          + "change --listen-client-urls, or remove the setting")
    }
    guard let first = secure.first else {
      warnings = SecurityConfiguration.unused(flags)
      return
    }
    try checkFiles(flags, first)
    options.certificate = flags.file(.certFile)
    options.key = flags.file(.keyFile)
    options.trusted = flags.file(.trustedCAFile)
    options.revoked = flags.file(.clientCRLFile)
    options.hosts = flags.list(.clientCertAllowedHostname)
    options.commonNames = flags.list(.clientCertAllowedCN)
    options.verifies = options.trusted != nil
    self.options = options
    warnAboutPlaintext(flags, urls)
  }

  private static let files: [Flag] = [.certFile, .keyFile, .trustedCAFile, .autoTLS]

  /// If no URL uses TLS, the TLS flags guarantee nothing, so they only cause warnings.
  private static func unused(_ flags: FlagValues) -> [FlagValues.Warning] {
    files.filter { flags.isSet($0) }.map {
      FlagValues.Warning(
        message: "flag has no effect", name: "\($0)", why: "no client URL begins with https:// or unixs://")
    }
  }

  private mutating func checkFiles(_ flags: FlagValues, _ first: (flag: Flag, url: ListenURL)) throws(FlagError) {
    let certificate = flags.text(.certFile)
    let key = flags.text(.keyFile)
    let requiresClientCertificates = flags.isOn(.clientCertAuth)
    if flags.isOn(.autoTLS) {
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
        description: first.flag == .listenMetricsURLs
          ? "client TLS key/cert (--cert-file, --key-file) must be provided for metrics secure url \(url)"
          : "TLS key/cert (--cert-file, --key-file) must be provided for client url \(url) with HTTPS scheme")
    }
    guard isAutomatic || (!certificate.isEmpty && !key.isEmpty) else {
      throw FlagError(description: "KeyFile and CertFile must both be present[key: \(key), cert: \(certificate)]")
    }
    // etcd would use the system's root CAs, and so admit any client with a publicly issued certificate.
    guard !requiresClientCertificates || !flags.text(.trustedCAFile).isEmpty else {
      throw FlagError(
        description: "--client-cert-auth needs --trusted-ca-file, the CA that verifies client certificates")
    }
    if let rule = FlagTable.clientRestrictions.first(where: flags.isSet), flags.text(.trustedCAFile).isEmpty {
      throw FlagError(
        description: "\(rule) needs --trusted-ca-file: without it, client certificates are not requested")
    }
  }

  private mutating func warnAboutPlaintext(_ flags: FlagValues, _ urls: [(flag: Flag, url: ListenURL)]) {
    for (flag, url) in urls where url.mode != .tls {
      let text = url.texts[0]
      if !isAutomatic {
        warnings.append(
          FlagValues.Warning(
            message: "scheme is http or unix while key and cert files are present; ignoring key and cert files",
            name: "\(flag)", why: "client-url \(text)"))
      }
      // --trusted-ca-file requires client certificates too, and --auto-tls has no warning above.
      if flags.isOn(.clientCertAuth) || (isAutomatic && flags.isSet(.trustedCAFile)) {
        warnings.append(
          FlagValues.Warning(
            message:
              "scheme is http or unix while --client-cert-auth is enabled; ignoring client cert auth for this URL",
            name: "\(flag)", why: "client-url \(text)"))
      }
    }
  }

  static func versions(_ flags: FlagValues) throws(FlagError) -> (min: TLSVersion, max: TLSVersion?) {
    func version(_ flag: Flag) throws(FlagError) -> TLSVersion? {
      switch flags.text(flag) {
      case "": return nil
      case "TLS1.2": return .v1_2
      case "TLS1.3": return .v1_3
      case let other:
        throw FlagError(description: "unexpected TLS version \"\(other)\" (must be one of: TLS1.2, TLS1.3)")
      }
    }
    let min = try version(.tlsMinVersion) ?? .v1_2
    let max = try version(.tlsMaxVersion)
    if let max, min > max {
      throw FlagError(description: "min version (TLS1.3) is greater than max version (TLS1.2)")
    }
    return (min, max)
  }

  static func cipherSuites(_ flags: FlagValues, min: TLSVersion) throws(FlagError) -> [CipherSuite] {
    let names = flags.list(.cipherSuites)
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

extension FlagValues {
  /// Nil if the flag is not given, or is empty.
  func file(_ flag: Flag) -> TLSFile? { isSet(flag) ? TLSFile(flag: "\(flag)", path: text(flag)) : nil }
}
