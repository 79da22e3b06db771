// The flags of etcd's help about who may come in, and about what is told of the server.

extension FlagTable {
  static let file = Group(
    title: "Configuration file",
    flags: [
      Flag(
        "config-file", .text, "", "YAML file with any of these flags; all other flags and variables are then ignored.")
    ])

  private static let noTracing = "requests are not traced; slow ones are logged"

  static let security = Group(
    title: "Security",
    flags: [
      Flag(
        "cert-file", .text, "",
        "The certificate for https:// and unixs:// URLs of clients, with those between it and its CA."),
      Flag("key-file", .text, "", "Its key."),
      Flag(
        "client-cert-file", .text, "", .idle("etcd's gateway calls its own server with it; this one needs no call"),
        "The certificate as a client of itself."),
      Flag("client-key-file", .text, "", .idle("it belongs to --client-cert-file"), "Its key."),
      Flag("client-cert-auth", .boolean, "false", "Clients must have certificates that --trusted-ca-file verifies."),
      Flag("client-crl-file", .text, "", "Certificates of clients that are revoked."),
      Flag(
        "client-cert-allowed-hostname", .text, "",
        "Hosts that clients' certificates may be for, separated by commas; one of them is enough."),
      Flag(
        "client-cert-allowed-cn", .text, "", "Common names that client certificates may have, separated by commas."),
      Flag("trusted-ca-file", .text, "", "Who signs clients' certificates. With it clients must have one."),
      Flag("auto-tls", .boolean, "false", "Make a certificate for clients, in the data directory."),
      Flag(
        "peer-cert-file", .text, "", "The certificate for https:// URLs of members, with those between it and its CA."),
      Flag("peer-key-file", .text, "", "Its key."),
      Flag("peer-client-cert-file", .text, "", "The certificate as a client of other members, if it is another."),
      Flag("peer-client-key-file", .text, "", "Its key."),
      Flag(
        "peer-client-cert-auth", .boolean, "false",
        "Members must have certificates that --peer-trusted-ca-file verifies."),
      Flag("peer-trusted-ca-file", .text, "", "Who signs members' certificates. With it members must have one."),
      Flag("peer-cert-allowed-cn", .text, "", "Common names that members' certificates may have, separated by commas."),
      Flag(
        "peer-cert-allowed-hostname", .text, "", "Hosts that members' certificates may be for, separated by commas."),
      Flag(
        "peer-auto-tls", .boolean, "false", "Make a certificate for members, in the data directory. Nobody verifies it."
      ),
      Flag("peer-crl-file", .text, "", "Certificates of members that are revoked."),
      Flag(
        "peer-skip-client-san-verification", .boolean, "false",
        aliases: ["experimental-peer-skip-client-san-verification"],
        "Don't compare where a member connects from with its certificate."),
      Flag("self-signed-cert-validity", .integer, "1", "Years that a made certificate lasts."),
      Flag(
        "cipher-suites", .text, "", "Cipher suites of TLS 1.2 by Go's names, separated by commas, the preferred first."),
      Flag("tls-min-version", .text, "TLS1.2", "The oldest TLS: TLS1.2 or TLS1.3."),
      Flag("tls-max-version", .text, "", "The newest TLS."),
      Flag("cors", .text, "*", "Origins of web pages that may use the JSON gateway; * or nothing is all of them."),
      Flag(
        "host-whitelist", .text, "*", "Host names that HTTP requests may be for; * or nothing is all of them."),
    ])

  static let auth = Group(
    title: "Auth",
    flags: [
      Flag(
        "auth-token", .text, "simple",
        "What users are given who log in: simple, or jwt,sign-method=M,pub-key=FILE,priv-key=FILE,ttl=5m."),
      Flag("auth-token-ttl", .integer, "300", "Seconds that a simple token lives without being used."),
      Flag("bcrypt-cost", .integer, "10", "The cost of hashing passwords, 4 to 31: each step doubles the work."),
      Flag("auth-min-password-length", .integer, "0", "Bytes that a new password must have, up to 72."),
    ])

  /// Whether the flag restricts access or detects corruption. Such a setting is never dropped without a warning.
  static func isProtective(_ flag: Flag) -> Bool {
    let others = [
      "enable-grpc-gateway", "feature-gates", "initial-corrupt-check", "corrupt-check-time",
      "compact-hash-check-enabled", "listen-client-urls", "listen-client-http-urls", "listen-peer-urls",
    ]
    return others.contains(flag.name) || (security.flags + auth.flags).contains { $0.name == flag.name }
  }

  static let monitoring = Group(
    title: "Profiling and monitoring",
    flags: [
      Flag(
        "enable-pprof", .boolean, "false",
        .idle("there is no Go runtime to profile; perf shows this program's functions"), "Serve profiles."),
      Flag(
        "metrics", .text, "basic", "What /metrics has: basic, or extensive with a histogram for each method."),
      Flag(
        "listen-metrics-urls",
        "Extra addresses that serve only metrics and health: http://host:port or unix://path."),
      Flag(
        "enable-distributed-tracing", .boolean, "false", aliases: ["experimental-enable-distributed-tracing"],
        .idle(noTracing), "Trace requests by OpenTelemetry."),
      Flag(
        "distributed-tracing-address", .text, "localhost:4317", aliases: ["experimental-distributed-tracing-address"],
        .idle(noTracing), "Where traces go."),
      Flag(
        "distributed-tracing-service-name", .text, "etcd",
        aliases: ["experimental-distributed-tracing-service-name"], .idle(noTracing), "Under what name."),
      Flag(
        "distributed-tracing-instance-id", .text, "", aliases: ["experimental-distributed-tracing-instance-id"],
        .idle(noTracing), "Under what number."),
      Flag(
        "distributed-tracing-sampling-rate", .integer, "0",
        aliases: ["experimental-distributed-tracing-sampling-rate"], .idle(noTracing), "How many of a million."),
    ])

  static let logging = Group(
    title: "Logging",
    flags: [
      Flag("log-level", .text, "info", "Lowest level that is logged: debug, info, warn, error, panic or fatal."),
      Flag(
        "log-outputs", .text, "default", aliases: ["log-output"],
        "Where to: default (stderr), stderr, stdout or files, separated by commas."),
      Flag("log-format", .text, "console", "How: console, a line of words; or json, an object a line as etcd's."),
      Flag(
        "logger", .text, "console", "zap is --log-format json, capnslog --log-format console, where that isn't given."),
      Flag("debug", .boolean, "false", "The same as --log-level debug."),
      Flag(
        "log-package-levels", .text, "", .idle("all parts have the level of --log-level"),
        "Levels of single packages."),
      Flag(
        "enable-log-rotation", .boolean, "false",
        .idle("files are appended to: logrotate with copytruncate cuts them"), "Begin new log files."),
      Flag(
        "log-rotation-config-json", .text,
        #"{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}"#,
        .idle("files are appended to"), "When new log files begin."),
    ])

  private static let noProxy = "there is no v2 proxy"

  static let past = Group(
    title: "Of earlier etcd releases",
    flags: [
      Flag("proxy", .text, "off", .refused(noProxy), "Be a proxy: off, readonly or on."),
      Flag("proxy-failure-wait", .integer, "5000", .idle(noProxy), "The proxy's times."),
      Flag("proxy-refresh-interval", .integer, "30000", .idle(noProxy), "The proxy's times."),
      Flag("proxy-dial-timeout", .integer, "1000", .idle(noProxy), "The proxy's times."),
      Flag("proxy-write-timeout", .integer, "5000", .idle(noProxy), "The proxy's times."),
      Flag("proxy-read-timeout", .integer, "0", .idle(noProxy), "The proxy's times."),
      Flag(
        "experimental-enable-v2v3", .text, "",
        .refused("keys of the v2 API have a store of their own: see --enable-v2"),
        "Serve v2 requests under a prefix."),
    ])
}
