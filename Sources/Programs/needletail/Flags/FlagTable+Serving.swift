// The flag groups for the member, clustering and tuning, and the unsafe and Needletail-specific flags.
import NeedletailMVCC
import NeedletailMessages
import NeedletailTransport

extension FlagTable {
  static let member = Group(
    title: "Member",
    flags: [
      Flag("name", text: \.node.member.name, "Name of this member.", traits: .defaultWhenEmpty),
      .dataDir, .walDir,
      Flag(
        "snapshot-count", integer: \.node.checkpoint.entries, in: 0...Int.max,
        "Maximum number of writes between checkpoints. With 0, only size and time trigger a checkpoint."),
      Flag(
        "heartbeat-interval", integer: \.node.consensus.heartbeat_ms, in: 1...1 << 30,
        "Milliseconds between the leader's heartbeats."),
      Flag(
        "election-timeout", integer: \.node.consensus.election_ms, in: 1...1 << 30,
        "Milliseconds without a heartbeat before an election starts. "
          + "The minimum lease TTL is 1.5 times this value, rounded up to seconds."),
      Flag(
        "initial-election-tick-advance", .boolean, "true",
        .idle("a single-member cluster elects itself at once; other members wait for the election timeout"),
        "Shorten the first election timeout after startup."),
      .listenPeerURLs, .listenClientURLs, .listenClientHTTPURLs,
      Flag(
        "enable-grpc-gateway", boolean: \.http.servesGateway,
        "Serve the JSON gateway under /v3/. If false, it returns 404.", traits: .safetyCritical),
      Flag(
        "max-snapshots", .integer, "5", .idle("the database is checkpointed in place, so no snapshot files accumulate"),
        "Maximum number of snapshot files to retain."),
      Flag(
        "max-wals", .integer, "5", .idle("WAL segments are recycled after a checkpoint"),
        "Maximum number of WAL files to retain."),
      Flag(
        "quota-backend-bytes", integer: \.node.quota.configuredBytes, in: Int.min...Int.max,
        "Database bytes in use at which the NOSPACE alarm is raised. 0 means 2 GiB. "
          + "A negative value disables the quota.", traits: .memberOnly),
      Flag(
        "backend-batch-interval", .duration, "0", .idle("writes are committed as soon as they are durable"),
        "Maximum time before a backend commit."),
      Flag(
        "backend-batch-limit", .integer, "0", .idle("writes are committed as soon as they are durable"),
        "Maximum number of operations in a backend commit."),
      Flag(
        "backend-bbolt-freelist-type", .text, "map", aliases: ["experimental-backend-bbolt-freelist-type"],
        .idle("there is no bbolt; free pages are tracked in bitmaps"), "Type of bbolt's freelist."),
      Flag(
        "max-txn-ops", integer: \.node.txnOperationsMax, in: 1...1 << 20,
        "Maximum number of operations in a transaction.", traits: .defaultWhenZero),
      Flag(
        "max-request-bytes", integer: \.node.requestLimit, in: 1...Int.max,
        "Maximum size of a write request in bytes, up to 60 MiB. A gRPC message may be 512 KiB larger.",
        traits: .defaultWhenZero),
      .maxConcurrentStreams,
      Flag(
        "grpc-keepalive-min-time", milliseconds: \.http2.pingInterval_ms, zero: 0,
        "Minimum interval between the pings of a gRPC client with active calls."),
      Flag(
        "grpc-keepalive-interval", milliseconds: \.http2.keepAlive_ms, zero: Flag.never_ms,
        "Interval at which idle gRPC connections are pinged. 0 disables pings."),
      Flag(
        "grpc-keepalive-timeout", milliseconds: \.http2.keepAliveTimeout_ms, zero: Flag.never_ms,
        "Time to wait for the response to a ping before closing the connection. 0 disables the timeout."),
      Flag(
        "socket-reuse-port", .boolean, "false", .idle("ports are not shared between servers"),
        "Set SO_REUSEPORT on listeners."),
      Flag(
        "socket-reuse-address", .boolean, "false", .idle("SO_REUSEADDR is always set"),
        "Set SO_REUSEADDR on listeners."),
      Flag("raft-read-timeout", .duration, "5s", .idle(peersArePinged), "Read timeout of peer connections."),
      Flag("raft-write-timeout", .duration, "5s", .idle(peersArePinged), "Write timeout of peer connections."),
    ])

  private static let peersArePinged = "pings detect dead peer connections"

  static let clustering = Group(
    title: "Clustering",
    flags: [
      Flag(
        "initial-advertise-peer-urls", list: \.plan.peerURLs,
        "Comma-separated peer URLs of this member, advertised to the other members.", traits: .memberOnly),
      .initialCluster, .initialClusterState,
      Flag(
        "initial-cluster-token", text: \.plan.token,
        "Token that distinguishes this cluster from others during bootstrap.", traits: .memberOnly),
      .advertiseClientURLs,
      Flag("discovery", .text, "", .refused(noDiscovery), "URL of a v2 discovery service."),
      Flag("discovery-endpoints", .text, "", .refused(noDiscovery), "Endpoints of a v3 discovery service."),
      Flag("discovery-token", .text, "", .refused(noDiscovery), "Cluster token for a v3 discovery service."),
      .discoverySRV, .discoverySRVName,
      Flag(
        "strict-reconfig-check", boolean: \.node.consensus.checksReconfiguration,
        "Reject membership changes that would cause a loss of quorum."),
      Flag(
        "pre-vote", boolean: \.node.consensus.preVote,
        "Run Raft's pre-vote phase, so that a rejoining member does not disrupt the leader."),
      .autoCompactionRetention, .autoCompactionMode,
      Flag(
        "enable-v2", boolean: \.node.servesV2, "Serve the v2 API. Its keys are separate from the v3 keys.",
        traits: .memberOnly),
      Flag(
        "v2-deprecation", .text, "not-yet", .idle("only --enable-v2 controls the v2 API"),
        "Deprecation stage of the v2 API."),
      Flag(
        "max-learners", integer: \.node.consensus.learnersMax, in: 0...1_000, aliases: ["experimental-max-learners"],
        "Maximum number of learners in the cluster."),
    ] + discoveryOptions)

  private static let discoveryOptions: [Flag] = [
    ("fallback", Flag.Kind.text, "proxy", "Behaviour when the discovery service fails."),
    ("proxy", .text, "", "HTTP proxy for the discovery service."),
    ("dial-timeout", .duration, "2s", "Dial timeout for the discovery service."),
    ("request-timeout", .duration, "5s", "Request timeout for the discovery service."),
    ("keepalive-time", .duration, "2s", "Keepalive interval for the discovery service."),
    ("keepalive-timeout", .duration, "6s", "Keepalive timeout for the discovery service."),
    ("insecure-transport", .boolean, "true", "Connect to the discovery service without TLS."),
    ("insecure-skip-tls-verify", .boolean, "false", "Do not verify the discovery service's certificate."),
    ("cert", .text, "", "Client certificate for the discovery service."),
    ("key", .text, "", "Client key for the discovery service."),
    ("cacert", .text, "", "CA bundle for the discovery service."),
    ("user", .text, "", "User name for the discovery service."),
    ("password", .text, "", "Password for the discovery service."),
  ].map { Flag("discovery-" + $0, $1, $2, .idle("the discovery service is not supported"), $3) }

  private static let noDiscovery = "the discovery service is not supported; use --initial-cluster or --discovery-srv"

  static let tuning = Group(
    title: "Tuning",
    flags: [
      Flag(
        "watch-progress-notify-interval", milliseconds: \.node.watch.progress_ms,
        aliases: ["experimental-watch-progress-notify-interval"],
        "Interval of progress notifications on idle watches that request them.", traits: .defaultWhenZero),
      Flag(
        "warning-apply-duration", milliseconds: \.node.apply.slow_ms, aliases: ["experimental-warning-apply-duration"],
        "Log and count commits that take longer than this.", traits: .defaultWhenZero),
      Flag(
        "warning-unary-request-duration", nanoseconds: \.slowRequest_ns,
        aliases: ["experimental-warning-unary-request-duration"],
        "Log requests that take longer than this. Each reactor logs up to 10 gets, 10 writes and 10 others a second.",
        traits: .defaultWhenZero),
      Flag(
        "compaction-batch-limit", integer: \.node.apply.removalRows, in: 1...1 << 30,
        aliases: ["experimental-compaction-batch-limit"],
        "Maximum number of revisions removed in one compaction batch.",
        traits: [.defaultWhenZero, .defaultWhenNegative]),
      Flag(
        "compaction-sleep-interval", .duration, "10ms", aliases: ["experimental-compaction-sleep-interval"],
        .idle("compaction adapts its pace to the load"), "Pause between compaction batches."),
      Flag(
        "enable-lease-checkpoint", .boolean, "true", aliases: ["experimental-enable-lease-checkpoint"],
        .idle("leases are always checkpointed"), "Checkpoint the remaining TTL of leases."),
      Flag(
        "enable-lease-checkpoint-persist", .boolean, "true",
        aliases: ["experimental-enable-lease-checkpoint-persist"], .idle("lease checkpoints are always persisted"),
        "Persist lease checkpoints across restarts."),
      .initialCorruptCheck,
      .corruptCheckTime,
      .compactHashCheckEnabled,
      Flag(
        "compact-hash-check-time", milliseconds: \.node.comparison.compactions_ms,
        aliases: ["experimental-compact-hash-check-time"],
        "Interval at which the leader checks for new compactions to compare.", traits: .defaultWhenZero),
      Flag(
        "downgrade-check-time", .duration, "5s", aliases: ["experimental-downgrade-check-time"],
        .idle("there is no version to downgrade to"),
        "Interval between checks of the downgrade status."),
      Flag(
        "snapshot-catchup-entries", integer: \.node.consensus.catchUpEntries, in: 1...1 << 30,
        aliases: ["experimental-snapshot-catchup-entries", "experimental-snapshot-catch-up-entries"],
        "Number of log entries kept in memory for lagging followers. Older entries are read from the WAL.",
        traits: .defaultWhenZero),
      Flag(
        "bootstrap-defrag-threshold-megabytes", .integer, "0",
        aliases: ["experimental-bootstrap-defrag-threshold-megabytes"],
        .idle("free pages are reused, and the file shrinks while the server runs"),
        "Free space in MB above which the database is defragmented at startup."),
      Flag(
        "stop-grpc-service-on-defrag", .boolean, "false", aliases: ["experimental-stop-grpc-service-on-defrag"],
        .idle("defragmentation does not block requests"), "Stop serving gRPC during defragmentation."),
      Flag(
        "memory-mlock", .boolean, "false", aliases: ["experimental-memory-mlock"],
        .idle("the kernel's page cache decides which pages stay in memory"), "Lock the database in memory."),
      Flag(
        "txn-mode-write-with-shared-buffer", .boolean, "true",
        aliases: ["experimental-txn-mode-write-with-shared-buffer"], .idle("there is no such buffer"),
        "Use a shared buffer in write transactions."),
      .featureGates,
    ])

  static let unsafe = Group(
    title: "Unsafe",
    flags: [
      Flag(
        "force-new-cluster", boolean: \.node.forcesNewCluster,
        "Create a single-member cluster from this member's data. Use it only after a permanent loss of quorum.",
        traits: .memberOnly),
      Flag(
        "unsafe-no-fsync", .boolean, "false", .idle("acknowledged writes are always durable"),
        "Acknowledge writes before they are durable."),
    ])

  static let own = Group(
    title: "Needletail-specific",
    flags: [
      Flag(
        "checkpoint-mib", integer: \.node.checkpoint.bytes, in: 1...1 << 20, unit: 1 << 20,
        "Maximum MiB of writes between checkpoints."),
      // With more than 100% slack, the file would qualify for shrinking.
      Flag(
        "experimental-backend-slack-percent", integer: \.slackPercent, in: 0...100,
        "Extra free space allowed in the database file, as a percentage of the data (0 to 100). "
          + "It makes heavy writes more sequential."),
      Flag(
        "reactors", integer: \.reactors.count, in: 1...64, standard: "one for each CPU, at most 32",
        "Threads that serve connections."),
      Flag(
        "reactor", choice: \.reactors.kind,
        "I/O method of these threads: auto, io_uring or epoll. auto avoids io_uring if it would show as iowait."),
      Flag(
        "busy-poll", .duration, "0",
        "Time for which a reactor polls before it sleeps, up to 1ms. Try 50us. "
          + "Polling lowers latency and costs CPU time.", store: storeBusyPoll),
      Flag(
        "experimental-balancing", choice: \.reactors.limits.balancing,
        "When connections move between reactors: load (away from a busy reactor), never, or always (for tests)."),
      Flag(
        "wal-io", choice: \.node.log.path,
        "I/O method of the WAL: io_uring, pwritev2, or auto (io_uring, except on tmpfs and where it is unavailable)."),
      Flag(
        "huge-pages", choice: \.hugePages,
        "When to cache the database file in huge pages: auto (if they suit the kernel and the file system), "
          + "always or never."),
      Flag(
        "max-connections", integer: \.connectionsMax, in: 1...1 << 20,
        standard: "\(ServerOptions.standard.reactors.limits.connections) for each reactor",
        "Maximum number of client connections."),
      Flag(
        "max-connections-per-address", integer: \.reactors.limits.connectionsPerAddress, in: 0...1 << 20,
        "Maximum number of client connections from one IPv4 address or IPv6 /64 network. 0 means no limit."),
      .maxClientBufferBytes,
      Flag(
        "max-watch-buffer-bytes", integer: \.node.watch.allStreamsBytes, in: 1 << 20...1 << 40,
        standard: "a sixteenth of the memory, 16 MiB to 256 MiB",
        "Maximum bytes of events buffered for all watch streams. Each stream can always buffer 4 KiB."),
      Flag(
        "experimental-page-size", integer: \.node.database.pageSize, in: 4_096...65_536,
        mustBe: ("a power of two", { $0.nonzeroBitCount == 1 }),
        "Page size of a new database in bytes: a power of two from 4096 to 65536. "
          + "An existing database keeps its page size."),
      Flag(
        "experimental-head-search", choice: \.headSearch,
        "Key search within a branch page: auto uses SIMD instructions if the CPU has them, and scalar does not."),
      Flag(
        "experimental-wal-group-kib", integer: \.node.log.groupSize, in: 4...32 << 10, unit: 1 << 10,
        mustBe: ("a multiple of 4", { $0 % 4 == 0 }), "Maximum size of one WAL write in KiB. Must be a multiple of 4."),
      Flag(
        "experimental-wal-depth", integer: \.node.log.groupsInFlight, in: 1...64,
        "Maximum number of WAL writes in flight. With pwritev2 it is always 1."),
      Flag(
        "experimental-log-retention-mib", integer: \.node.consensus.retainedBytes, in: 0...1 << 16, unit: 1 << 20,
        "MiB of WAL that the leader retains for lagging followers. "
          + "A follower that needs older entries receives a snapshot."),
      .readLeases,
      Flag(
        "experimental-scrub-rate", integer: \.node.scrub.rate_mib, in: 0...1 << 20,
        "MiB per second at which the database is verified on disk, at most once an hour. 0 disables the scrub."),
      Flag(
        "experimental-warm-cache", boolean: \.node.database.warmsCache,
        "Read the database into the page cache in the background, at startup and when reads keep missing the cache."),
      Flag(
        "stop-timeout", integer: \.stop_ms, in: 0...3_600_000,
        "Milliseconds to wait for in-flight requests at shutdown."),
    ])

  private static func storeBusyPoll(_ text: String, _ options: inout ServerOptions) throws(FlagError) {
    guard let time = GoDuration(text)?.nanoseconds, (0...1_000_000).contains(time) else {
      throw FlagError(description: "--busy-poll takes a duration from 0 to 1ms, such as 50us, not '\(text)'")
    }
    options.reactors.limits.busyPoll_ns = UInt64(time)
  }
}

// The flags that other code refers to.
extension Flag {
  static let dataDir = Flag(
    "data-dir", .text, "${name}.needletail", "Path to the data directory.", traits: .defaultWhenEmpty)
  static let walDir = Flag(
    "wal-dir", "Path to a separate directory for the write-ahead log (WAL).", traits: .memberOnly)
  static let listenPeerURLs = Flag(
    "listen-peer-urls", .text, ListenURL(ClusterConfiguration.defaultListener).texts[0],
    "Comma-separated URLs to listen on for peers, as for --listen-client-urls.",
    traits: [.safetyCritical, .memberOnly])
  static let listenClientURLs = Flag(
    "listen-client-urls", .text, "http://127.0.0.1:2379",
    "Comma-separated URLs to listen on for clients: http://host:port or unix://path, and https:// or "
      + "unixs:// for TLS.", traits: .safetyCritical)
  static let listenClientHTTPURLs = Flag(
    "listen-client-http-urls",
    "URLs that serve only HTTP: the JSON gateway, health checks and metrics. "
      + "If set, the client URLs do not serve HTTP/1.", traits: .safetyCritical)
  static let maxConcurrentStreams = Flag(
    "max-concurrent-streams", integer: \.http2.streams, in: 1...Int(UInt32.max),
    "Maximum number of concurrent gRPC streams per connection. "
      + "If set, it also limits concurrent JSON gateway calls.", traits: .defaultWhenZero)
  static let initialCluster = Flag(
    "initial-cluster", .text, "default=http://localhost:2380",
    "Members that bootstrap the cluster, as comma-separated name=URL entries.", traits: .memberOnly)
  static let initialClusterState = Flag(
    "initial-cluster-state", .text, "new", "Use new to bootstrap a cluster, or existing to join one after member add.",
    traits: [.defaultWhenEmpty, .memberOnly])
  static let advertiseClientURLs = Flag(
    "advertise-client-urls", .text, "the listen URLs",
    "Comma-separated client URLs of this member, advertised to clients.")
  static let discoverySRV = Flag(
    "discovery-srv", .text, "", "Domain whose DNS SRV records list the members that bootstrap the cluster.")
  static let discoverySRVName = Flag(
    "discovery-srv-name", .text, "", "Suffix of the DNS SRV service name used by --discovery-srv.")
  static let autoCompactionRetention = Flag(
    "auto-compaction-retention", .text, "0",
    "History to retain: hours or a duration in periodic mode, a number of revisions in revision mode. "
      + "0 disables automatic compaction.", traits: [.defaultWhenEmpty, .memberOnly])
  static let autoCompactionMode = Flag(
    "auto-compaction-mode", .text, "periodic", "Interpretation of --auto-compaction-retention: periodic or revision.",
    traits: [.defaultWhenEmpty, .memberOnly])
  static let initialCorruptCheck = Flag(
    "initial-corrupt-check", boolean: \.node.comparison.atStart, aliases: ["experimental-initial-corrupt-check"],
    "Compare this member's data with its peers' before serving clients, and exit if it differs.",
    traits: .safetyCritical)
  static let corruptCheckTime = Flag(
    "corrupt-check-time", milliseconds: \.node.comparison.interval_ms, zero: 0,
    aliases: ["experimental-corrupt-check-time"],
    "Interval at which the members compare their hashes, as they also do after each start. A member that differs from "
      + "a quorum stops serving keys. If you set this flag, a difference also raises the CORRUPT alarm. 0 disables both.",
    traits: .safetyCritical)
  static let compactHashCheckEnabled = Flag(
    "compact-hash-check-enabled", boolean: \.node.comparison.atCompactions,
    aliases: ["experimental-compact-hash-check-enabled"], "Compare the members' hashes after compactions.",
    traits: .safetyCritical)
  static let featureGates = Flag(
    "feature-gates", .text, "",
    "Comma-separated etcd feature gates, each NAME=true or NAME=false. "
      + "InitialCorruptCheck sets --initial-corrupt-check. CompactHashCheck sets --compact-hash-check-enabled.",
    traits: .safetyCritical)
  static let readLeases = Flag(
    "read-leases", choice: \.node.consensus.readLeases,
    "none, leader or all. Set leader on all members to let the leader serve linearizable reads without a round trip. "
      + "With all, this member does so as a follower or learner too, and writes wait for it. "
      + "The members' clock rates must then differ by less than 10%.")
  static let maxClientBufferBytes = Flag(
    "max-client-buffer-bytes", integer: \.clientBufferBytes, in: 1 << 20...1 << 40,
    standard: "a sixteenth of the memory, 16 MiB to 512 MiB, and at least 6 times --max-request-bytes",
    "Maximum bytes of gRPC streams, incomplete requests and unread responses of all clients. "
      + "The first 64 KiB of each client are exempt.")
}
