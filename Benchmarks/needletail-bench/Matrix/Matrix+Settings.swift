// The settings that a matrix file and the flags have in common. Each function overrides only what is given.
import BenchDrivers
import Foundation

extension Matrix {
  static func rate(_ text: String) -> Double? { parseCount(text, 1...10_000_000).map(Double.init) }

  static func seconds(_ settings: Settings) throws -> Double? {
    try settings.value("seconds", "a duration of up to 600s") { parseSeconds($0).flatMap { $0 <= 600 ? $0 : nil } }
  }

  /// The context for the error about an unsupported setting of `records`.
  var recordsContext: String {
    servers.isEmpty && records.source == .generated ? "for engines" : "for records that are not generated"
  }

  mutating func readRecords(_ settings: Settings) throws {
    if !servers.isEmpty {
      records.prefix = try settings.value("prefix", "a key prefix") { $0 } ?? records.prefix
    }
    if !servers.isEmpty, try settings.boolean("existing") == true {
      records.source = .existing
    } else if let path = try settings.path("data-file") {
      records.source = .file(path)
    }
    if case .file = records.source { return }
    records.counts = try settings.counts("n", 1...400_000_000)?.map(UInt64.init) ?? records.counts
    guard records.source == .generated else { return }
    records.shapes = try settings.choices("shape") ?? records.shapes
    records.keySizes =
      try settings.values("key-size", "a size from 8 to 64 KiB") {
        parseBytes($0).flatMap { (RecordShape.numberLength...Dataset.keySizeMax).contains($0) ? $0 : nil }
      } ?? records.keySizes
    let sizes = "a size from 1 to 1 MiB, or sizes with weights such as 100:90/10k:10"
    records.valueSizes = try settings.values("value-size", sizes, ValueSizes.init(parsing:)) ?? records.valueSizes
  }

  mutating func readWorkloads(_ settings: Settings) throws {
    let known =
      servers.isEmpty ? EngineTests.names + YCSBMatrix.testNames : ServerWorkload.names + ScenarioMatrix.testNames
    let field = settings.has("tests") ? "tests" : "test"
    if let named = try settings.values(field, "a list of tests", { $0 }) {
      if let test = named.first(where: { !known.contains($0) }) {
        let place = settings.place(field).prefix { $0 != ":" }
        throw BenchError("\(place): unknown test '\(test)'; expected one of " + known.joined(separator: ", "))
      }
      (tests, workloadFile) = (named, nil)
    }
    if let path = try settings.path("workload-file") {
      workloadFile = try YCSBFile(path: path)
      warnings += workloadFile?.warnings ?? []
      if let line = workloadFile?.operationsLine, !servers.isEmpty {
        warnings.append("\(path), line \(line): operationcount has no effect: a server is measured for 'seconds'")
      }
      if !settings.has(field) { tests = [] }
    }
    guard !servers.isEmpty else {
      if tests.isEmpty, workloadFile == nil { tests = EngineTests.usual(inMatrix: true) }
      if hasYCSBWorkloads {
        operations =
          try settings.value("operations", "a number from 1k to 100M") { parseCount($0, YCSBMatrix.counts) }
          ?? operations
      }
      return
    }
    let isReadOnly = records.source == .existing || servers.contains { $0.base == .floor }
    if tests.isEmpty, workloadFile == nil { tests = isReadOnly ? ["get"] : ["get", "put"] }
    if workloads.contains(where: { $0.limit != nil }) { limits = try settings.counts("limit", 1...1_000_000) ?? limits }
    if !tests.contains("multiget") { distributions = try settings.choices("distribution") ?? distributions }
    guard let seconds = try Self.seconds(settings) else { return }
    self.seconds = seconds
    for i in loads.indices { loads[i].seconds = nil }
  }
}

extension Matrix.Load {
  mutating func readCache(_ settings: Settings) throws {
    isCold = try settings.values("cache", "warm or cold") { ["warm": false, "cold": true][$0] } ?? isCold
  }

  mutating func readRates(_ settings: Settings) throws {
    guard let entry = settings["rates"] else { return }
    let expected = entry.line == nil ? "a rate in requests/s" : "auto, or a list of rates in requests/s"
    rates = entry.node == .scalar("auto") ? nil : try settings.values("rates", expected, Matrix.rate)
  }

  mutating func read(_ settings: Settings) throws {
    clientThreads = try settings.counts("client-threads", 1...256) ?? clientThreads
    try readCache(settings)
    backgrounds = try BackgroundLoad.combinations(settings) ?? backgrounds
    interval = try settings.value("interval", "a duration such as 100ms or 1s", parseSeconds) ?? interval
    let kinds = ServerEvent.Kind.allCases.map { $0.rawValue + "@10s" }.joined(separator: ", ")
    events = try settings.values("events", "a list such as \(kinds)", ServerEvent.init) ?? events
  }
}

extension Setup<ServerName> {
  static let accessNames = ["cacert", "cert", "key", "user", "insecure-skip-tls-verify", "max-write-bytes"]
  static let axisNames = ["tls", "auth", "members", "replicas", "endpoint", "reads", "socket", "memory"]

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
      vary(\.members, try settings.counts("members", 1...7)) { $0 == 1 ? "1 member" : "\($0) members" }
      vary(\.replicas, try settings.counts("replicas", 0...7)) { $0 == 0 ? "direct" : counted("\($0)", "replica") }
      vary(\.tls, hasCertificateFlags ? [true] : tls) { $0 ? "TLS" : "plaintext" }
      vary(\.auth, try settings.values("auth", "yes or no", parseBoolean)) { $0 ? "auth" : "no auth" }
      vary(\.endpoint, try settings.choices("endpoint")) { $0.rawValue }
      vary(\.socket, try settings.choices("socket")) { $0 == .tcp ? "TCP" : "Unix socket" }
      vary(\.memory, try settings.values("memory", "a size such as 256MiB", parseBytes)) { readable(bytes: $0 ?? 0) }
    }
    if base.isEtcdCompatible { vary(\.reads, try settings.choices("reads")) { $0.rawValue } }
    if all.contains(where: \.server.tls) {
      vary(\.cert, try settings.path("cert").map { [$0] }) { _ in "" }
      vary(\.key, try settings.path("key").map { [$0] }) { _ in "" }
    }
    for variant in all { try variant.check(settings) }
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
    if server.members == 1, server.endpoint == .follower {
      throw settings.error("endpoint", "follower needs more than 1 member")
    }
    if words.contains(where: { ["--client-cert-auth", "--client-cert-auth=true"].contains($0) }), server.tls,
      server.cert == nil
    {
      throw settings.error("cert", "and key are missing: '\(label)' requires a client certificate")
    }
    if (server.cert == nil) != (server.key == nil) { throw settings.error("cert", "and key must be given together") }
  }
}
