// The flags of etcd's help about the member, its cluster and the tuning of both.

extension FlagTable {
  static let member = Group(
    title: "Member",
    flags: [
      Flag("name", .text, "default", "This member's name."),
      Flag("data-dir", .text, "${name}.needletail", "Where the data lies."),
      Flag("wal-dir", "Where the write-ahead log lies, if not in the data directory."),
      Flag(
        "snapshot-count", .integer, "0",
        "Checkpoint the database after this many writes at most; 0: by size and time only."),
      Flag(
        "heartbeat-interval", .integer, "100",
        "Milliseconds between a leader's heartbeats."),
      Flag(
        "election-timeout", .integer, "1000",
        "Milliseconds without a heartbeat until an election. Half as much again, in whole seconds, is the shortest life of a "
          + "lease."),
      Flag(
        "initial-election-tick-advance", .boolean, "true",
        .idle("a member that is alone leads at once, and others wait for their time"),
        "Fast-forward the first election's ticks."),
      Flag(
        "listen-peer-urls", .text, "http://localhost:2380",
        "Addresses to accept other members on: http://host:port, or https:// with TLS."),
      Flag(
        "listen-client-urls", .text, "http://127.0.0.1:2379",
        "Addresses to accept clients on: http://host:port or unix://path, https:// or unixs:// with TLS, separated by commas."
      ),
      Flag(
        "listen-client-http-urls",
        "Addresses for HTTP alone: the JSON gateway, health and metrics. The client URLs then serve no HTTP/1."),
      Flag("enable-grpc-gateway", .boolean, "true", "Serve the JSON gateway below /v3/. If false, it returns 404."),
      Flag(
        "max-snapshots", .integer, "5", .idle("the database's file is checkpointed in place: no files pile up"),
        "Snapshot files to keep."),
      Flag(
        "max-wals", .integer, "5", .idle("segments of the log are used again when a checkpoint has what they hold"),
        "Log files to keep."),
      Flag(
        "quota-backend-bytes", .integer, "0",
        "Bytes in use at which the NOSPACE alarm is raised; 0 is 2 GiB, below 0 none."),
      Flag(
        "backend-batch-interval", .duration, "0", .idle("a batch is what has become durable: there is no waiting"),
        "The longest time before a commit."),
      Flag(
        "backend-batch-limit", .integer, "0", .idle("a batch is what has become durable, however much"),
        "Most operations before a commit."),
      Flag(
        "backend-bbolt-freelist-type", .text, "map", aliases: ["experimental-backend-bbolt-freelist-type"],
        .idle("there is no bbolt: free pages are bitmaps"), "The free list's form."),
      Flag("max-txn-ops", .integer, "128", "Most operations of one transaction."),
      Flag(
        "max-request-bytes", .integer, "1572864",
        "Largest write of a client; gRPC messages may have 512 KiB more."),
      Flag(
        "max-concurrent-streams", .integer, "256",
        "Most gRPC streams open at a time on one connection. If given, also most calls over the JSON gateway."),
      Flag("grpc-keepalive-min-time", .duration, "5s", "Least time between a gRPC client's pings while it has calls."),
      Flag("grpc-keepalive-interval", .duration, "2h", "How often a quiet gRPC client is pinged; 0 is never."),
      Flag(
        "grpc-keepalive-timeout", .duration, "20s", "How long a ping's answer is waited for; 0 is for ever."),
      Flag(
        "socket-reuse-port", .boolean, "false", .idle("one server has a port"), "Set SO_REUSEPORT on listeners."),
      Flag(
        "socket-reuse-address", .boolean, "false", .idle("SO_REUSEADDR is always set"),
        "Set SO_REUSEADDR on listeners."),
    ])

  static let clustering = Group(
    title: "Clustering",
    flags: [
      Flag(
        "initial-advertise-peer-urls", .text, "http://localhost:2380", "Addresses that other members are told to use."),
      Flag(
        "initial-cluster", .text, "default=http://localhost:2380",
        "The members that form the cluster: name=URL, separated by commas."),
      Flag(
        "initial-cluster-state", .text, "new",
        "'new' founds the cluster, 'existing' joins it: the others must have added this member."),
      Flag("initial-cluster-token", .text, "etcd-cluster", "Tells one new cluster from another."),
      Flag("advertise-client-urls", .text, "the listen URLs", "Addresses that clients are told to use."),
      Flag("discovery", .text, "", .refused(noDiscovery), "A discovery service's URL."),
      Flag("discovery-endpoints", .text, "", .refused(noDiscovery), "Discovery by an etcd cluster: its endpoints."),
      Flag("discovery-token", .text, "", .refused(noDiscovery), "Discovery by an etcd cluster: the token."),
      Flag("discovery-srv", .text, "", "The domain whose DNS records name the members that form the cluster."),
      Flag("discovery-srv-name", .text, "", "What ends the services' names in them."),
      Flag("discovery-fallback", .text, "proxy", .idle("there is no discovery"), "What is done when discovery fails."),
      Flag("discovery-proxy", .text, "", .idle("there is no discovery"), "A proxy to reach the discovery service."),
      Flag(
        "strict-reconfig-check", .boolean, "true", "Refuse changes that would cost the majority."),
      Flag("pre-vote", .boolean, "true", "Ask before an election whether it could be won."),
      Flag(
        "auto-compaction-retention", .text, "0",
        "History that is kept: hours or a duration, or a number of revisions; 0 is all."),
      Flag("auto-compaction-mode", .text, "periodic", "What the retention means: periodic or revision."),
      Flag("enable-v2", .boolean, "false", "Serve the v2 API, whose keys are a store of their own."),
      Flag("v2-deprecation", .text, "not-yet", .idle("--enable-v2 alone decides"), "How far the v2 API is gone."),
      Flag("max-learners", .integer, "1", aliases: ["experimental-max-learners"], "Most learners."),
    ])

  private static let noDiscovery = "members are named by --initial-cluster"

  static let tuning = Group(
    title: "Tuning",
    flags: [
      Flag(
        "watch-progress-notify-interval", .duration, "10m", aliases: ["experimental-watch-progress-notify-interval"],
        "How often a quiet watch with progress_notify is sent its revision."),
      Flag(
        "warning-apply-duration", .duration, "100ms", aliases: ["experimental-warning-apply-duration"],
        "Commits that take longer are logged and counted."),
      Flag(
        "warning-unary-request-duration", .duration, "300ms",
        aliases: ["experimental-warning-unary-request-duration"], "Requests that take longer are logged."),
      Flag(
        "compaction-batch-limit", .integer, "1000", aliases: ["experimental-compaction-batch-limit"],
        "Most revisions that a compaction removes at a time."),
      Flag(
        "compaction-sleep-interval", .duration, "10ms", aliases: ["experimental-compaction-sleep-interval"],
        .idle("compaction is paced by the load"), "Pause between two removals."),
      Flag(
        "enable-lease-checkpoint", .boolean, "true", aliases: ["experimental-enable-lease-checkpoint"],
        .idle("what is left of leases is always written down"), "Write down what is left of leases."),
      Flag(
        "enable-lease-checkpoint-persist", .boolean, "true",
        aliases: ["experimental-enable-lease-checkpoint-persist"], .idle("it is always kept"),
        "Keep it over a restart."),
      Flag(
        "initial-corrupt-check", .boolean, "false", aliases: ["experimental-initial-corrupt-check"],
        "Compare the data with other members' before serving it, and don't start where it differs."),
      Flag(
        "corrupt-check-time", .duration, "0", aliases: ["experimental-corrupt-check-time"],
        "How often the leader compares the data of all members; 0 is never. Whose differs gets the CORRUPT alarm."),
      Flag(
        "compact-hash-check-enabled", .boolean, "false", aliases: ["experimental-compact-hash-check-enabled"],
        "Compare the data of all members behind compactions."),
      Flag(
        "compact-hash-check-time", .duration, "1m", aliases: ["experimental-compact-hash-check-time"],
        "How often the leader looks for compactions to compare at."),
      Flag(
        "downgrade-check-time", .duration, "5s", aliases: ["experimental-downgrade-check-time"],
        .idle("there is no downgrade"),
        "How often a downgrade is looked for."),
      Flag(
        "snapshot-catchup-entries", .integer, "100000", aliases: ["experimental-snapshot-catchup-entries"],
        "Entries kept in memory for members that are behind; older ones are read from the log."),
      Flag(
        "bootstrap-defrag-threshold-megabytes", .integer, "0",
        aliases: ["experimental-bootstrap-defrag-threshold-megabytes"],
        .idle("free pages are used again, and the file's free tail is given back while it runs"),
        "Free space at which the database is defragmented at a start."),
      Flag(
        "stop-grpc-service-on-defrag", .boolean, "false", aliases: ["experimental-stop-grpc-service-on-defrag"],
        .idle("defragmentation does not stop anything"), "Stop serving while defragmenting."),
      Flag(
        "memory-mlock", .boolean, "false", aliases: ["experimental-memory-mlock"],
        .idle("the page cache decides what stays in memory"), "Keep the database in memory."),
      Flag(
        "txn-mode-write-with-shared-buffer", .boolean, "true",
        aliases: ["experimental-txn-mode-write-with-shared-buffer"], .idle("there are no such buffers"),
        "Share the buffer of writing transactions."),
      Flag(
        "feature-gates", .text, "",
        "etcd's feature gates as NAME=true|false, separated by commas. InitialCorruptCheck sets --initial-corrupt-check. "
          + "CompactHashCheck sets --compact-hash-check-enabled."),
    ])

  static let unsafe = Group(
    title: "Unsafe",
    flags: [
      Flag(
        "force-new-cluster", .boolean, "false",
        "Form a cluster of this member alone, with the data that it has. For a majority that is lost for good."),
      Flag(
        "unsafe-no-fsync", .boolean, "false", .idle("what is acknowledged is always on disk"),
        "Acknowledge writes that are not on disk."),
    ])

  static let own = Group(
    title: "Needletail's own",
    flags: [
      Flag(
        "checkpoint-mib", .integer, "64", "Checkpoint the database after this many MiB of writes at most."),
      Flag(
        "experimental-backend-slack-percent", .integer, "0",
        "Free space that the database's file may grow by, so that heavy writes lie together; 100: as much as the data."),
      Flag("reactors", .integer, "its processors, 4 at most", "Threads that serve connections."),
      Flag("reactor", .text, "auto", "I/O method of these threads: auto, io_uring or epoll."),
      Flag(
        "busy-poll", .duration, "0",
        "How long a reactor polls before it sleeps, up to 1ms; try 50us. Lowers latency, and costs CPU time under load."
      ),
      Flag(
        "experimental-balancing", .text, "load",
        "When connections move between reactors: load (away from a busy reactor), never, or always (for tests)."),
      Flag("wal-io", .text, "auto", "How the log is written: auto, io_uring or pwritev2."),
      Flag("max-connections", .integer, "16384 for each reactor", "Client connections at once."),
      Flag(
        "max-connections-per-address", .integer, "0",
        "Client connections at once from one IPv4 address or IPv6 network of 64 bits; 0 is any number."),
      Flag(
        "max-client-buffer-bytes", .integer, "a sixteenth of the memory, 16 MiB to 512 MiB",
        "Bytes that unfinished requests and untaken answers of all clients may hold; 64 KiB of each are not counted."),
      Flag(
        "max-watch-buffer-bytes", .integer, "a sixteenth of the memory, 16 MiB to 256 MiB",
        "Bytes of events on their way to all watch streams; 4 KiB of each always may be."),
      Flag(
        "experimental-page-size", .integer, "4096",
        "Bytes of a page of a new database: a power of two from 4096 to 65536. One that is there keeps its own."),
      Flag(
        "experimental-head-search", .text, "auto",
        "How keys are found in a page: auto, the best way that the processor has; or scalar, one by one."),
      Flag(
        "experimental-wal-group-kib", .integer, "1024", "KiB that one write of the log holds at most; a multiple of 4."),
      Flag("experimental-wal-depth", .integer, "4", "Writes of the log on their way at once; with pwritev2 it is one."),
      Flag(
        "experimental-log-retention-mib", .integer, "1024",
        "MiB of the log that a leader keeps for members that are behind; who needs more gets a snapshot."),
      Flag(
        "experimental-lease-reads", .boolean, "false",
        "The leader answers linearizable reads without asking the others. Give it to all members; it trusts their clocks."
      ),
      Flag(
        "experimental-scrub-rate", .integer, "8",
        "MiB of the database checked on disk a second, once an hour at most; 0 is off."),
      Flag("stop-timeout", .integer, "5000", "Milliseconds given to requests in flight at a stop."),
    ])
}
