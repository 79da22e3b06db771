// The server's configuration, parsed and validated from the flags.
import Glibc
import Logging
import NeedletailBackend
import NeedletailMessages
import NeedletailTransport
import NeedletailFrontend
import NeedletailServer
import NeedletailServices
import NeedletailThreads
import NeedletailWAL

struct Configuration {
  let name: String
  let dataDirectory: String
  let usesDefaultDataDirectory: Bool
  let walDirectory: String?
  let clientAddresses: [ListenURL]
  /// Addresses that serve only HTTP/1. If there are any, the client addresses do not serve it.
  let httpAddresses: [ListenURL]
  let metricsAddresses: [ListenURL]
  let security: SecurityConfiguration
  let users: UserConfiguration
  /// If nil, the client addresses are advertised.
  let advertisedURLs: [String]?
  let cluster: ClusterConfiguration
  /// Nil for a member.
  let replica: ReplicaSetup?
  /// Configuration errors that stop a new member. A member that already has data may have run with them for a long
  /// time, so it only logs warnings.
  let objections: [String]
  let log: LogConfiguration
  let http: HTTPOptions
  let http2: HTTP2Limits
  let autoCompaction: AutoCompactionOptions.Mode
  let configuredRequestBytes: Int
  let requestBytesMax: Int
  let txnOperationsMax: Int
  let servesV2: Bool
  let checkpointBytes: Int
  /// With 0, the number of entries does not trigger a checkpoint.
  let checkpointEntries: Int
  let slack: Double
  let slowRequest_ms: UInt64
  let slowApply_ms: UInt64
  let compactionBatch: Int
  let leaseTTLMin: Int64
  /// The time after which a write with an unknown outcome gets a timeout response.
  let requestTimeout_ms: Int
  let reactors: Int
  let reactorKind: ReactorKind
  let busyPoll_ns: UInt64
  let balancing: Balancing
  let walPath: WALOptions.Path
  let walGroupBytes: Int
  let walDepth: Int
  let pageBytes: Int
  let searchesOneByOne: Bool
  let connectionsMax: Int?
  /// The connection limit per client address. 0 means no limit.
  let connectionsPerAddress: Int
  let stop_ms: Int32
  let scrubRate_mib: Int
  let warmsCache: Bool
  let hugePages: HugePages.Setting
  let quotaBytes: Int64
  let watchProgress_ms: UInt64
  /// The buffer limits for all clients together: one for requests and responses, and one for watch events.
  let clientBufferBytes: Int
  let watchBufferBytes: Int

  init(_ flags: FlagValues) throws(FlagError) {
    name = flags["name"] ?? "default"
    dataDirectory = flags["data-dir"] ?? "./\(name).needletail"
    usesDefaultDataDirectory = flags["data-dir"] == nil
    walDirectory = flags["wal-dir"].flatMap { $0.isEmpty ? nil : $0 }
    clientAddresses =
      try Configuration.addresses("listen-client-urls", flags["listen-client-urls"]) ?? [ListenURL(.standard)]
    httpAddresses = try Configuration.addresses("listen-client-http-urls", flags["listen-client-http-urls"]) ?? []
    metricsAddresses = try Configuration.addresses("listen-metrics-urls", flags["listen-metrics-urls"]) ?? []
    security = try SecurityConfiguration(
      flags,
      urls: clientAddresses.map { ("listen-client-urls", $0) } + httpAddresses.map { ("listen-client-http-urls", $0) }
        + metricsAddresses.map { ("listen-metrics-urls", $0) })
    var objections: [String] = []
    users = try Configuration.users(flags, &objections)
    replica = try ReplicaSetup(flags, clientURLs: clientAddresses + httpAddresses, users.options)
    advertisedURLs = flags.list("advertise-client-urls")
    log = try LogConfiguration(flags)
    http = try Configuration.http(flags)
    txnOperationsMax = try flags.integer("max-txn-ops", in: 1...1 << 20) ?? 128
    servesV2 = flags.isOn("enable-v2")
    autoCompaction = try flags.autoCompaction()
    configuredRequestBytes = try flags.integer("max-request-bytes", in: 1...Int.max) ?? 1_572_864
    requestBytesMax = min(configuredRequestBytes, Configuration.requestBytesCeiling)
    http2 = try Configuration.http2(flags, requestBytes: requestBytesMax)
    checkpointBytes = (try flags.integer("checkpoint-mib", in: 1...1 << 20) ?? 64) << 20
    // With more than 100% slack, the file would qualify for shrinking.
    slack = Double(try flags.integer("experimental-backend-slack-percent", in: 0...100) ?? 0) / 100
    checkpointEntries = try flags.integer("snapshot-count", in: 0...Int.max) ?? 0
    slowRequest_ms = try flags.milliseconds("warning-unary-request-duration") ?? 300
    slowApply_ms = try flags.milliseconds("warning-apply-duration") ?? 100
    compactionBatch = try flags.integer("compaction-batch-limit", in: 1...1 << 30) ?? 1_000
    let election = try Configuration.electionTimeout(flags)
    leaseTTLMin = election.leaseTTLMin
    // etcd's formula: 5 s for the disk, plus two election timeouts.
    requestTimeout_ms = 5_000 + 2 * election.timeout_ms
    cluster = try ClusterConfiguration(
      flags, name: name, heartbeat_ms: election.heartbeat_ms, election_ms: election.timeout_ms)
    self.objections = objections + cluster.objections
    reactors = try flags.integer("reactors", in: 1...64) ?? min(Processors.count, 32)
    reactorKind = try flags.choice("reactor", ReactorKind.self) ?? .auto
    let pollText = flags["busy-poll"] ?? "0"
    guard let busyPoll = GoDuration(pollText)?.nanoseconds, (0...1_000_000).contains(busyPoll) else {
      throw FlagError(description: "--busy-poll takes a duration from 0 to 1ms, such as 50us, not '\(pollText)'")
    }
    balancing = try flags.choice("experimental-balancing", Balancing.self) ?? .load
    busyPoll_ns = UInt64(busyPoll)
    walPath = try flags.choice("wal-io", WALOptions.Path.self) ?? .auto
    walGroupBytes = (try flags.integer("experimental-wal-group-kib", in: 4...32 << 10) ?? 1_024) << 10
    guard walGroupBytes % 4_096 == 0 else {
      throw FlagError(description: "--experimental-wal-group-kib must be a multiple of 4")
    }
    walDepth = try flags.integer("experimental-wal-depth", in: 1...64) ?? 4
    pageBytes = try flags.integer("experimental-page-size", in: 4_096...65_536) ?? 4_096
    guard pageBytes.nonzeroBitCount == 1 else {
      throw FlagError(description: "--experimental-page-size must be a power of two")
    }
    searchesOneByOne = try flags.choice("experimental-head-search", HeadSearch.self) == .scalar
    connectionsMax = try flags.integer("max-connections", in: 1...1 << 20)
    connectionsPerAddress = try flags.integer("max-connections-per-address", in: 0...1 << 20) ?? 0
    warmsCache = flags["experimental-warm-cache"] == nil || flags.isOn("experimental-warm-cache")
    hugePages = try flags.choice("huge-pages", HugePages.Setting.self) ?? .auto
    scrubRate_mib = try flags.integer("experimental-scrub-rate", in: 0...1 << 20) ?? 8
    // A replica must store whatever its upstream has.
    quotaBytes = replica != nil ? -1 : Int64(try flags.integer("quota-backend-bytes", in: Int.min...Int.max) ?? 0)
    watchProgress_ms = try flags.milliseconds("watch-progress-notify-interval") ?? 600_000
    let memory = Int(clamping: MemoryLimit.forAllocation)
    // The largest request must fit as JSON, in a buffer that grows by doubling.
    clientBufferBytes =
      try flags.integer("max-client-buffer-bytes", in: 1 << 20...1 << 40)
      ?? min(max(memory / 16, Configuration.bufferBytesMin, 6 * requestBytesMax), Configuration.clientBufferBytesMax)
    watchBufferBytes =
      try flags.integer("max-watch-buffer-bytes", in: 1 << 20...1 << 40)
      ?? min(max(memory / 16, Configuration.bufferBytesMin), Configuration.watchBufferBytesMax)
    stop_ms = Int32(try flags.integer("stop-timeout", in: 0...3_600_000) ?? 5_000)
    try checkAddresses()
  }

  /// A log entry must fit into a WAL segment of 64 MiB.
  static let requestBytesCeiling = 60 << 20
  static let requestBytesRecommended = 10 << 20

  /// The bounds on the default buffer limits, which are a sixteenth of the memory that this process may use.
  static let bufferBytesMin = 16 << 20
  static let clientBufferBytesMax = 512 << 20
  static let watchBufferBytesMax = 256 << 20

  private static func users(_ flags: FlagValues, _ objections: inout [String]) throws(FlagError) -> UserConfiguration {
    do { return try UserConfiguration(flags) } catch {
      // An invalid JWT configuration must not fall back to simple tokens.
      guard flags["auth-token"]?.hasPrefix("jwt") == false else { throw error }
      objections.append("\(error.description): use simple, which is the default, or jwt")
      return try UserConfiguration(flags.without("auth-token"))
    }
  }

  private static func addresses(_ flag: String, _ text: String?) throws(FlagError) -> [ListenURL]? {
    guard let text else { return nil }
    var addresses: [ListenURL] = []
    for part in FlagValues.parts(text) {
      guard let url = ListenURL(part) else {
        throw FlagError(
          description:
            "--\(flag): invalid URL '\(part)': expected http://host:port, https://host:port, unix://path or "
            + "unixs://path")
      }
      guard let known = addresses.firstIndex(where: { $0.address == url.address }), !url.address.isAnyPort else {
        addresses.append(url)
        continue
      }
      if addresses[known].mode != url.mode { addresses[known].mode = .both }
    }
    guard !addresses.isEmpty || flag != "listen-client-urls" else {
      throw FlagError(description: "--\(flag) must not be empty")
    }
    return addresses
  }

  /// A connection's role is derived from its port or path alone, so listeners with different roles must not share one.
  private func checkAddresses() throws(FlagError) {
    for (flag, addresses) in [("listen-metrics-urls", metricsAddresses), ("listen-client-http-urls", httpAddresses)] {
      for address in addresses where clientAddresses.contains(where: { $0.sharesPortOrPath(with: address) }) {
        throw FlagError(
          description: "--\(flag): \(address.texts[0]) uses the same port or path as --listen-client-urls")
      }
    }
    for address in metricsAddresses where httpAddresses.contains(where: { $0.sharesPortOrPath(with: address) }) {
      throw FlagError(
        description:
          "--listen-metrics-urls: \(address.texts[0]) uses the same port or path as --listen-client-http-urls")
    }
  }

  private static func http(_ flags: FlagValues) throws(FlagError) -> HTTPOptions {
    var options = HTTPOptions()
    options.servesGateway = flags["enable-grpc-gateway"].flatMap { Flag.boolean($0) } ?? true
    if let origins = flags.list("cors"), !origins.isEmpty, !origins.contains("*") { options.origins = origins }
    if let hosts = flags.list("host-whitelist"), !hosts.isEmpty, !hosts.contains("*") {
      options.hosts = hosts.map { $0.lowercased() }
    }
    options.showsHandlingTimes = flags["metrics"] == "extensive"
    if let streams = try streams(flags) { options.places = GatewayPermits(streams) }
    return options
  }

  private static func streams(_ flags: FlagValues) throws(FlagError) -> Int? {
    try flags.integer("max-concurrent-streams", in: 1...Int(UInt32.max))
  }

  private static func http2(_ flags: FlagValues, requestBytes: Int) throws(FlagError) -> HTTP2Limits {
    var limits = HTTP2Limits()
    // As in etcd, a gRPC message may exceed the request limit by this overhead.
    limits.messageBytes = requestBytes + 512 << 10
    if let streams = try streams(flags) { limits.streams = UInt32(clamping: streams) }
    func time(_ name: String, _ standard: UInt64) throws(FlagError) -> UInt64 {
      guard let time = try flags.milliseconds(name, min: 0) else { return standard }
      return time == 0 ? never_ms : time
    }
    limits.pingInterval_ms = try flags.milliseconds("grpc-keepalive-min-time", min: 0) ?? limits.pingInterval_ms
    limits.keepAlive_ms = try time("grpc-keepalive-interval", limits.keepAlive_ms)
    limits.keepAliveTimeout_ms = try time("grpc-keepalive-timeout", limits.keepAliveTimeout_ms)
    return limits
  }

  /// About 35 years.
  private static let never_ms: UInt64 = 1 << 40

  /// Returns the heartbeat interval, the election timeout and the minimum lease TTL. As in etcd, that TTL is 1.5
  /// election timeouts, rounded up to seconds.
  private static func electionTimeout(
    _ flags: FlagValues
  ) throws(FlagError) -> (heartbeat_ms: Int, timeout_ms: Int, leaseTTLMin: Int64) {
    let heartbeat = try flags.integer("heartbeat-interval", in: 1...1 << 30) ?? 100
    let election = try flags.integer("election-timeout", in: 1...1 << 30) ?? 1_000
    guard election >= 5 * heartbeat else {
      throw FlagError(
        description: "--election-timeout[\(election)ms] should be at least as 5 times as "
          + "--heartbeat-interval[\(heartbeat)ms]")
    }
    guard election <= 50_000 else {
      throw FlagError(
        description: "--election-timeout[\(election)ms] is too long, and should be set less than 50000ms")
    }
    let ticks = 3 * (election / heartbeat) / 2
    return (heartbeat, election, Int64((ticks * heartbeat + 999) / 1_000))
  }
}

private enum HeadSearch: String, CaseIterable {
  case auto, scalar
}

extension ListenAddress {
  /// Port 0 lets the kernel choose, so two such addresses get different ports.
  fileprivate var isAnyPort: Bool { if case .tcp(_, 0) = self { true } else { false } }

  static var standard: ListenAddress { .tcp(host: "127.0.0.1", port: 2379) }
}

extension ListenURL {
  /// True if the two URLs have the same port or path, so that their connections cannot be distinguished.
  func sharesPortOrPath(with other: ListenURL) -> Bool {
    switch (address, other.address) {
    case (.tcp(_, let port), .tcp(_, let otherPort)): port == otherPort && port != 0
    case (.unix(let path), .unix(let otherPath)): path == otherPath
    default: false
    }
  }
}
