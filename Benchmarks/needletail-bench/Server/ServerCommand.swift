// `needletail-bench server`: the same closed loop on each server in turn, so that whatever disturbs the machine disturbs both.
import ArgumentParser
import Foundation

/// How many sockets, and how many requests in flight on each.
struct LoadShape: Hashable {
  var connections: Int
  var depth: Int

  init(connections: Int, depth: Int) { (self.connections, self.depth) = (connections, depth) }

  init?(_ text: String) {
    let parts = text.split(separator: "x").map { Int($0) ?? 0 }
    guard parts.count == 2, (1...4096).contains(parts[0]), (1...1024).contains(parts[1]) else { return nil }
    (connections, depth) = (parts[0], parts[1])
  }
}

struct ServerCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "server", abstract: "Gets and puts on Needletail, etcd and redis-server.",
    discussion: """
      Starts the servers itself on free ports and in temporary folders, loads the same records into each, and drives them with
      one epoll client: every answer is checked. Where there are two processors or more, the client has the last one for itself.
      The servers' time per request is read from /proc. Results are JSON lines as of the engine suite.
      needletail is driven over native frames, needletail-grpc, etcd and etcd2 over gRPC with serializable ranges.
      With flags they are configurations of your own, each under its name and measured in turns with the others:
      --with 'polling=needletail --reactor epoll' --with 'ring=needletail --reactor io_uring' --with 'io=redis --io-threads 4'.

      With --rates requests are due at random times, so many a second on average, and latencies count from then. A server that leaves 3 % and
      more of them unanswered when time is over fell behind: its latencies grow with --seconds.

      --target HOST:PORT measures a server that runs already; its processor time is then unknown. It must take plain connections without a password.
      All keys are under /bench-records/, which must be empty. They are deleted at the end, also after SIGINT, SIGTERM or SIGHUP.
      Writes stop at half of the target's free quota, or earlier at --max-write-bytes. The target is never compacted, so it keeps
      the history of the records until its next compaction.
      """)

  @Option(
    help:
      "Servers, comma-separated: needletail, needletail-grpc, redis, etcd, etcd2. When left out and there is no --with: needletail, and redis where it is installed."
  )
  var servers: String?
  @Option(
    help: ArgumentHelp(
      "A server with flags, under a name of its own. As often as you like.", valueName: "name=server flag …"))
  var with: [String] = []
  @Option(help: "An older needletail: each configuration of ours runs with it, too, as 'NAME before'.") var against:
    String?
  @Option(help: ArgumentHelp("A server that runs already. Writes records: see above.", valueName: "host:port"))
  var target: String?
  @Option(help: "What the target speaks: etcd, redis or native (needletail's own).") var `protocol`: String?
  @Option(
    help: ArgumentHelp(
      "Most bytes of keys and values to put on the target, as 500k or 64MiB. Half of a reported free quota still applies.",
      valueName: "size"), transform: byteCount)
  var maxWriteBytes: Int?
  @Option(help: "Tests, comma-separated: get, put.") var tests = "get,put"
  @Option(help: "Connections x requests in flight on each, comma-separated.") var loads = "1x1,8x1,64x16"
  @Option(help: "Requests/s of an open loop, comma-separated, as 500,20k; a closed loop when left out.") var rates:
    String?
  @Option(help: "Records loaded before, as 250000, 250k or 1M.", transform: number) var n: UInt64 = 100_000
  @Option(help: "Shape of the records: \(RecordShape.allCases.map(\.rawValue).joined(separator: ", ")).")
  var shape = RecordShape.pods
  @Option(
    help:
      "Reads are linearizable, serializable, or both in turns; native ones are linearizable when left out, gRPC's serializable."
  )
  var reads: String?
  @Option(help: "Members of each server's cluster, all on this machine; their processor time is added up.")
  var members = 1
  @Option(help: "Which member of a cluster is asked.") var ask = ServerCluster.Asked.leader
  @Flag(help: "Measure gets beside a client that puts at full speed.") var writer = false
  @Option(help: "Seconds of each measurement.") var seconds = 3.0
  @Option(help: "Repetitions.") var reps = 3
  @Flag(help: "Leave the processors to the kernel.") var noPin = false
  @Option(help: "The needletail to start; the one beside this program when left out.") var needletail: String?
  @Option(help: "The etcd to start as 'etcd'; the one in PATH when left out.") var etcd: String?
  @Option(help: "Another etcd, to start as 'etcd2': versions differ in what a request costs.") var etcd2: String?
  @Flag(help: "JSON lines on standard output. The default.") var json = false
  @Option(help: "Write the JSON lines to this file instead.") var out: String?
  @Flag(help: "Write the results beside --out as a table, too, for spreadsheets.") var csv = false
  @Option(help: "Folder for the stores; a temporary one when left out.") var dir: String?

  func validate() throws {
    guard n >= 1, n <= 400_000_000 else { throw ValidationError("--n must be 1 … 400000000: keys have nine digits") }
    guard reps >= 1, seconds > 0, seconds <= 600 else { throw ValidationError("--reps or --seconds is out of range") }
    if try parsedServers().contains(where: { $0.base == .etcd2 }), etcd2 == nil {
      throw ValidationError("etcd2 needs --etcd2 PATH")
    }
    if csv, out == nil { throw ValidationError("--csv writes beside --out: name that") }
    if let reads, reads != "both" || target != nil, ServerName.isStrict(reads) == nil {
      throw ValidationError("--reads is linearizable or serializable, not '\(reads)'")
    }
    let named = try parsedServers().map(\.base) + [running()?.name].compactMap { $0 }
    guard (1...7).contains(members), members > 1 || ask == .leader else {
      throw ValidationError("--members must be 1 … 7, and more than 1 for a follower")
    }
    if members > 1, named.contains(.redis) {
      throw ValidationError("--members is for needletail and etcd, not for redis")
    }
    if shape == .value16k, named.contains(where: { $0.face == "grpc" }) {
      throw ValidationError("over gRPC values are measured up to 1 KiB, --shape value1k")
    }
    _ = try parsedTests()
    _ = try parsedLoads()
    _ = try parsedRates()
  }

  private func parsedServers() throws -> [Setup<ServerName>] {
    if target != nil, servers == nil, with.isEmpty { return [] }
    let usual =
      members > 1 || (try? ServerName.redis.program(nil)) == nil ? [ServerName.needletail] : [.needletail, .redis]
    return try setups(servers, with, usual: usual, "server").flatMap { setup in
      let isTwice = reads == "both" && setup.base != .redis
      return (isTwice ? ["serializable", "linearizable"] : [reads ?? ""]).map { kind in
        var one = isTwice ? setup.renamed("\(setup.label) \(kind)") : setup
        one.isStrict = ServerName.isStrict(kind)
        return one
      }
    }
  }

  /// The one that somebody else started.
  private func running() throws -> RunningServer? {
    guard let target else {
      if self.protocol != nil { throw ValidationError("--protocol is for a --target") }
      if maxWriteBytes != nil { throw ValidationError("--max-write-bytes requires --target") }
      return nil
    }
    guard let address = Address(target) else { throw ValidationError("--target is HOST:PORT, not '\(target)'") }
    let names = ["etcd": ServerName.etcd, "redis": .redis, "native": .needletail]
    guard let name = self.protocol.flatMap({ names[$0] }) else {
      throw ValidationError("--target needs --protocol etcd, redis or native")
    }
    return RunningServer(name, address, isStrict: reads.flatMap(ServerName.isStrict))
  }
  private func parsedTests() throws -> [ServerTest] {
    try parsed(tests, "test") { name in ServerTest.allCases.first { $0.rawValue == name } }
  }
  private func parsedRates() throws -> [Double?] {
    guard let rates else { return [nil] }
    return try parsed(rates, "rate") { part in
      (try? number(part)).flatMap { (1...10_000_000).contains($0) ? Double($0) : nil }
    }
  }
  private func parsedLoads() throws -> [LoadShape] { try parsed(loads, "load (as 64x16)") { LoadShape($0) } }

  func run() throws {
    let programs = ServerPrograms(needletail: needletail, etcd: etcd, etcd2: etcd2, against: against)
    let contestants = try programs.contestants(try parsedServers())
    let running = try running()
    if running == nil { Record.shape = shape } else { Record.use(shape, under: TargetRecords.prefix) }
    let targetRecords = try running.map { try TargetRecords(on: $0, count: n, maxWriteBytes: maxWriteBytes) }
    let folder = try TemporaryFolder(in: dir)
    defer { folder.remove() }
    let output = try Output(path: out)
    var machine = Machine.describe(suite: "server", directory: folder.path)
    machine.add("programs", contestants.programs)
    try output.result(machine)
    if servers == nil, with.isEmpty, members == 1, contestants.count == 1 {
      output.progress("redis-server is not installed: left out")
    }
    let pinning = noPin || running != nil ? nil : Pinning()
    try pinning?.pinClient()

    let processes = try start(contestants, in: folder.path, pinning)
    defer { for process in processes { process.stop() } }
    let measured = try plannedLoads()
    let setups = contestants.map(\.setup) + (running.map { [Setup($0.name)] } ?? [])
    var suite = ServerSuite(
      records: n, pinned: pinning?.description ?? "not pinned", output: output,
      pace: Pace(expected: ServerSuite.seconds(measured, setups, records: n)))
    func measure(_ suite: inout ServerSuite) throws {
      for process in processes { try suite.load(process) }
      try suite.run(processes + (targetRecords.map { [$0.server] } ?? []), measured)
    }
    if let targetRecords { try suite.visit(targetRecords, measure) } else { try measure(&suite) }
    suite.printTable(measured, processes.map(\.label) + (running.map { [$0.label] } ?? []))
    try output.finish(table: csv)
  }

  private func start(_ contestants: [Contestant], in folder: String, _ pinning: Pinning?) throws -> [any MeasuredServer]
  {
    guard members > 1 else { return try contestants.start(in: folder, pinning: pinning) }
    return try contestants.map {
      try ServerCluster($0, count: members, asking: ask, folder: folder, processors: pinning?.servers)
    }
  }

  private func plannedLoads() throws -> [ServerLoad] {
    let (shapes, rates) = (try parsedLoads(), try parsedRates())
    return try parsedTests().flatMap { test in
      shapes.flatMap { shape in
        rates.map { rate in
          ServerLoad(
            test: test, shape: shape, rate: rate, repetitions: reps, seconds: seconds,
            besideWriter: writer && test == .get)
        }
      }
    }
  }
}
