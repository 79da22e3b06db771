// The settings of one server configuration, from a matrix file or from flags.
import BenchDrivers
import Foundation

extension Setup<ServerName> {
  static let accessNames = ["cacert", "cert", "key", "user", "insecure-skip-tls-verify", "max-write-bytes"]
  static let axisNames = [
    "tls", "auth", "members", "rtt", "leader", "replicas", "endpoint", "reads", "socket", "memory",
  ]

  /// A server that is already running. The default label is its protocol and address.
  init(target settings: Settings, named name: String? = nil) throws {
    if case .scalar(let text?) = settings["target"]?.node, text.contains("@") {
      throw settings.error("target", "must not contain credentials: use 'user'")
    }
    let urls =
      try settings.values("target", "HOST:PORT, separated by commas") { text in
        list(text).allSatisfy { Address($0) != nil } && !list(text).isEmpty ? list(text) : nil
      }?.flatMap { $0 } ?? []
    let protocols = ["etcd": ServerName.etcd, "redis": .redis, "native": .needletail]
    guard let base = try settings.value("protocol", "etcd, redis or native", { protocols[$0] }) else {
      throw settings.error("target", "needs a protocol: etcd, redis or native")
    }
    let addresses = urls.compactMap(Address.init)
    self = Setup(base).renamed(name ?? "\(base.rawValue) at " + addresses.map(\.description).joined(separator: ","))
    server.target = addresses
    server.cacert = try settings.path("cacert")
    server.skipsVerification = try settings.boolean("insecure-skip-tls-verify") ?? false
    server.user = try settings.value("user", "NAME or NAME:PASSWORD") { Credentials($0) }
    server.auth = server.user != nil
    server.maxWriteBytes = try settings.value("max-write-bytes", "a positive size such as 500k or 64MiB", parseBytes)
    // As in etcdctl, TLS settings apply to an address without a scheme.
    let hasTLSSettings = server.cacert != nil || server.skipsVerification || settings.has("cert")
    server.tls = hasTLSSettings || urls.contains { $0.hasPrefix("https://") }
    if server.tls, let plain = urls.first(where: { $0.hasPrefix("http://") }) {
      throw settings.error("target", "has the plaintext address \(plain) together with TLS: use https://")
    }
  }

  /// One configuration for each combination of the axes. An axis with several values becomes part of the name.
  func variants(_ settings: Settings) throws -> [Setup] {
    var all = [self]
    func vary<Value>(_ path: WritableKeyPath<ServerOptions, Value>, _ values: [Value]?, _ name: (Value) -> String) {
      guard let values else { return }
      all = all.flatMap { setup in
        values.map { value in
          var variant = values.count > 1 ? setup.renamed("\(setup.label) \(name(value))") : setup
          variant.server[keyPath: path] = value
          return variant
        }
      }
    }
    if base == .needletailLocal {
      (all[0].server.replicas, all[0].server.reads) = (1, .serializable)
      try all[0].check(settings)
      return all
    }
    if !server.isTarget, base != .floor {
      let tls = try settings.values("tls", "yes or no", parseBoolean)
      if hasCertificateFlags, tls?.contains(false) == true {
        throw settings.error("tls", "cannot be off for '\(label)', whose flags name a certificate")
      }
      let sums = "a number from 1 to \(Topology.membersMax), or a sum such as 2+1 of at most \(Topology.membersMax)"
      vary(\.topology.sites, try settings.values("members", sums, Topology.sites)) {
        counted(Topology.sum($0), "member")
      }
      vary(\.topology.rtt, try settings.values("rtt", RoundTrips.expected, RoundTrips.init)) { "rtt \($0)" }
      vary(\.topology.leader, try settings.values("leader", "a site such as a", Site.init(name:))) {
        "leader \($0 ?? Site(0))"
      }
      vary(\.replicas, try settings.counts("replicas", 0...7)) { $0 == 0 ? "direct" : counted("\($0)", "replica") }
      vary(\.tls, hasCertificateFlags ? [true] : tls) { $0 ? "TLS" : "plaintext" }
      vary(\.auth, try settings.values("auth", "yes or no", parseBoolean)) { $0 ? "auth" : "no auth" }
      vary(\.endpoint, try settings.values("endpoint", MemberChoice.expected, MemberChoice.init)) {
        // `a` or `leader a leader` would not say what is meant.
        Site(name: "\($0)") != nil || settings.has("leader") ? "endpoint \($0)" : "\($0)"
      }
      vary(\.socket, try settings.choices("socket")) { $0 == .tcp ? "TCP" : "Unix socket" }
      vary(\.memory, try settings.values("memory", "a size such as 256MiB", parseBytes)) { readable(bytes: $0 ?? 0) }
    }
    if base.isEtcdCompatible { vary(\.reads, try settings.choices("reads")) { $0.rawValue } }
    if all.contains(where: \.server.tls) {
      vary(\.cert, try settings.path("cert").map { [$0] }) { _ in "" }
      vary(\.key, try settings.path("key").map { [$0] }) { _ in "" }
    }
    for variant in all { try variant.check(settings) }
    try Self.checkTopologies(all, settings)
    return all
  }

  private func check(_ settings: Settings) throws {
    if server.members > 1, !base.isEtcdCompatible {
      throw settings.error("members", "applies only to needletail and etcd, not to \(base.rawValue)")
    }
    if server.replicas > 0, !base.isEtcdCompatible {
      throw settings.error("replicas", "applies only to needletail and etcd, not to \(base.rawValue)")
    }
    if server.replicas > 0, hasCertificateFlags {
      throw settings.error("replicas", "needs a generated certificate: replace the TLS flags of '\(label)' with 'tls'")
    }
    // All connections of a load share one token.
    if server.replicas > 1, server.auth {
      throw settings.error("replicas", "must be 0 or 1 with 'auth': a token is valid at one replica only")
    }
    if server.socket == .unix, server.tls || server.replicas == 0 && [.etcd, .etcd2].contains(base) {
      throw settings.error("socket", "unix needs needletail, a replica, redis or valkey, without TLS")
    }
    if words.contains(where: { ["--client-cert-auth", "--client-cert-auth=true"].contains($0) }), server.tls,
      server.cert == nil
    {
      throw settings.error("cert", "and key are missing: '\(label)' requires a client certificate")
    }
    if (server.cert == nil) != (server.key == nil) { throw settings.error("cert", "and key must be given together") }
  }
}
