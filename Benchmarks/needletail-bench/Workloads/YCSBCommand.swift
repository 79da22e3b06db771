// `needletail-bench ycsb`.
import ArgumentParser
import BenchDrivers
import Foundation
import NeedletailSystem

struct YCSBCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "ycsb", abstract: "Runs YCSB's core workloads on engines and servers, interleaved.",
    discussion: """
      \(YCSBWorkload.core.map(\.summary).joined(separator: "; ")).

      Keys follow YCSB's scrambled Zipf distribution (0.99). Workload d prefers the latest records. Scans read 1 to \
      100 records. A record has ten fields of 100 bytes and is stored as one value; an update writes all fields \
      (YCSB's writeallfields).

      Engines: backend, lmdb, lmdb-writemap and rocksdb. Each operation is one transaction. Writes are synced only \
      with --durable. --engines also takes --data-file, for the workloads that insert nothing.

      Servers: needletail, needletail-grpc, redis, valkey and etcd. A client is one connection with one request in \
      flight. All writes are durable. redis and valkey have no key order, so they skip workload e. etcd counts all \
      keys after the first key of a scan, so its scans take longer on larger stores.

      Each workload runs for --operations. With --seconds, --rates, --target or any other flag of `server` except \
      --n, --reads and --workload-file, it runs for a fixed time and only on servers, like `server --tests ycsb-a`.

      Results are written as JSON lines to standard output or --out. Progress and a summary go to standard \
      error. If a checksum differs between systems, the run exits with status 1.
      """)

  @Option(help: "Workloads, comma-separated. The default is a,b,c,d,e,f.") var workloads: String?
  @Option(help: "Engines, comma-separated. Without --servers, the default is backend,lmdb,rocksdb.") var engines:
    String?
  @Option(help: "Servers, comma-separated.") var servers: String?
  @Option(
    help: ArgumentHelp(
      "Add a named configuration of an engine or a server. Repeatable.",
      valueName: "name=engine option …"))
  var with: [String] = []
  @Option(help: "Total operations per workload. The default is 100k.", transform: number)
  var operations: UInt64?
  @Option(help: "Number of clients: threads for an engine, connections for a server.") var threads = 1
  @Flag(help: "Sync each write of an engine to disk.") var durable = false
  @Option(help: "Number of repetitions.") var reps = 5
  @OptionGroup var flags: MatrixFlags
  @OptionGroup var options: RunOptions

  func validate() throws {
    if workloads != nil, flags.workloadFile != nil {
      throw ValidationError("give --workloads or --workload-file, not both")
    }
    if flags.tests != nil { throw ValidationError("--tests is not supported: name the workloads with --workloads") }
    guard (1...256).contains(threads), reps >= 1 else {
      throw ValidationError("--threads must be from 1 to 256, and --reps at least 1")
    }
    do {
      if isTimed { _ = try timedMatrix() } else { try countedMatrix(parsedEngines()).check() }
      _ = try parsedServers()
    } catch let error as BenchError { throw ValidationError("\(error)") }
  }

  private var isTimed: Bool { flags.settings.names.contains { !countedFlags.contains($0) } }

  private var countedFlags: [String] { ["n", "reads", "workload-file"] + (engines == nil ? [] : ["data-file"]) }

  private func tests() throws -> [String] {
    guard let workloads else { return flags.workloadFile == nil ? YCSBMatrix.testNames : [] }
    return try parsed(workloads, "workload") { name in YCSBMatrix.testNames.first { $0 == "ycsb-" + name.lowercased() }
    }
  }

  /// The configurations of `--with` whose system is a `Base`: either the engines or the servers.
  private func own<Base: RawRepresentable<String>>(_: Base.Type) throws -> [String] {
    try with.filter { text in
      let base = text.split(separator: "=", maxSplits: 1).last?.split(whereSeparator: \.isWhitespace).first.map(
        String.init)
      guard let base, EngineName(rawValue: base) != nil || ServerName(rawValue: base) != nil else {
        throw ValidationError("'\(text)' names neither an engine nor a server")
      }
      return Base(rawValue: base) != nil
    }
  }

  private func parsedEngines() throws -> [Setup<EngineName>] {
    let isAlone = servers == nil && with.isEmpty
    return try setups(engines, own(EngineName.self), usual: isAlone ? [.backend, .lmdb, .rocksdb] : [], "engine")
  }

  private func parsedServers() throws -> [Setup<ServerName>] {
    let found: [Setup<ServerName>] = try setups(servers, own(ServerName.self), usual: [], "server")
    if found.contains(where: { $0.base == .etcd2 }), options.etcd2 == nil {
      throw ValidationError("etcd2 requires --etcd2 PATH")
    }
    if found.contains(where: { $0.base == .floor }) {
      throw ValidationError("floor stores nothing: it runs only 'get'")
    }
    return found
  }

  private func timedMatrix() throws -> Matrix {
    guard try engines == nil && own(EngineName.self).isEmpty && operations == nil && !durable else {
      throw BenchError(
        "engines, --operations and --durable take only --n, --reads and --workload-file of the flags of `server`")
    }
    let settings = flags.settings
    let named = try parsedServers()
    let setups = named.isEmpty && flags.target.isEmpty ? [Setup(.needletail)] : named
    var matrix = Matrix(
      name: "ycsb", subject: .servers(try setups.flatMap { try $0.variants(settings) }), tests: try tests(),
      repetitions: reps, seconds: flags.defaultSeconds)
    if flags.workloadFile == nil { matrix.records.shapes = [.ycsb] }
    matrix.loads = [Matrix.Load(isOpen: flags.isOpen, connections: [threads])]
    try matrix.apply(flags: settings)
    return matrix
  }

  private func countedMatrix(_ engines: [Setup<EngineName>]) throws -> YCSBMatrix {
    var matrix = Matrix(
      name: "ycsb", subject: .engines(engines), tests: try tests(), loads: [Matrix.Load(threads: [threads])],
      repetitions: reps)
    matrix.operations = operations.map { Int(clamping: $0) }
    try matrix.apply(
      flags: Settings(flags: ["n": flags.n, "data-file": flags.dataFile, "workload-file": flags.workloadFile]))
    return YCSBMatrix(matrix: matrix, engines: engines, isDurable: durable)
  }

  func run() throws {
    guard !isTimed else {
      let matrix = try timedMatrix()
      for warning in matrix.warnings { printError("warning: " + warning) }
      return try matrix.runServers(options)
    }
    var counted = try countedMatrix(
      engines == nil && with.isEmpty ? parsedEngines().withoutMissingEngines() : parsedEngines())
    for warning in counted.matrix.warnings { printError("warning: " + warning) }
    counted.serversUnderTest = try options.programs.serversUnderTest(
      parsedServers().flatMap { try $0.variants(flags.settings) })
    guard !counted.serversUnderTest.contains(where: { $0.setup.base == .needletailLocal }) else {
      throw BenchError("needletail-local runs only the test get, and no YCSB workload")
    }
    try MatrixRun(options: options).run(counted)
  }
}
