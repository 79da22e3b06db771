// The server's flags, environment variables and configuration file are parsed as in etcd.
import Foundation
import NeedletailMember
import NeedletailMessages
import NeedletailServer
import NeedletailTransport
import Testing

@testable import needletail

private func given(
  _ words: String..., environment: [String: String] = [:], files: [String: String] = [:]
) throws -> FlagValues {
  try FlagValues(words, environment: environment, table: .server) { (path) throws(FlagError) in
    guard let text = files[path] else { throw FlagError(description: "no file \(path)") }
    return try ConfigFile(Array(text.utf8))
  }
}

extension FlagValues {
  fileprivate subscript(name: String) -> String? { self[FlagTable.server.flag(name)!] }
}

private func rejection(_ words: String..., environment: [String: String] = [:]) -> FlagError? {
  rejection(of: words, environment: environment)
}

private func rejection(of words: [String], environment: [String: String] = [:]) -> FlagError? {
  do {
    let values = try FlagValues(words, environment: environment, table: .server) { (_) throws(FlagError) in
      try ConfigFile([])
    }
    _ = try Configuration(values)
    return nil
  } catch {
    return error
  }
}

@Suite struct ServerFlagTests {
  @Test func serverFlagsAcceptOneOrTwoDashesAnEqualsSignAndNamesFromOtherEtcdReleases() throws {
    for words in [
      ["--name", "x", "--pre-vote"], ["-name=x", "-pre-vote=true"], ["--name=x", "--pre-vote=1"],
      ["--name", "y", "--name", "x", "--pre-vote", "--"],
    ] {
      let values = try FlagValues(words, environment: [:], table: .server) { (_) throws(FlagError) in
        try ConfigFile([])
      }
      #expect(values["name"] == "x" && values["pre-vote"].flatMap(Bool.init(goSyntax:)) == true, "\(words)")
    }
    #expect(try given("--data-dir=")["data-dir"] == nil && given("--wal-dir=")["wal-dir"] == "")
    // A flag's name in another etcd release is an alias.
    #expect(try given("--experimental-warning-apply-duration", "3ms")["warning-apply-duration"] == "3ms")
  }

  @Test func invalidFlagsAreRejectedWithGosMessages() {
    for (error, text) in [
      (rejection("--bogus-thing-nobody-has"), "flag provided but not defined: -bogus-thing-nobody-has"),
      (rejection("--data-dri", "x"), "flag provided but not defined: -data-dri; did you mean --data-dir?"),
      (
        rejection("-lisen-client-urls=x"),
        "flag provided but not defined: -lisen-client-urls; did you mean --listen-client-urls?"
      ),
      (rejection("--name"), "flag needs an argument: -name"),
      (rejection("--max-txn-ops", "abc"), "invalid value \"abc\" for flag -max-txn-ops: parse error"),
      (rejection("--pre-vote=maybe"), "invalid boolean value \"maybe\" for -pre-vote: parse error"),
      (rejection("---x"), "bad flag syntax: ---x"), (rejection("--=x"), "bad flag syntax: --=x"),
    ] {
      #expect(error?.description == text && error?.status == 2 && error?.showsUsage == true, "\(text)")
    }
    let extra = rejection("--pre-vote", "false")
    #expect(extra?.description.contains("'false' is not a valid flag") == true && extra?.status == 1)
    let variable = rejection(environment: ["ETCD_MAX_TXN_OPS": "abc"])
    #expect(variable?.description.contains("\"abc\" for ETCD_MAX_TXN_OPS") == true && variable?.status == 1)
  }

  @Test func grpcFlagsSetTheHTTP2Limits() throws {
    func limits(_ words: String...) throws -> HTTP2Limits {
      try Configuration(
        FlagValues(words, environment: [:], table: .server) { (_) throws(FlagError) in try ConfigFile([]) }
      ).options.http2
    }
    let standard = try limits()
    #expect(standard.messageBytes == 1_572_864 + 524_288 && standard.streams == .max)
    #expect(standard.pingInterval_ms == 5_000 && standard.keepAlive_ms == 7_200_000)
    #expect(standard.keepAliveTimeout_ms == 20_000)
    let given = try limits(
      "--max-request-bytes=1000", "--max-concurrent-streams=7", "--grpc-keepalive-min-time=1s",
      "--grpc-keepalive-interval=2s", "--grpc-keepalive-timeout=3s")
    #expect(given.messageBytes == 1_000 + 524_288 && given.streams == 7 && given.pingInterval_ms == 1_000)
    #expect(given.keepAlive_ms == 2_000 && given.keepAliveTimeout_ms == 3_000)
    #expect(try limits("--grpc-keepalive-interval=0").keepAlive_ms > 1 << 39)
  }

  @Test func invalidServerFlagsAreRejectedWithAMessageNamingTheProblem() {
    for (words, part) in [
      (["--initial-cluster", "a=http://x:2380,b=http://x:2380"], "duplicate url"),
      (["--listen-peer-urls", "name"], "neither http"),
      (["--listen-client-urls", "https://127.0.0.1:2379"], "TLS"), (["--proxy", "on"], "proxy"),
      (["--discovery-srv", "example.org", "--initial-cluster", "a=http://h:1"], "Choose one of"),
      (["--experimental-enable-v2v3", "/v2"], "v2"),
      (["--heartbeat-interval", "300"], "at least as 5 times"), (["--election-timeout", "60000"], "too long"),
      (["--log-level", "loud"], "log-level"), (["--log-format", "xml"], "log-format"),
      (["--auto-compaction-mode", "x"], "periodic"),
      (["--listen-metrics-urls", "http://0.0.0.0:2379"], "port or path"),
      (["--warning-apply-duration", "100"], "parse error"),
    ] {
      let error = rejection(of: words)
      #expect(error?.description.contains(part) == true, "\(words): \(error?.description ?? "taken")")
    }
  }

  @Test func incompleteOrConflictingTLSFlagsAreRejected() throws {
    let https = ["--listen-client-urls", "https://127.0.0.1:1"]
    let pair = ["--cert-file", "c", "--key-file", "k"]
    for (words, part) in [
      ([], "TLS key/cert (--cert-file, --key-file) must be provided for client url https://127.0.0.1:1 with HTTPS"),
      (["--cert-file", "c"], "KeyFile and CertFile must both be present[key: , cert: c]"),
      (pair + ["--client-cert-auth"], "--client-cert-auth needs --trusted-ca-file"),
      (pair + ["--client-crl-file", "l"], "--client-crl-file needs --trusted-ca-file"),
      (pair + ["--cipher-suites", "TLS_X"], "unexpected TLS cipher suite \"TLS_X\""),
      (pair + ["--cipher-suites", "TLS_RSA_WITH_RC4_128_SHA"], "is not available in this OpenSSL"),
      (pair + ["--tls-min-version", "TLS1.1"], "unexpected TLS version \"TLS1.1\" (must be one of: TLS1.2, TLS1.3)"),
      (pair + ["--tls-min-version", "TLS1.3", "--tls-max-version", "TLS1.2"], "is greater than max version"),
      (
        pair + ["--tls-min-version", "TLS1.3", "--cipher-suites", "TLS_AES_128_GCM_SHA256"],
        "cipher suites cannot be configured when only TLS1.3 is enabled"
      ), (["--auto-tls", "--self-signed-cert-validity", "0"], "selfSignedCertValidity is invalid"),
    ] {
      let error = rejection(of: https + words)
      #expect(error?.description.contains(part) == true, "\(words): \(error?.description ?? "taken")")
    }
    func security(_ words: [String]) throws -> SecurityConfiguration {
      try Configuration(
        FlagValues(words, environment: [:], table: .server) { (_) throws(FlagError) in try ConfigFile([]) }
      ).security
    }
    // Without an https URL, the TLS flags have no effect, which is an error for those that restrict access.
    let plain = try security(pair + ["--auto-tls", "--client-cert-auth=false", "--client-crl-file="])
    #expect(plain.options == nil && plain.warnings.count == 3)
    for restriction in ["--client-cert-auth", "--client-crl-file=l", "--client-cert-allowed-cn=a"] {
      #expect(rejection(of: pair + [restriction])?.description.contains("would be ignored") == true)
    }
    #expect(try security(https + pair).options?.verifies == false)
    // As in etcd, a trusted CA file by itself requires client certificates.
    #expect(try security(https + pair + ["--trusted-ca-file", "a"]).options?.verifies == true)
    let both = try security(
      [
        "--listen-client-urls", "https://127.0.0.1:1,http://127.0.0.1:1", "--client-cert-auth", "--trusted-ca-file",
        "a",
      ]
        + pair)
    #expect(both.warnings.count == 2)
    #expect(try security(https + ["--auto-tls"]).isAutomatic)
  }

  @Test func incompleteOrConflictingPeerTLSFlagsAreRejectedForHTTPSPeerURLs() throws {
    let https = ["--listen-peer-urls", "https://127.0.0.1:1"]
    let pair = ["--peer-cert-file", "c", "--peer-key-file", "k"]
    let trusted = pair + ["--peer-trusted-ca-file", "a"]
    for (words, part) in [
      ([], "cannot listen on TLS for 127.0.0.1:1: KeyFile and CertFile are not presented"),
      (["--peer-cert-file", "c"], "KeyFile and CertFile must both be present[key: , cert: c]"),
      (pair + ["--peer-client-cert-auth"], "--peer-client-cert-auth needs --peer-trusted-ca-file"),
      (pair + ["--peer-crl-file", "l"], "--peer-crl-file needs --peer-trusted-ca-file"),
      (
        trusted + ["--peer-client-cert-file", "c"],
        "ClientKeyFile and ClientCertFile must both be present or both absent"
      ),
      (
        trusted + ["--peer-cert-allowed-cn", "a,b", "--peer-cert-allowed-hostname", "h"],
        "AllowedCNs and AllowedHostnames are mutually exclusive (cns=[a b], hostnames=[h])"
      ), (["--peer-auto-tls", "--peer-client-cert-auth"], "--peer-auto-tls certificates have no CA"),
      (pair + ["--listen-peer-urls", "https://127.0.0.1:1,http://127.0.0.1:1"], "use separate ports"),
    ] {
      let error = rejection(of: https + words)
      #expect(error?.description.contains(part) == true, "\(words): \(error?.description ?? "taken")")
    }
    func security(_ words: [String]) throws -> PeerSecurityConfiguration {
      try Configuration(
        FlagValues(words, environment: [:], table: .server) { (_) throws(FlagError) in try ConfigFile([]) }
      ).cluster.security
    }
    let plain = try security(["--listen-peer-urls", "http://127.0.0.1:1", "--peer-client-cert-auth"] + pair)
    #expect(plain.sides == nil && plain.warnings.map(\.name) == ["--listen-peer-urls", "--listen-peer-urls"])
    let both = try security(https + trusted + ["--peer-client-cert-file", "d", "--peer-client-key-file", "l"])
    #expect(both.sides?.accepting.verifies == true && both.sides?.accepting.certificate?.path == "c")
    #expect(both.sides?.dialling.verifies == true && both.sides?.dialling.certificate?.path == "d")
    #expect(both.checksOrigins && both.warnings.isEmpty)
    let automatic = try security(https + ["--peer-auto-tls"])
    #expect(automatic.isAutomatic && automatic.sides?.dialling.verifies == false && automatic.warnings.count == 1)
  }

  /// `ask` responds as a DNS server does.
  @Test func dnsSRVDiscoveryBuildsTheInitialClusterAndFailsIfThisMemberIsNotListed() throws {
    @Sendable func number(_ value: Int) -> [UInt8] { [UInt8(value >> 8), UInt8(value & 255)] }
    @Sendable func name(_ text: String) -> [UInt8] {
      text.split(separator: ".").flatMap { [UInt8($0.utf8.count)] + Array($0.utf8) } + [0]
    }
    @Sendable func answer(_ servers: [(port: Int, host: String)]) -> [UInt8] {
      servers.reduce(number(7) + number(0x8180) + number(0) + number(servers.count) + [0, 0, 0, 0]) { message, server in
        let target = name(server.host)
        let head = name("x") + number(33) + number(1) + [0, 0, 0, 60] + number(6 + target.count)
        return message + head + number(1) + number(1) + number(server.port) + target
      }
    }
    var discovery = try #require(
      try ClusterDiscovery(given("--discovery-srv", "example.test", "--discovery-srv-name", "blue")))
    discovery.ask = { name in
      name == "_etcd-server-blue._tcp.example.test"
        ? answer([(1, "127.0.0.1"), (2, "127.0.0.1"), (3, "127.0.0.1")]) : []
    }
    var plan = ClusterPlan()
    (plan.name, plan.peerURLs) = ("b", ["http://127.0.0.1:2"])
    plan.initialMembers = try discovery.initialMembers(plan)
    #expect(plan.initialMembers.map(\.name) == ["0", "b", "2"] && plan.objection == nil)
    #expect(plan.initialMembers.map(\.peerURLs) == [1, 2, 3].map { ["http://127.0.0.1:\($0)"] })
    plan.peerURLs = ["http://127.0.0.1:9"]
    #expect(throws: JoinError.self) { try discovery.initialMembers(plan) }
    discovery.ask = { _ in nil }
    #expect(throws: JoinError.self) { try discovery.initialMembers(plan) }
  }

  @Test func flagsOverrideEnvironmentVariables() throws {
    let values = try given(
      "--name", "flag",
      environment: [
        "ETCD_NAME": "variable", "ETCD_MAX_TXN_OPS": "7", "ETCD_BOGUS": "1", "ETCDCTL_API": "3", "ETCD_DATA_DIR": "",
        "ETCD_EXPERIMENTAL_COMPACTION_BATCH_LIMIT": "5",
      ])
    #expect(values["name"] == "flag" && values["max-txn-ops"] == "7" && values["data-dir"] == nil)
    #expect(values["compaction-batch-limit"] == "5")
    #expect(values.warnings.map(\.name) == ["ETCD_BOGUS", "ETCD_NAME"])
    #expect(values.warnings.last?.message.contains("shadowed by corresponding flag") == true)
  }

  @Test func unimplementedEtcdFlagsCauseAWarningOnlyWhenSetToANonDefaultValue() throws {
    let silent = try given(
      "--initial-cluster-state", "new", "--strict-reconfig-check=true", "--max-wals=0x5", "--auth-token=simple")
    #expect(silent.warnings.isEmpty)
    let loud = try given("--unsafe-no-fsync", "--max-wals=6")
    #expect(Set(loud.warnings.map(\.name)) == ["--unsafe-no-fsync", "--max-wals"])
  }

  @Test func theConfigFileReplacesFlagsAndEnvironmentVariables() throws {
    let file = """
      # etcd's sample, in part
      name: 'from-file'
      data-dir:
      snapshot-count: 10000
      listen-client-urls: http://127.0.0.1:1,http://127.0.0.1:2
      log-outputs: [stderr, /tmp/x]
      client-transport-security:
        cert-file: c.pem
        client-cert-auth: false
      peer-transport-security: {auto-tls: true, allowed-cn: m, client-cert-auth: true}
      experimental-watch-progress-notify-interval: 5000000000
      nonsense: 1
      """
    let values = try given(
      "--config-file", "f", "--name", "flag", environment: ["ETCD_MAX_TXN_OPS": "7"], files: ["f": file])
    #expect(values["name"] == "from-file" && values["max-txn-ops"] == nil && values["data-dir"] == nil)
    #expect(values["peer-auto-tls"] == "true" && values["cert-file"] == "c.pem")
    #expect(values["peer-cert-allowed-cn"] == "m" && values.isOn(.peerClientCertAuth))
    #expect(Set(values.warnings.map(\.name)) == ["nonsense", "--name"])
    let configuration = try Configuration(values)
    #expect(configuration.security.warnings.map(\.name) == ["--cert-file"])
    #expect(
      configuration.options.node.watch.progress_ms == 5_000 && configuration.options.node.checkpoint.entries == 10_000)
    #expect(configuration.clientAddresses.count == 2)
    #expect(configuration.log.outputs == [.standardError, .file(path: "/tmp/x")])
    let variable = try given(environment: ["ETCD_CONFIG_FILE": "f"], files: ["f": file])
    #expect(variable["name"] == "from-file" && variable.configFile == "f")
  }

  @Test func yamlBooleansSuchAsYesAreAcceptedInTheConfigFileButNotOnTheCommandLine() throws {
    let spellings = [true: ["true", "yes", "Yes", "on", "ON", "y"], false: ["false", "no", "NO", "off", "n"]]
    for (isOn, words) in spellings {
      for word in words {
        let values = try given("--config-file", "f", files: ["f": "debug: \(word)\nname: \(word)\n"])
        #expect(values.isOn(.debug) == isOn, "\(word)")
        #expect(values["name"] == word)
      }
    }
    #expect(throws: FlagError.self) { try given("--config-file", "f", files: ["f": "debug: maybe"]) }
    #expect(throws: FlagError.self) { try given("--debug=yes") }
  }

  @Test func yamlAliasesAndMergeKeysInTheConfigFileAreResolved() throws {
    let short = "client-transport-security: &tls {cert-file: &a a, key-file: b}\n"
    let aliased = try ConfigFile(Array((short + "peer-transport-security: {<<: *tls, key-file: c}\nname: *a").utf8))
    let plain = try ConfigFile(Array((short + "peer-transport-security: {cert-file: a, key-file: c}\nname: a").utf8))
    #expect(aliased == plain)
  }

  @Test func malformedConfigFilesAreRejected() {
    for (text, part) in [
      ("a: [1", "yaml: line"), ("- a", "no mapping"),
      ("a: 1\nb: *x", "line 2: alias *x has no anchor"), ("? [a]\n: 1", "a name is expected"), ("\u{1}", "yaml"),
      (String(repeating: "a: {", count: 40), "deeply"), ("a:\n\t- b", "yaml"),
      ("a: &x [*x]", "recursive"),
    ] {
      var why = "taken"
      do { _ = try ConfigFile(Array(text.utf8)) } catch { why = "\(error)" }
      #expect(why.contains(part), "\(text): \(why)")
    }
    #expect(throws: Never.self) { try ConfigFile([]) }
    #expect((try? ConfigFile(Array("a: {b: 1}\nc: [[1]]".utf8)))?.structuredKeys == ["a", "c"])
    #expect((try? ConfigFile(Array("a: 1\n---\nb: 2".utf8)))?.secondDocumentLine == 2)
    #expect((try? ConfigFile(Array("---\n".utf8)))?.settings.isEmpty == true)
  }

  @Test func durationsAreParsedAsInGo() {
    for (text, nanoseconds) in [
      ("0", 0), ("300ms", 300_000_000), ("1h30m", 5_400_000_000_000), ("1.5s", 1_500_000_000), ("-2us", -2_000),
      ("10µs", 10_000), ("1ns", 1), (".5s", 500_000_000),
    ] as [(String, Int64)] { #expect(GoDuration(text)?.nanoseconds == nanoseconds, "\(text)") }
    for text in ["", "5", "s", "1x", "1 s", "99999999999h", ".s", "1h-1m", "+"] {
      #expect(GoDuration(text) == nil, "\(text)")
    }
    #expect(GoDuration("1ns")?.milliseconds == 1)
  }

  @Test func integerFlagsAcceptGoBasePrefixesAndUnderscoresAndRejectMalformedOrOverflowingValues() {
    for (text, number) in [
      ("0x10", 16), ("0x0b1", 177), ("0b101", 5), ("-0o17", -15), ("1_000", 1_000), ("+7", 7),
      ("9223372036854775807", .max), ("-9223372036854775808", .min), ("-0x8000000000000000", .min),
    ] as [(String, Int)] { #expect(Flag.integer(text) == number, "\(text)") }
    for text in ["", "-", "0x", "_1", "1_", "--1", "1e3", "9223372036854775808"] {
      #expect(Flag.integer(text) == nil, "\(text)")
    }
  }

  @Test func everyFlagHasAValidDefaultAUniqueNameAndHelp() {
    for flag in FlagTable.server.flags where flag.kind != .text && !flag.standard.contains(" ") {
      #expect(flag.takes(flag.standard) && flag.isDefaultValue(flag.standard), "\(flag.name)")
    }
    let names = FlagTable.server.flags.flatMap { [$0.name] + $0.aliases }
    #expect(Set(names).count == names.count)
    for flag in FlagTable.server.flags { #expect(FlagTable.server.help.contains("--\(flag.name) '")) }
  }

  @Test func passingAServerFlagItsDocumentedDefaultLeavesTheConfigurationUnchanged() throws {
    let standard = String(reflecting: ServerOptions.standard)
    for flag in FlagTable.server.flags where flag.store != nil && flag.takes(flag.standard) {
      #expect(try String(reflecting: given("\(flag)=\(flag.standard)").options()) == standard, "\(flag)")
    }
  }

  @Test func eachServerOptionFlagHasADistinctEffectOnTheConfiguration() throws {
    var seen: Set = [String(reflecting: ServerOptions.standard)]
    let values = [
      "true", "false", "36", "8192", "2097152", "7us", "7s", "epoll", "never", "pwritev2", "scalar", "2", "leader",
    ]
    for flag in FlagTable.server.flags where flag.store != nil {
      let accepted = values.lazy.filter { !flag.isDefaultValue($0) }.compactMap {
        try? given("\(flag)=\($0)").options()
      }
      let options = try #require(accepted.first, "\(flag)")
      #expect(seen.insert(String(reflecting: options)).inserted, "\(flag)")
    }
  }

  @Test func theVersionOutputBeginsWithEtcdsVersionWhenTheBinaryIsNamedEtcd() {
    let own = Versions.text(startedAs: "/usr/bin/needletail").split(separator: "\n")
    let etcd = Versions.text(startedAs: "/usr/bin/etcd").split(separator: "\n")
    #expect(own.first == "Needletail Version: \(Version.program)")
    #expect(etcd.first == "etcd Version: \(Version.compatible)" && Set(own) == Set(etcd))
  }
}
