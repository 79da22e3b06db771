// The peer TLS flags, validated as in etcd.
import NeedletailTLS
import NeedletailTransport

struct PeerSecurityConfiguration: Sendable {
  /// The options for incoming and outgoing peer connections. Nil if no peer URL uses TLS.
  private(set) var sides: (accepting: TLSOptions, dialling: TLSOptions)?
  /// A self-signed certificate is generated at startup, and peers do not verify it.
  private(set) var isAutomatic = false
  /// The source address of an incoming peer connection must match its certificate.
  let checksOrigins: Bool
  private(set) var warnings: [FlagValues.Warning] = []
  /// Why the server must not open a peer port: a restriction of access would be ignored.
  private(set) var objection: String?

  /// `others` holds the advertised peer URLs of this member and of the other initial members.
  init(_ flags: FlagValues, listeners: [ListenURL], others: [String]) throws(FlagError) {
    checksOrigins = !flags.isOn(.peerSkipClientSANVerification)
    objection = flags.peerObjection
    if listeners.allSatisfy({ $0.mode == .plain }), let flag = FlagTable.peerRestrictions.first(where: flags.isSet) {
      objection =
        "\(flag) would be ignored, because no peer URL begins with https:// or unixs://: change --listen-peer-urls, "
        + "or remove the setting"
    }
    let isDefault = flags[.listenPeerURLs] == nil
    warnAboutPlaintext(flags, isDefault ? [ListenURL(ClusterConfiguration.defaultListener)] : listeners)
    let dialsTLS = others.contains { $0.hasPrefix("https:") || $0.hasPrefix("unixs:") }
    guard listeners.contains(where: { $0.mode != .plain }) || dialsTLS else { return }
    let certificate = flags.text(.peerCertFile)
    let key = flags.text(.peerKeyFile)
    let hasFiles = !certificate.isEmpty || !key.isEmpty
    isAutomatic = flags.isOn(.peerAutoTLS) && !hasFiles
    if flags.isOn(.peerAutoTLS), hasFiles {
      warn("ignoring peer auto TLS since certs given", "--peer-auto-tls", "--peer-cert-file is given")
    }
    guard certificate.isEmpty == key.isEmpty else {
      throw FlagError(description: "KeyFile and CertFile must both be present[key: \(key), cert: \(certificate)]")
    }
    if !hasFiles, !isAutomatic, let secure = listeners.first(where: { $0.mode != .plain }) {
      let address = secure.texts.last?.dropFirst("https://".count) ?? ""
      throw FlagError(
        description: "cannot listen on TLS for \(address): KeyFile and CertFile are not presented (--peer-cert-file, "
          + "--peer-key-file)")
    }
    try checkRules(flags)
    sides = try PeerSecurityConfiguration.sides(flags, isAutomatic: isAutomatic)
  }

  private mutating func warn(_ message: String, _ name: String, _ why: String) {
    warnings.append(FlagValues.Warning(message: message, name: name, why: why))
  }

  private mutating func warnAboutPlaintext(_ flags: FlagValues, _ listeners: [ListenURL]) {
    for url in listeners where url.mode == .plain {
      if !flags.text(.peerCertFile).isEmpty || !flags.text(.peerKeyFile).isEmpty {
        warn(
          "scheme is HTTP while key and cert files are present; ignoring key and cert files", "--listen-peer-urls",
          "peer-url \(url.texts[0])")
      }
      if flags.isOn(.peerClientCertAuth) {
        warn(
          "scheme is HTTP while --peer-client-cert-auth is enabled; ignoring client cert auth for this URL",
          "--listen-peer-urls", "peer-url \(url.texts[0])")
      }
      let rules: [Flag] = [
        .peerTrustedCAFile, .peerCRLFile, .peerCertAllowedCN, .peerCertAllowedHostname, .peerAutoTLS,
      ]
      for rule in rules where flags.isSet(rule) {
        warn("flag has no effect on a peer URL without TLS", "\(rule)", "peer-url \(url.texts[0])")
      }
    }
  }

  private mutating func checkRules(_ flags: FlagValues) throws(FlagError) {
    let (certificate, key) = (flags.text(.peerClientCertFile), flags.text(.peerClientKeyFile))
    guard certificate.isEmpty == key.isEmpty else {
      throw FlagError(
        description: "ClientKeyFile and ClientCertFile must both be present or both absent: key: \(key), cert: "
          + "\(certificate)]")
    }
    let names = flags.list(.peerCertAllowedCN)
    let hosts = flags.list(.peerCertAllowedHostname)
    guard names.isEmpty || hosts.isEmpty else {
      throw FlagError(
        description: "AllowedCNs and AllowedHostnames are mutually exclusive (cns=[\(names.joined(separator: " "))], "
          + "hostnames=[\(hosts.joined(separator: " "))])")
    }
    guard flags.text(.peerTrustedCAFile).isEmpty || isAutomatic else { return }
    if let rule = FlagTable.peerRestrictions.first(where: flags.isSet) {
      throw FlagError(
        description: isAutomatic
          ? "\(rule) needs --peer-cert-file and --peer-trusted-ca-file: --peer-auto-tls certificates have no CA"
          : "\(rule) needs --peer-trusted-ca-file, the CA that verifies peer certificates")
    }
    warn(
      isAutomatic ? "peer certificates are not verified" : "peers can connect without a client certificate",
      isAutomatic ? "--peer-auto-tls" : "--peer-trusted-ca-file",
      "any host that can reach the peer port can impersonate a member")
  }

  private static func sides(
    _ flags: FlagValues, isAutomatic: Bool
  ) throws(FlagError) -> (accepting: TLSOptions, dialling: TLSOptions) {
    var accepting = TLSOptions(.server)
    (accepting.minVersion, accepting.maxVersion) = try SecurityConfiguration.versions(flags)
    accepting.cipherSuites = try SecurityConfiguration.cipherSuites(flags, min: accepting.minVersion)
    if !isAutomatic {
      accepting.certificate = flags.file(.peerCertFile)
      accepting.key = flags.file(.peerKeyFile)
      accepting.trusted = flags.file(.peerTrustedCAFile)
      accepting.revoked = flags.file(.peerCRLFile)
      accepting.commonNames = flags.list(.peerCertAllowedCN)
      accepting.hosts = flags.list(.peerCertAllowedHostname)
    }
    accepting.verifies = accepting.trusted != nil
    // Outgoing connections use the same rules as incoming ones.
    var dialling = accepting
    dialling.side = .client
    dialling.verifies = !isAutomatic
    if let certificate = flags.file(.peerClientCertFile), !isAutomatic {
      dialling.certificate = certificate
      dialling.key = flags.file(.peerClientKeyFile)
    }
    return (accepting, dialling)
  }
}
