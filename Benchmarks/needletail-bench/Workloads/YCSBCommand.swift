// `needletail-bench ycsb`.
import ArgumentParser
import Foundation

struct YCSBCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "ycsb", abstract: "YCSB's core workloads on engines and servers, in turns.",
    discussion: """
      \(YCSBWorkload.core.map(\.summary).joined(separator: "; ")).
      Popular records follow YCSB's scrambled Zipf distribution (0.99), in d the newest are the most popular; scans read 1 to 100 records.
      A record is ten fields of 100 bytes, stored as one value; an update writes all of them (YCSB's writeallfields).

      Engines: backend lmdb lmdb-writemap rocksdb. Each operation is a transaction, a write is on disk when it returns with --durable only.
      Servers: needletail needletail-grpc redis valkey etcd. A client is a connection that waits for each answer; all writes are durable. redis has no order of keys:
      it does not take part in e. etcd counts all keys behind a scan's first one, which takes it the longer the more there are.

      Results are JSON lines on standard output (or in --out), progress and a table of ratios go to standard error. All must have read the same:
      a checksum that differs ends the run with exit code 1.
      """)

  @Option(help: "Workloads, comma-separated. The default is a,b,c,d,e,f.") var workloads: String?
  @Option(help: "A file of YCSB core properties to run instead. --n and --operations override its counts.")
  var workloadFile: String?
  @Option(help: "Engines, comma-separated. When left out, and --servers, too: backend, lmdb, rocksdb.") var engines:
    String?
  @Option(help: "Servers, comma-separated.") var servers: String?
  @Option(
    help: ArgumentHelp(
      "An engine or a server with options, under a name of its own. As often as you like.",
      valueName: "name=engine option …"))
  var with: [String] = []
  @Option(help: "Records loaded before, as 250000, 250k or 1M. The default is 100k.", transform: number) var n: UInt64?
  @Option(help: "Operations of each workload, all clients together. The default is 100k.", transform: number)
  var operations: UInt64?
  @Option(help: "Clients: an engine's threads, a server's connections.") var threads = 1
  @Flag(help: "An engine's writes are on disk when they return.") var durable = false
  @Option(help: "The consistency of reads from needletail and etcd: linearizable or serializable.")
  var reads = "linearizable"
  @Option(help: "Repetitions.") var reps = 3
  @Flag(help: "Leave the processors to the kernel.") var noPin = false
  @Option(help: "The needletail to start; the one beside this program when left out.") var needletail: String?
  @Option(help: "The etcd to start; the one in PATH when left out.") var etcd: String?
  @Flag(help: "JSON lines on standard output. The default.") var json = false
  @Option(help: "Write the JSON lines to this file instead.") var out: String?
  @Flag(help: "Write the results beside --out as a table, too, for spreadsheets.") var csv = false
  @Option(help: "Folder for the stores; a temporary one when left out.") var dir: String?

  func validate() throws {
    if workloads != nil, workloadFile != nil { throw ValidationError("give --workloads or --workload-file, not both") }
    if csv, out == nil { throw ValidationError("--csv writes beside --out: name that") }
    let (n, operations) = counts(try workloadFile.map { try YCSBFile(path: $0) })
    guard (1_000...100_000_000).contains(n) else {
      throw ValidationError("--n or recordcount must be 1000 … 100000000")
    }
    guard (1_000...100_000_000).contains(operations) else {
      throw ValidationError("--operations or operationcount must be 1000 … 100000000")
    }
    guard (1...256).contains(threads), reps >= 1 else {
      throw ValidationError("--threads must be 1 … 256, --reps at least 1")
    }
    guard most(n, operations) < 1 << 30 else {
      throw ValidationError("that many inserts: take fewer --operations or --reps")
    }
    _ = try parsedWorkloads()
    _ = try (parsedEngines(), parsedServers())
  }

  private func parsedWorkloads() throws -> [YCSBWorkload] {
    try workloads.map {
      try parsed($0, "workload") { name in YCSBWorkload.core.first { $0.name == name.lowercased() } }
    }
      ?? YCSBWorkload.core
  }

  private func counts(_ file: YCSBFile?) -> (records: UInt64, operations: UInt64) {
    (n ?? file?.records ?? 100_000, operations ?? file?.operations ?? 100_000)
  }

  /// Configurations of --with are engines or servers, whichever knows their base.
  private func own<Base: RawRepresentable<String>>(_: Base.Type) throws -> [String] {
    try with.filter { text in
      let base = text.split(separator: "=", maxSplits: 1).last?.split(whereSeparator: \.isWhitespace).first.map(
        String.init)
      guard let base, EngineName(rawValue: base) != nil || ServerName(rawValue: base) != nil else {
        throw ValidationError("'\(text)' names no engine and no server")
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
    if found.contains(where: { $0.base == .etcd2 }) {
      throw ValidationError("there is one etcd here: name it with --etcd")
    }
    if found.contains(where: { $0.base == .floor }) {
      throw ValidationError("floor stores nothing: it runs only 'get'")
    }
    guard ["linearizable", "serializable"].contains(reads) else {
      throw ValidationError("--reads is linearizable or serializable")
    }
    return try found.flatMap { try $0.variants(Settings(flags: ["reads": reads])) }
  }

  /// Records with all that can be inserted.
  private func most(_ n: UInt64, _ operations: UInt64) -> UInt64 {
    n + UInt64(reps) * 2 * (operations + UInt64(threads))
  }

  func run() throws {
    let file = try workloadFile.map { try YCSBFile(path: $0) }
    let (n, operations) = counts(file)
    let most = most(n, operations)
    // YCSB's ids are scattered over all that may be inserted.
    Record.use(Dataset(count: most, shape: .ycsb, valueSize: file?.valueSize))
    let engines = try self.engines == nil && with.isEmpty ? parsedEngines().withoutMissingEngines() : parsedEngines()
    let contestants = try ServerPrograms(needletail: needletail, etcd: etcd).contestants(parsedServers())
    let folder = try TemporaryFolder(in: dir)
    defer { folder.remove() }
    let output = try Output(path: out)
    for warning in file?.warnings ?? [] { output.progress("warning: " + warning) }
    var machine = Machine.describe(suite: "ycsb", directory: folder.path)
    machine.add("programs", contestants.programs)
    try output.result(machine)
    // Engines take all processors; a client of servers leaves them theirs.
    let pinning = noPin || !engines.isEmpty ? nil : Pinning()
    try pinning?.pinClient()
    var targets = try engines.map { setup in
      try YCSBTarget.engine(setup, folder: folder.path + "/" + setup.label, most: most, durable: durable)
    }
    defer { for target in targets { target.close() } }
    let processes = try contestants.start(in: folder.path, pinning: pinning)
    targets += processes.map { .server($0, pinned: pinning?.description ?? "not pinned") }
    var suite = YCSBSuite(
      records: YCSBRecords(count: n, most: most), operations: Int(operations), clients: threads, repetitions: reps,
      output: output)
    try suite.run(targets, try file.map { [$0.workload] } ?? parsedWorkloads())
    try output.finish(table: csv)
  }
}
