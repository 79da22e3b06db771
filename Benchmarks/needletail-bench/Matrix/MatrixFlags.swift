// The settings of a matrix as flags, which `server` and `matrix` share. A comma-separated list is an axis.
import ArgumentParser
import BenchDrivers
import BenchReports

struct MatrixFlags: ParsableArguments {
  static var shapeHelp: ArgumentHelp {
    "Shapes of the records, comma-separated: \(RecordShape.names). The default is pods."
  }
  static var valueSizeHelp: ArgumentHelp {
    "Value size in bytes, up to 1MiB, comma-separated. 100:90/10k:10 mixes two sizes with the weights 90 and 10."
  }
  static var dataFileHelp: ArgumentHelp {
    """
    Load these records instead of generated ones: a snapshot of etcd or Needletail, the output of mdb_dump, or JSON \
    lines such as {"key": "k", "value": "v"}. - is standard input.
    """
  }

  static var requestsHelp: ArgumentHelp {
    ArgumentHelp(
      "The test get reads this file's keys, one per line, in order and repeatedly. Absent keys count as misses.",
      valueName: "file")
  }

  static func countHelp(default count: String) -> ArgumentHelp {
    ArgumentHelp(
      """
      Number of records, such as 250k or 1M. The default is \(count), or all of --data-file. A data file's records are \
      sampled, or repeated with a suffix on each key.
      """)
  }

  private static func switchHelp(_ text: String) -> ArgumentHelp {
    ArgumentHelp(text + " The value is optional: 'no,yes' measures both.", valueName: "no,yes")
  }

  @Option(help: "Tests, comma-separated: \(ServerWorkload.names.joined(separator: ", ")).") var tests: String?
  @Option(help: "A file of YCSB core properties, or workloada to workloadf.") var workloadFile: String?
  @Option(help: "Keys per range, from a random key towards the end of the prefix. The default is 100.") var limit:
    String?
  @Option(help: "Distribution of the requested keys: uniform, zipfian, latest, or hot (100 keys).")
  var distribution: String?
  @Option(help: requestsHelp) var requests: String?
  @Option(help: "Open-loop rates in requests/s, comma-separated, such as 500,20k.") var rates: String?
  @Option(
    help: ArgumentHelp(
      "Background loads, each at its own rate, such as put@1k,range:10k@5 for 1,000 puts/s and 5 ranges/s of 10,000 keys. "
        + "With put@0/1k/5k, each of these rates is measured. put@100@leader sends them to another --endpoint.",
      valueName: "test@rate,…"))
  var beside: String?
  @Option(
    help: ArgumentHelp(
      "A latency limit, such as p99=1ms. With --rates, say whether each configuration stays within it. Without, search "
        + "for the highest rate that does.",
      valueName: "percentile=time"))
  var within: String?
  @Option(help: "Duration of each measurement, such as 3, 500ms or 1m.") var seconds: String?
  @Option(help: "Client threads, which share the connections. The default is 1.") var clientThreads: String?
  @Option(help: "warm, or cold: restart the server with its files evicted, and skip the warm-up.") var cache: String?
  @Option(help: "Record latency over time in intervals of this length, such as 100ms.") var interval: String?
  @Option(help: "Events during each measurement: kill-leader@10s, compact@T, defrag@T, snapshot@T.")
  var events: String?

  @Option(help: countHelp(default: "100k")) var n: String?
  @Option(help: shapeHelp) var shape: String?
  @Option(help: "Key size in bytes, at least 8.") var keySize: String?
  @Option(help: valueSizeHelp) var valueSize: String?
  @Option(help: dataFileHelp) var dataFile: String?
  @Option(help: "The prefix of all keys. On a target the default is \(Dataset.targetPrefix).") var prefix: String?
  @Flag(help: "Read the first --n keys that the target has under --prefix, and write nothing.") var existing = false

  @Option(help: "linearizable (the default), serializable, or both.") var reads: String?
  @Option(
    help: """
      Members of each cluster, 1 to 7, all on this machine. Their CPU time is added up. A sum such as 2+1 divides them \
      into the sites a, b and so on.
      """)
  var members: String?
  @Option(
    help: ArgumentHelp(
      "Simulate this round-trip time between members, such as 20ms. 1ms/60ms gives it within a site and between sites.",
      valueName: "time"))
  var rtt: String?
  @Option(help: ArgumentHelp("The leader's site. The default is a.", valueName: "site")) var leader: String?
  @Option(help: "Needletail read replicas between the clients and each cluster, 0 to 7. The default is 0.")
  var replicas: String?
  @Option(help: "The member that clients use: leader, follower, all, or a site such as b.")
  var endpoint: String?
  @Option(help: "How clients connect: tcp (the default), unix, or tcp,unix.") var socket: String?
  @Option(help: switchHelp("Start the servers with a generated certificate, and connect over TLS.")) var tls: String?
  @Option(help: switchHelp("Start the servers with authentication, and connect as a generated user.")) var auth: String?
  @Option(help: "A cgroup memory limit for each member and replica, such as 256MiB. Requires root.") var memory: String?

  @Option(
    help: ArgumentHelp(
      "Comma-separated endpoints of a running server. Repeat it to compare several.", valueName: "host:port"))
  var target: [String] = []
  @Option(help: "The target's protocol: etcd, redis or native (Needletail's own).") var `protocol`: String?
  @Option(help: "The CA that signed the target's certificate.") var cacert: String?
  @Option(help: "The client certificate.") var cert: String?
  @Option(help: "The key of the client certificate.") var key: String?
  @Option(help: "NAME or NAME:PASSWORD on the target. A missing password comes from ETCDCTL_PASSWORD or a prompt.")
  var user: String?
  @Flag(help: "Do not verify the target's certificate.") var insecureSkipTlsVerify = false
  @Option(
    help: "Write limit for the target, such as 64MiB. Writes also stop at half of its free quota.")
  var maxWriteBytes: String?

  /// The steps of a search are shorter than other measurements.
  var defaultSeconds: Double { within != nil && rates == nil ? 1 : 3 }

  /// Whether the flags alone select an open loop.
  var isOpen: Bool { rates != nil || within != nil }

  var settings: Settings {
    func text(_ isOn: Bool) -> String? { isOn ? "yes" : nil }
    return Settings(
      flags: [
        "tests": tests, "workload-file": workloadFile, "limit": limit, "distribution": distribution, "rates": rates,
        "seconds": seconds, "client-threads": clientThreads, "cache": cache, "interval": interval, "events": events,
        "requests": requests, "beside": beside, "within": within, "n": n,
        "shape": shape, "key-size": keySize, "value-size": valueSize, "data-file": dataFile, "prefix": prefix,
        "existing": text(existing), "reads": reads?.replacing(/\bboth\b/, with: "linearizable,serializable"),
        "members": members, "rtt": rtt, "leader": leader,
        "replicas": replicas, "socket": socket,
        "endpoint": endpoint, "tls": tls, "auth": auth, "memory": memory,
        "protocol": self.protocol, "cacert": cacert, "cert": cert, "key": key, "user": user,
        "insecure-skip-tls-verify": text(insecureSkipTlsVerify), "max-write-bytes": maxWriteBytes,
      ], targets: target.distinct)
  }
}

extension Matrix {
  /// Flags override the records, tests and loads. `--target` adds a configuration.
  mutating func apply(flags settings: Settings) throws {
    if case .servers(let setups) = subject {
      subject = .servers(setups + (try settings.forEachTarget.flatMap { try Setup(target: $0).variants($0) }))
      for i in loads.indices {
        try loads[i].read(settings)
        if loads[i].isOpen { try loads[i].readRates(settings) }
      }
      if let limit = try settings.value("within", "a percentile and a latency, such as p99=1ms", LatencyLimit.init) {
        (ask.limit, ask.latency) = (limit, limit.figure.key)
        for i in loads.indices where !settings.has("rates") { loads[i].rates = nil }
      }
    } else {
      for i in loads.indices { try loads[i].readCache(settings) }
    }
    try readRecords(settings)
    try readWorkloads(settings)
    try settings.finish(
      servers.isEmpty && records.source == .generated ? "for engines" : "together with the other settings")
    dropFloorIfUnsupported()
    warnAboutPartialEffects(of: settings)
    try checkCombinations()
    warnAboutTopologies()
  }
}
