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

  /// `others` holds the advertised peer URLs of this member and of the other initial members.
  init(_ flags: FlagValues, listeners: [ListenURL], others: [String]) throws(FlagError) {
    checksOrigins = !flags.isOn("peer-skip-client-san-verification")
    let isDefault = flags["listen-peer-urls"] == nil
    warnAboutPlaintext(flags, isDefault ? [ListenURL(ClusterConfiguration.defaultListener)] : listeners)
    let dialsTLS = others.contains { $0.hasPrefix("https:") || $0.hasPrefix("unixs:") }
    guard listeners.contains(where: { $0.mode != .plain }) || dialsTLS else { return }
    let certificate = flags["peer-cert-file"] ?? ""
    let key = flags["peer-key-file"] ?? ""
    let hasFiles = !certificate.isEmpty || !key.isEmpty
    isAutomatic = flags.isOn("peer-auto-tls") && !hasFiles
    if flags.isOn("peer-auto-tls"), hasFiles {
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
      if !(flags["peer-cert-file"] ?? "").isEmpty || !(flags["peer-key-file"] ?? "").isEmpty {
        warn(
          "scheme is HTTP while key and cert files are present; ignoring key and cert files", "--listen-peer-urls",
          "peer-url \(url.texts[0])")
      }
      if flags.isOn("peer-client-cert-auth") {
        warn(
          "scheme is HTTP while --peer-client-cert-auth is enabled; ignoring client cert auth for this URL",
          "--listen-peer-urls", "peer-url \(url.texts[0])")
      }
      let rules = [
        "peer-trusted-ca-file", "peer-crl-file", "peer-cert-allowed-cn", "peer-cert-allowed-hostname", "peer-auto-tls",
      ]
      for rule in rules where flags.isSet(rule) {
        warn("flag has no effect on a peer URL without TLS", "--\(rule)", "peer-url \(url.texts[0])")
      }
    }
  }

  private mutating func checkRules(_ flags: FlagValues) throws(FlagError) {
    let (certificate, key) = (flags["peer-client-cert-file"] ?? "", flags["peer-client-key-file"] ?? "")
    guard certificate.isEmpty == key.isEmpty else {
      throw FlagError(
        description: "ClientKeyFile and ClientCertFile must both be present or both absent: key: \(key), cert: "
          + "\(certificate)]")
    }
    let names = flags.list("peer-cert-allowed-cn") ?? []
    let hosts = flags.list("peer-cert-allowed-hostname") ?? []
    guard names.isEmpty || hosts.isEmpty else {
      throw FlagError(
        description: "AllowedCNs and AllowedHostnames are mutually exclusive (cns=[\(names.joined(separator: " "))], "
          + "hostnames=[\(hosts.joined(separator: " "))])")
    }
    guard (flags["peer-trusted-ca-file"] ?? "").isEmpty || isAutomatic else { return }
    let rules = ["peer-client-cert-auth", "peer-crl-file", "peer-cert-allowed-cn", "peer-cert-allowed-hostname"]
    if let rule = rules.first(where: { flags.isSet($0) }) {
      throw FlagError(
        description: isAutomatic
          ? "--\(rule) needs --peer-cert-file and --peer-trusted-ca-file: --peer-auto-tls certificates have no CA"
          : "--\(rule) needs --peer-trusted-ca-file, the CA that verifies peer certificates")
    }
    warn(
      isAutomatic ? "peer certificates are not verified" : "peers can connect without a client certificate",
      isAutomatic ? "--peer-auto-tls" : "--peer-trusted-ca-file",
      "any host that can reach the peer port can impersonate a member")
  }

  private static func sides(
    _ flags: FlagValues, isAutomatic: Bool
  ) throws(FlagError) -> (accepting: TLSOptions, dialling: TLSOptions) {
    func file(_ name: String) -> TLSFile? {
      flags[name].flatMap { $0.isEmpty ? nil : TLSFile(flag: "--\(name)", path: $0) }
    }
    var accepting = TLSOptions(.server)
    (accepting.minVersion, accepting.maxVersion) = try SecurityConfiguration.versions(flags)
    accepting.cipherSuites = try SecurityConfiguration.cipherSuites(flags, min: accepting.minVersion)
    if !isAutomatic {
      accepting.certificate = file("peer-cert-file")
      accepting.key = file("peer-key-file")
      accepting.trusted = file("peer-trusted-ca-file")
      accepting.revoked = file("peer-crl-file")
      accepting.commonNames = flags.list("peer-cert-allowed-cn") ?? []
      accepting.hosts = flags.list("peer-cert-allowed-hostname") ?? []
    }
    accepting.verifies = accepting.trusted != nil
    // Outgoing connections use the same rules as incoming ones.
    var dialling = accepting
    dialling.side = .client
    dialling.verifies = !isAutomatic
    if let certificate = file("peer-client-cert-file"), !isAutomatic {
      dialling.certificate = certificate
      dialling.key = file("peer-client-key-file")
    }
    return (accepting, dialling)
  }
}
