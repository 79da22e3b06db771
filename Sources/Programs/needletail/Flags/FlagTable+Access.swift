// The flag groups for the configuration file, security, authentication, monitoring, logging and earlier etcd releases.

extension FlagTable {
  static let file = Group(
    title: "Configuration file",
    flags: [
      .configFile
    ])

  private static let noTracing = "requests are not traced; slow requests are logged"

  static let security = Group(
    title: "Security",
    flags: [
      .certFile, .keyFile,
      Flag(
        "client-cert-file", .text, "", .idle("the JSON gateway runs inside the server and opens no connection"),
        "Certificate for the server's connections to itself."),
      Flag(
        "client-key-file", .text, "", .idle("--client-cert-file is not used"),
        "Path to the private key of --client-cert-file."),
      .clientCertAuth, .clientCRLFile, .clientCertAllowedHostname, .clientCertAllowedCN, .trustedCAFile, .autoTLS,
      .peerCertFile, .peerKeyFile, .peerClientCertFile, .peerClientKeyFile, .peerClientCertAuth, .peerTrustedCAFile,
      .peerCertAllowedCN, .peerCertAllowedHostname, .peerAutoTLS, .peerCRLFile, .peerSkipClientSANVerification,
      .selfSignedCertValidity, .cipherSuites, .tlsMinVersion, .tlsMaxVersion,
      Flag(
        "cors", allowList: \.http.browsers.origins,
        "Comma-separated origins whose web pages may use the server, such as https://app.example. * allows all."),
      Flag(
        "host-whitelist", allowList: \.http.browsers.hosts, ignoresCase: true,
        "Comma-separated host names accepted in HTTP requests. With *, programs may use any name, "
          + "and web pages only the server's own."),
    ])

  static let auth = Group(
    title: "Authentication",
    flags: [
      .authToken,
      Flag(
        "auth-token-ttl", integer: \.node.users.tokenTTL, in: 0...Int(Int32.max),
        "Seconds after which an unused simple token expires.", traits: .defaultWhenZero),
      Flag(
        "bcrypt-cost", integer: \.node.users.bcryptCost, in: 0...1_000,
        "Cost of password hashing, from 4 to 31. Each step doubles the work."),
      Flag(
        "auth-min-password-length", integer: \.node.users.passwordBytesMin, in: 0...72,
        "Minimum length of a new password in bytes, up to 72."),
    ])

  /// The flags that restrict who may connect. The server does not start if it would ignore one.
  static let clientRestrictions: [Flag] = [
    .clientCertAuth, .clientCRLFile, .clientCertAllowedHostname, .clientCertAllowedCN,
  ]
  static let peerRestrictions: [Flag] = [
    .peerClientCertAuth, .peerCRLFile, .peerCertAllowedCN, .peerCertAllowedHostname,
  ]

  static func isSafetyCritical(_ flag: Flag) -> Bool {
    flag.traits.contains(.safetyCritical) || security.flags.contains(flag) || auth.flags.contains(flag)
  }

  static let monitoring = Group(
    title: "Profiling and monitoring",
    flags: [
      Flag(
        "enable-pprof", .boolean, "false",
        .idle("there is no Go runtime; profile the server with perf"), "Serve Go runtime profiles."),
      .metrics, .listenMetricsURLs,
      Flag(
        "enable-distributed-tracing", .boolean, "false", aliases: ["experimental-enable-distributed-tracing"],
        .idle(noTracing), "Trace requests with OpenTelemetry."),
      Flag(
        "distributed-tracing-address", .text, "localhost:4317", aliases: ["experimental-distributed-tracing-address"],
        .idle(noTracing), "Address of the trace collector."),
      Flag(
        "distributed-tracing-service-name", .text, "etcd",
        aliases: ["experimental-distributed-tracing-service-name"], .idle(noTracing), "Service name in traces."),
      Flag(
        "distributed-tracing-instance-id", .text, "", aliases: ["experimental-distributed-tracing-instance-id"],
        .idle(noTracing), "Instance ID in traces."),
      Flag(
        "distributed-tracing-sampling-rate", .integer, "0",
        aliases: ["experimental-distributed-tracing-sampling-rate"], .idle(noTracing),
        "Number of spans sampled per million."),
    ])

  static let logging = Group(
    title: "Logging",
    flags: [
      .logLevel, .logOutputs, .logFormat, .logger, .debug,
      Flag(
        "log-package-levels", .text, "", .idle("--log-level applies to all components"),
        "Log levels of individual packages."),
      Flag(
        "enable-log-rotation", .boolean, "false",
        .idle("log files are only appended to; use logrotate with copytruncate"), "Rotate log files."),
      Flag(
        "log-rotation-config-json", .text,
        #"{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}"#,
        .idle("log files are only appended to; use logrotate with copytruncate"), "Settings of log rotation."),
    ])

  private static let noProxy = "there is no v2 proxy"

  static let past = Group(
    title: "Flags of earlier etcd releases",
    flags: [
      Flag(
        "proxy", .text, "off", .refused(noProxy), "Mode of the v2 proxy: off, readonly or on.",
        traits: .defaultWhenEmpty),
      Flag(
        "proxy-failure-wait", .integer, "5000", .idle(noProxy),
        "Milliseconds for which the v2 proxy avoids a failed endpoint."),
      Flag(
        "proxy-refresh-interval", .integer, "30000", .idle(noProxy),
        "Milliseconds between the v2 proxy's endpoint refreshes."),
      Flag("proxy-dial-timeout", .integer, "1000", .idle(noProxy), "Dial timeout of the v2 proxy, in milliseconds."),
      Flag("proxy-write-timeout", .integer, "5000", .idle(noProxy), "Write timeout of the v2 proxy, in milliseconds."),
      Flag("proxy-read-timeout", .integer, "0", .idle(noProxy), "Read timeout of the v2 proxy, in milliseconds."),
      Flag(
        "experimental-enable-v2v3", .text, "",
        .refused("v2 keys are kept in a separate store; use --enable-v2"),
        "Serve the v2 API from a prefix of the v3 store."),
    ])
}

// The flags that other code refers to.
extension Flag {
  static let configFile = Flag(
    "config-file", .text, "",
    "Path to a YAML configuration file. If set, all other flags and environment variables are ignored.")
  static let certFile = Flag(
    "cert-file", .text, "", "Path to the server certificate chain for https:// and unixs:// client URLs.")
  static let keyFile = Flag("key-file", .text, "", "Path to the private key of --cert-file.")
  static let clientCertAuth = Flag(
    "client-cert-auth", .boolean, "false", "Require client certificates signed by --trusted-ca-file.")
  static let clientCRLFile = Flag("client-crl-file", .text, "", "Path to the revocation list for client certificates.")
  static let clientCertAllowedHostname = Flag(
    "client-cert-allowed-hostname", .text, "",
    "Comma-separated host names. A client certificate must be valid for one of them.")
  static let clientCertAllowedCN = Flag(
    "client-cert-allowed-cn", .text, "", "Comma-separated common names allowed in client certificates.")
  static let trustedCAFile = Flag(
    "trusted-ca-file", .text, "",
    "Path to the CA certificates that verify clients. If set, client certificates are required.")
  static let autoTLS = Flag(
    "auto-tls", .boolean, "false", "Generate a self-signed certificate for client URLs in the data directory.")
  static let peerCertFile = Flag("peer-cert-file", .text, "", "Path to the certificate chain for https:// peer URLs.")
  static let peerKeyFile = Flag("peer-key-file", .text, "", "Path to the private key of --peer-cert-file.")
  static let peerClientCertFile = Flag(
    "peer-client-cert-file", .text, "", "Path to a separate certificate for outgoing peer connections.")
  static let peerClientKeyFile = Flag(
    "peer-client-key-file", .text, "", "Path to the private key of --peer-client-cert-file.")
  static let peerClientCertAuth = Flag(
    "peer-client-cert-auth", .boolean, "false", "Require peer certificates signed by --peer-trusted-ca-file.")
  static let peerTrustedCAFile = Flag(
    "peer-trusted-ca-file", .text, "",
    "Path to the CA certificates that verify peers. If set, peer certificates are required.")
  static let peerCertAllowedCN = Flag(
    "peer-cert-allowed-cn", .text, "", "Comma-separated common names allowed in peer certificates.")
  static let peerCertAllowedHostname = Flag(
    "peer-cert-allowed-hostname", .text, "",
    "Comma-separated host names. A peer certificate must be valid for one of them.")
  static let peerAutoTLS = Flag(
    "peer-auto-tls", .boolean, "false",
    "Generate a self-signed peer certificate in the data directory. Peers are not authenticated.")
  static let peerCRLFile = Flag("peer-crl-file", .text, "", "Path to the revocation list for peer certificates.")
  static let peerSkipClientSANVerification = Flag(
    "peer-skip-client-san-verification", .boolean, "false", aliases: ["experimental-peer-skip-client-san-verification"],
    "Do not check a peer's source address against its certificate.")
  static let selfSignedCertValidity = Flag(
    "self-signed-cert-validity", .integer, "1", "Validity of generated certificates, in years.")
  static let cipherSuites = Flag(
    "cipher-suites", .text, "", "Comma-separated TLS 1.2 cipher suites, by Go name, in order of preference.")
  static let tlsMinVersion = Flag("tls-min-version", .text, "TLS1.2", "Minimum TLS version: TLS1.2 or TLS1.3.")
  static let tlsMaxVersion = Flag("tls-max-version", .text, "", "Maximum TLS version: TLS1.2 or TLS1.3.")
  static let authToken = Flag(
    "auth-token", .text, "simple", "Token type: simple, or jwt,sign-method=METHOD,pub-key=FILE,priv-key=FILE,ttl=5m.")
  static let metrics = Flag(
    "metrics", .text, "basic",
    "Level of detail of /metrics: basic, or extensive to add a latency histogram for each method.",
    traits: .defaultWhenEmpty)
  static let listenMetricsURLs = Flag(
    "listen-metrics-urls", "Additional URLs that serve only metrics and health checks: http://host:port or unix://path."
  )
  static let logLevel = Flag(
    "log-level", .text, "info", "Minimum log level: debug, info, warn, error, panic or fatal.",
    traits: .defaultWhenEmpty)
  static let logOutputs = Flag(
    "log-outputs", .text, "default", aliases: ["log-output"],
    "Comma-separated log destinations: default (stderr), stderr, stdout or file paths.")
  static let logFormat = Flag(
    "log-format", .text, "console", "Log format: console for plain text, or json for one object per line.",
    traits: .defaultWhenEmpty)
  static let logger = Flag(
    "logger", .text, "console", "Sets the default of --log-format: zap selects json, capnslog console.",
    traits: .defaultWhenEmpty)
  static let debug = Flag("debug", .boolean, "false", "Same as --log-level debug.")
}
