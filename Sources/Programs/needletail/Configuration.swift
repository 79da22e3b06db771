// The server's configuration: the options that single flags set, and the settings that depend on several flags.
import NeedletailFrontend
import NeedletailServer
import NeedletailTransport

struct Configuration {
  private(set) var options: ServerOptions
  let usesDefaultDataDirectory: Bool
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
  let log: LogConfiguration
  /// The value of --max-request-bytes, which may exceed the effective limit.
  let configuredRequestBytes: Int

  var name: String { options.node.member.name }
  var dataDirectory: String { options.node.dataDirectory }
  var walDirectory: String? { options.node.walDirectory }
  /// Configuration errors that stop a new member. A member that already has data may have run with them for a long
  /// time, so it only logs warnings.
  var objections: [String] { users.objections + cluster.objections }

  /// A log entry must fit into a WAL segment of 64 MiB.
  static let requestBytesCeiling = 60 << 20
  static let requestBytesRecommended = 10 << 20

  init(_ flags: FlagValues) throws(FlagError) {
    options = try flags.options()
    options.plan.name = options.node.member.name
    options.node.dataDirectory = flags[.dataDir] ?? "./\(options.plan.name).needletail"
    usesDefaultDataDirectory = flags[.dataDir] == nil
    options.node.walDirectory = flags.isSet(.walDir) ? flags[.walDir] : nil
    clientAddresses = try Configuration.addresses(flags, .listenClientURLs)
    httpAddresses = try Configuration.addresses(flags, .listenClientHTTPURLs)
    metricsAddresses = try Configuration.addresses(flags, .listenMetricsURLs)
    security = try SecurityConfiguration(
      flags,
      urls: clientAddresses.map { (.listenClientURLs, $0) } + httpAddresses.map { (.listenClientHTTPURLs, $0) }
        + metricsAddresses.map { (.listenMetricsURLs, $0) })
    users = try UserConfiguration(flags, &options.node.users)
    replica = try ReplicaSetup(flags, clientURLs: clientAddresses + httpAddresses, options.node.users)
    // A replica must store whatever its upstream has.
    if replica != nil { options.node.quota.configuredBytes = -1 }
    advertisedURLs = flags[.advertiseClientURLs].map(FlagValues.parts)
    log = try LogConfiguration(flags)
    options.http.showsHandlingTimes = flags[.metrics] == "extensive"
    options.features = FeatureGates.features(flags.isOn)
    options.node.autoCompaction.mode = try flags.autoCompaction()
    cluster = try ClusterConfiguration(flags, &options.plan)
    options.node.comparison.raisesAlarm = flags[.corruptCheckTime] != nil
    configuredRequestBytes = options.node.requestLimit
    options.http.browsers.ownNames = ownNames
    deriveLimits(flags)
    try deriveTimeouts()
    try checkAddresses()
  }

  private var ownNames: [String] {
    let advertised = ((advertisedURLs ?? []) + options.plan.peerURLs).compactMap { ListenURL($0) }
    return (clientAddresses + httpAddresses + metricsAddresses + advertised).compactMap {
      if case .tcp(let host, _) = $0.address { host.lowercased() } else { nil }
    }
  }

  private mutating func deriveLimits(_ flags: FlagValues) {
    let requestBytes = min(configuredRequestBytes, Configuration.requestBytesCeiling)
    options.node.requestLimit = requestBytes
    // As in etcd, a gRPC message may exceed the request limit by this overhead.
    options.http2.messageBytes = requestBytes + 512 << 10
    // The largest request must fit as JSON, in a buffer that grows by doubling.
    if flags[.maxClientBufferBytes] == nil {
      options.clientBufferBytes = max(options.clientBufferBytes, 6 * requestBytes)
    }
    if flags[.maxConcurrentStreams] != nil { options.http.places = GatewayPermits(Int(options.http2.streams)) }
    if options.connectionsMax > 0 {
      options.reactors.limits.connections = (options.connectionsMax - 1) / options.reactors.count + 1
    }
  }

  private mutating func deriveTimeouts() throws(FlagError) {
    let (heartbeat, election) = (options.node.consensus.heartbeat_ms, options.node.consensus.election_ms)
    guard election >= 5 * heartbeat else {
      throw FlagError(
        description: "--election-timeout[\(election)ms] should be at least as 5 times as "
          + "--heartbeat-interval[\(heartbeat)ms]")
    }
    guard election <= 50_000 else {
      throw FlagError(
        description: "--election-timeout[\(election)ms] is too long, and should be set less than 50000ms")
    }
    // As in etcd, the minimum lease TTL is 1.5 election timeouts, rounded up to seconds.
    let ticks = 3 * (election / heartbeat) / 2
    options.node.consensus.leases.ttlMin = Int64((ticks * heartbeat + 999) / 1_000)
    // etcd's formula: 5 s for the disk, plus two election timeouts.
    options.node.consensus.requestTimeout_ms = 5_000 + 2 * Int(election)
  }

  private static func addresses(_ flags: FlagValues, _ flag: Flag) throws(FlagError) -> [ListenURL] {
    var addresses: [ListenURL] = []
    for part in flags.list(flag) {
      guard let url = ListenURL(part) else {
        throw FlagError(
          description:
            "\(flag): invalid URL '\(part)': expected http://host:port, https://host:port, unix://path or "
            + "unixs://path")
      }
      guard let known = addresses.firstIndex(where: { $0.address == url.address }), !url.address.isAnyPort else {
        addresses.append(url)
        continue
      }
      if addresses[known].mode != url.mode { addresses[known].mode = .both }
    }
    guard !addresses.isEmpty || flag != .listenClientURLs else {
      throw FlagError(description: "\(flag) must not be empty")
    }
    return addresses
  }

  /// A connection's role is derived from its port or path alone, so listeners with different roles must not share one.
  private func checkAddresses() throws(FlagError) {
    for (flag, addresses) in [(Flag.listenMetricsURLs, metricsAddresses), (.listenClientHTTPURLs, httpAddresses)] {
      for address in addresses where clientAddresses.contains(where: { $0.sharesPortOrPath(with: address) }) {
        throw FlagError(
          description: "\(flag): \(address.texts[0]) uses the same port or path as --listen-client-urls")
      }
    }
    for address in metricsAddresses where httpAddresses.contains(where: { $0.sharesPortOrPath(with: address) }) {
      throw FlagError(
        description:
          "--listen-metrics-urls: \(address.texts[0]) uses the same port or path as --listen-client-http-urls")
    }
  }
}

extension ListenAddress {
  /// Port 0 lets the kernel choose, so two such addresses get different ports.
  fileprivate var isAnyPort: Bool { if case .tcp(_, 0) = self { true } else { false } }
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
