// The server process: signals, the startup and shutdown order, and the exit status.
//
// The main thread starts everything and then waits for signals. Once a second it samples the metrics that a scrape must
// not block on.
import CNeedletail
import CProcessor
import Glibc
import Logging
import NeedletailBackend
import NeedletailFrontend
import NeedletailMember
import NeedletailServer
import NeedletailServices
import NeedletailSystem
import NeedletailTransport

struct ServerProcess {
  let configuration: Configuration
  let logger: Logger
  private var options: ServerOptions { configuration.options }

  /// Runs until a signal. Returns the process's exit status.
  func run() -> Int32 {
    var signals = sigset_t()
    ServerProcess.blockSignals(&signals)
    do throws(ServerError) { return try serve(&signals) } catch {
      logger.critical("cannot serve: \(error)")
      return 1
    }
  }

  private func serve(_ signals: inout sigset_t) throws(ServerError) -> Int32 {
    logger.info(
      "starting",
      metadata: [
        "name": "\(configuration.name)", "data-dir": "\(configuration.dataDirectory)", "version": "\(Version.program)",
        "reactors": .number(options.reactors.count),
      ])
    if options.headSearch == .scalar, nt_search_one_by_one(1) == 0 {
      logger.warning("--experimental-head-search has no effect: this CPU supports only one search method")
    }
    HugePages.processSetting = options.hugePages
    try DescriptorBudget.prepare(reactors: options.reactors.count)
    for warning in configuration.security.warnings + configuration.cluster.security.warnings
      + configuration.users.warnings
    { warning.log(logger) }
    let security = try ServerSecurity(configuration, logger)
    let memberSecurity = try MemberSecurity(configuration, logger)
    var replica = configuration.replica
    let isNew = !DataDirectory.isMade(configuration.dataDirectory)
    if isNew, replica?.awaitUpstream(logger, pause: { ServerProcess.pause(ms: 500, &signals) }) == false { return 0 }
    let group: ReactorGroup
    do throws(ReactorError) {
      group = try ReactorGroup(
        count: options.reactors.count, heldBytesMax: options.clientBufferBytes, secure: security?.listeners)
    } catch { throw .listen(error) }
    // Bind the ports first, so that a start that fails on a port in use creates no files.
    let reactors = try ReactorThreads(reactorOptions(security), group: group, logger: logger)
    let ending = ExpulsionSignal()
    let node = try makeNode(reactors, group, memberSecurity?.rules, ending, replica)
    _ = nt_report_unreadable_pages(node.database.pageSize)
    logger.info("enabled capabilities for version", metadata: ["cluster-version": "\(Version.cluster)"])

    let figures = ServerMetrics(node.database.sizes, readers: ReaderMonitor(logger: logger))
    figures.sample(node.database)
    let metrics = (0..<group.count).map { _ in ThreadMetrics() }
    let page = MetricsPage(
      node.status, figures: figures, group: group, threads: metrics,
      quotaBytes: node.quota.bytes.map { Int64(clamping: $0) } ?? quotaBytes, watch: node.watch.figures,
      showsHandlingTimes: options.http.showsHandlingTimes, memberID: node.directory.identity.memberID,
      peerSecurity: memberSecurity?.rules, features: options.features)
    let context = FrontendContext(
      server: node.server, group: group, figures: figures, latch: node.latch, logger: logger,
      requestBytesMax: options.node.requestLimit, slowRequest_ns: options.slowRequest_ns,
      http2: options.http2, http: httpOptions(reactors), rangeTimeouts: options.rangeTimeouts,
      usesCertificates: configuration.users.usesCertificates, metricsPage: page.render)
    try memberSecurity?.start()
    do { try node.start() } catch { throw .thread(error) }
    if isNew, replica == nil, options.plan.mayReplaceFirstMember, !awaitFormerPeers(&signals) {
      reactors.giveUp()
      node.stop()
      return 0
    }
    let others = node.mismatchedMembers()
    guard others.isEmpty else { throw .inconsistent(members: others) }
    try security?.start()
    if replica == nil { announceQuota(node.quota) }
    announceRequestLimit()
    announceHugePages(node.database)
    announceUnavailableCalls()
    let latch = node.latch
    let transports = try reactors.start(context, metrics: metrics) { latch.fail($0) }
    announce(node, transports, reactors)

    var trim = MemoryTrim()
    let manager = ServiceManager(logger)
    let served = ServedAddresses(configuration, reactors)
    let signal = wait(&signals, ending, manager, node, whenReady: { announceReady(served) }) {
      figures.sample(node.database)
      trim.look()
      security?.look()
      memberSecurity?.look()
    }
    logger.info("stopping", metadata: ["signal": "\(ServerProcess.name(signal))"])
    manager?.notify("STOPPING=1")
    node.handOver()
    node.endWaitingCalls()
    // Stop the reactors first. The node still runs, so their in-flight writes get responses.
    reactors.stop(within_ms: options.stop_ms)
    security?.stop()
    node.stop()
    logger.info("stopped")
    guard node.latch.failure == nil else { return 1 }
    return 0
  }

  private func makeNode(
    _ reactors: ReactorThreads, _ group: ReactorGroup, _ security: PeerSecurity?, _ ending: ExpulsionSignal,
    _ replica: ReplicaSetup?
  ) throws(ServerError) -> Node {
    do throws(ServerError) {
      var options = self.options.node
      options.member.clientURLs = ServedAddresses(configuration, reactors).advertised
      let start = ClusterStart(configuration, security, logger)
      (options.peerSecurity, options.replica) = (security, replica)
      if replica == nil {
        options.cluster = try start.plan(options.member.clientURLs)
        options.peerListeners = try start.listen()
      }
      options.reactors = group.count
      options.database.conversionProgress = ConversionLog(logger).report
      options.isExpelled = { ending.begin($0) }
      do throws(RecoveryError) { return try makeNode(options, group) } catch {
        guard case .bootstrapInterrupted = error, try start.rediscover(&options.cluster) else { throw .recovery(error) }
      }
      do throws(RecoveryError) { return try makeNode(options, group) } catch { throw .recovery(error) }
    } catch {
      reactors.giveUp()
      throw error
    }
  }

  private func makeNode(_ options: NodeOptions, _ group: ReactorGroup) throws(RecoveryError) -> Node {
    try Node(options, sink: ReactorSink(group), logger: logger) { reason in
      // The failure is already logged. Skip the graceful shutdown, because nothing may be acknowledged after it.
      _exit(1)
    }
  }

  /// Peers dial at least once a second, and the first that knows this member ends the process: see
  /// `Handshake.isSuperseded`. False if a signal has come that stops the server.
  private func awaitFormerPeers(_ signals: inout sigset_t) -> Bool {
    logger.info("listening for two seconds, in case this member has lost its data and its former peers are running")
    return ServerProcess.pause(ms: 2_000, &signals)
  }

  /// The quota as etcd reports it: 0 becomes the default, and a negative value is unchanged.
  private var quotaBytes: Int64 {
    options.node.quota.configuredBytes == 0 ? QuotaOptions.standardBytes : options.node.quota.configuredBytes
  }

  private func announceQuota(_ quota: Quota) {
    if let configured = options.node.quota.bytes, let raised = quota.bytes, raised > configured {
      logger.warning(
        "raised the quota by as much as the conversion has grown the store: increase --quota-backend-bytes",
        metadata: ["added-bytes": .number(raised - configured)])
    }
    let size: Logger.Metadata = ["quota-size-bytes": .number(quotaBytes)]
    guard quotaBytes >= 0 else { return logger.info("disabled backend quota", metadata: size) }
    guard options.node.quota.configuredBytes > 0 else {
      return logger.info("enabled backend quota with default value", metadata: size)
    }
    if quotaBytes > QuotaOptions.suggestedBytesMax {
      logger.warning(
        "quota exceeds the maximum value",
        metadata: size.merging(["quota-maximum-size-bytes": .number(QuotaOptions.suggestedBytesMax)]) { $1 })
    }
    logger.info("enabled backend quota", metadata: size)
  }

  private func announceRequestLimit() {
    let (asked, limit) = (configuration.configuredRequestBytes, options.node.requestLimit)
    guard asked > Configuration.requestBytesRecommended else { return }
    let size: Logger.Metadata = [
      "max-request-bytes": .number(asked), "recommended-request-bytes": .number(Configuration.requestBytesRecommended),
    ]
    logger.warning("exceeded recommended request limit", metadata: size)
    guard asked > limit else { return }
    logger.warning("--max-request-bytes is above the supported maximum", metadata: ["effective-bytes": .number(limit)])
  }

  private func announceHugePages(_ database: Database) {
    guard let choice = database.hugePages else { return }
    logger.info(
      "configured huge pages", metadata: ["requested": "\(choice.areRequested)", "reason": "\(choice.reason)"])
  }

  private func announceUnavailableCalls() {
    let calls: [(name: String, bit: Int32)] = [("mincore", NT_CALL_MINCORE), ("cachestat", NT_CALL_CACHESTAT)]
    let names = calls.filter { nt_may_call($0.bit) == 0 }.map { $0.name }.joined(separator: ",")
    guard !names.isEmpty else { return }
    logger.info(
      "running without optional system calls, which the seccomp filter denies or the kernel lacks",
      metadata: ["calls": "\(names)"])
  }

  private func announce(_ node: Node, _ transports: [String], _ reactors: ReactorThreads) {
    let connectionsMax = reactors.connectionsMax
    let served = ServedAddresses(configuration, reactors)
    let identity = node.directory.identity
    // In a cluster, this is logged once the member's attributes have been replicated.
    if configuration.replica == nil, node.isAlone {
      logger.info(
        "published local member to cluster",
        metadata: [
          "local-member-id": "\(String(identity.memberID, radix: 16))",
          "cluster-id": "\(String(identity.clusterID, radix: 16))", "name": "\(configuration.name)",
          "advertise-client-urls": "\(served.advertised.joined(separator: ","))",
        ])
    }
    for refused in Set(transports.filter { $0.contains("refused") }) {
      logger.warning("io_uring is unavailable: falling back to epoll", metadata: ["reactor": "\(refused)"])
    }
    if connectionsMax < options.connectionsMax {
      logger.warning(
        "the limit of open files allows fewer connections than --max-connections: raise `ulimit -n` or LimitNOFILE=",
        metadata: ["connections-max": .number(connectionsMax), "wanted": .number(options.connectionsMax)])
    }
    logger.info(
      "listening for client requests",
      metadata: [
        "connections-max": .number(connectionsMax),
        "reactors": .number(transports.count), "transport": "\(transports.first ?? "")",
        "listen-client-urls": "\(ServerProcess.text(served.clients))",
      ])
    for (name, addresses) in [("HTTP", served.http), ("metrics", served.metrics)] where !addresses.isEmpty {
      logger.info("serving \(name) only", metadata: ["urls": "\(ServerProcess.text(addresses))"])
    }
  }

  /// These are etcd's lines. Test frameworks send their first request when they see one.
  private func announceReady(_ served: ServedAddresses) {
    logger.info("ready to serve client requests")
    for text in served.clients.flatMap(\.texts) {
      let isSecure = text.hasPrefix("https:") || text.hasPrefix("unixs:")
      logger.info(
        isSecure
          ? "serving client traffic securely" : "serving client traffic insecurely; this is strongly discouraged!",
        metadata: ["address": "\(text)"])
    }
  }

  private static func text(_ addresses: [ListenURL]) -> String {
    addresses.flatMap(\.texts).joined(separator: ",")
  }

  private func httpOptions(_ reactors: ReactorThreads) -> HTTPOptions {
    let served = ServedAddresses(configuration, reactors)
    var options = self.options.http
    options.roles = ListenerRoles(http: served.http.map(\.address), metrics: served.metrics.map(\.address))
    return options
  }

  private func reactorOptions(_ security: ServerSecurity?) -> ReactorOptions {
    var options = self.options.reactors
    let pages = configuration.httpAddresses + configuration.metricsAddresses
    options.addresses = (configuration.clientAddresses + pages).map(\.address)
    if let security {
      // ALPN protocols in order of preference. A gRPC client may offer both HTTP versions.
      let calls: [ApplicationProtocol] = [.native, .http2] + (configuration.httpAddresses.isEmpty ? [.http1] : [])
      options.security =
        security.security(of: configuration.clientAddresses, protocols: calls)
        + security.security(of: pages, protocols: [.http1])
    }
    return options
  }

  // MARK: - Signals

  /// Blocks the signals that `wait` receives. Threads that start later inherit the mask. SIGPIPE and SIGXFSZ are
  /// ignored, so that a write to a closed pipe or beyond the file size limit fails instead of killing the process.
  private static func blockSignals(_ signals: inout sigset_t) {
    sigemptyset(&signals)
    sigaddset(&signals, SIGTERM)
    sigaddset(&signals, SIGINT)
    sigaddset(&signals, ExpulsionSignal.signal)
    pthread_sigmask(SIG_BLOCK, &signals, nil)
    signal(SIGPIPE, SIG_IGN)
    signal(SIGXFSZ, SIG_IGN)
  }

  /// Waits for a signal that stops the server, and returns it. Calls `sample` at least once a second meanwhile.
  private func wait(
    _ signals: inout sigset_t, _ ending: ExpulsionSignal, _ manager: ServiceManager?, _ node: Node,
    whenReady: () -> Void, sample: () -> Void
  ) -> Int32 {
    var (unnotified, isReady) = (manager, false)
    while true {
      if !isReady, configuration.replica != nil || node.isAlone || node.status.isPublished.load(ordering: .relaxed) {
        isReady = true
        whenReady()
      }
      if node.status.hasJoinedQuorum { unnotified.take()?.notify("READY=1") }
      let isStarting = unnotified != nil || !isReady
      var pause = isStarting ? timespec(tv_sec: 0, tv_nsec: 100_000_000) : timespec(tv_sec: 1, tv_nsec: 0)
      let signal = sigtimedwait(&signals, nil, &pause)
      if signal == SIGTERM || signal == SIGINT || (signal == ExpulsionSignal.signal && ending.hasBegun(logger)) {
        return signal
      }
      sample()
    }
  }

  /// False if a signal has come that stops the server. io_uring can interrupt the wait without one.
  private static func pause(ms: UInt64, _ signals: inout sigset_t) -> Bool {
    let end_ns = monotonicNanoseconds() + ms * 1_000_000
    while monotonicNanoseconds() < end_ns {
      var pause = timespec(tv_sec: 0, tv_nsec: 50_000_000)
      if [SIGTERM, SIGINT].contains(sigtimedwait(&signals, nil, &pause)) { return false }
    }
    return true
  }

  private static func name(_ signal: Int32) -> String {
    signal == SIGINT ? "SIGINT" : signal == SIGTERM ? "SIGTERM" : "none"
  }
}

extension Node {
  fileprivate var isAlone: Bool { status.members.table.config.isAlone(directory.identity.memberID) }
}

/// The listen addresses by role, with the ports that were actually bound.
private struct ServedAddresses {
  let clients: [ListenURL]
  let http: [ListenURL]
  let metrics: [ListenURL]
  /// The client URLs that are advertised to peers and clients.
  let advertised: [String]

  init(_ configuration: Configuration, _ reactors: ReactorThreads) {
    // In the order of `reactorOptions`.
    let given = configuration.clientAddresses + configuration.httpAddresses + configuration.metricsAddresses
    let all = zip(reactors.addresses, given).map { ListenURL($0, $1.mode) }[...]
    clients = Array(all.prefix(configuration.clientAddresses.count))
    http = Array(all.dropFirst(clients.count).prefix(configuration.httpAddresses.count))
    metrics = Array(all.dropFirst(clients.count + http.count))
    advertised = configuration.advertisedURLs ?? clients.flatMap(\.texts)
  }
}
