// `needletail-bench engine`.
import ArgumentParser
import BenchDrivers
import Foundation

struct EngineCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "engine", abstract: "Benchmarks the storage engine, LMDB and RocksDB without a server.",
    discussion: """
      --data-file compares Needletail, LMDB and RocksDB on your own records, in speed and size. Its defaults are one \
      thread and the tests \(fileTests.joined(separator: ", ")). `matrix real-data` also varies the memory.

      \(EngineTests.help)

      getfirst and getseq get each key once in a new process, in random order and in key order. With --cache cold or \
      --memory, every read is timed, and the default engines include LMDB without read-ahead. `matrix cold` runs a \
      selection of such reads.

      Engines: backend (Needletail's Swift API), c (its C API), compressed (a compressed tree), lmdb, lmdb-writemap, \
      rocksdb and hash. hash is an in-memory table that shows the upper limit for read tests. Generated values are \
      random, and do not compress. --with adds a named configuration of an engine:
        --with 'large=backend page-size=16384'
        --with 'cold=lmdb MDB_NORDAHEAD'
        --with 'zstd=rocksdb compression=kZSTD'

      --processes N compares reader processes beside a writer, by default for backend and lmdb. Each read test runs \
      in three arrangements:
        get                    N threads, in a store that is not shared
        get+processes          N reader processes, beside an idle writer
        get+processes+writer   the same, while the writer commits
      The writer is this process. Each commit overwrites \(BackgroundWriter.pacedBatch) records, without a sync. The \
      result has the rate that the writer reached. The default tests are get (1,000 gets per transaction), getfresh \
      (one get per transaction) and getsame (one get of a fixed key per transaction, which shows the cost of a \
      transaction). Use at most one reader less than the machine has CPUs.

      The engines are measured interleaved. Results are written as JSON lines to standard output or --out. Progress \
      and a summary go to standard error. If a checksum differs between engines or repetitions, the run \
      exits with status 1.
      """)

  private static let fileTests = ["load", "get", "miss", "seek", "scan100"]

  @Option(help: MatrixFlags.dataFileHelp) var dataFile: String?
  @Option(help: MatrixFlags.shapeHelp) var shape: String?
  @Option(help: MatrixFlags.countHelp(default: "1M")) var n: String?
  @Option(help: MatrixFlags.requestsHelp) var requests: String?
  @Option(help: "Key size in bytes, at least 8, comma-separated.") var keySize: String?
  @Option(help: MatrixFlags.valueSizeHelp) var valueSize: String?
  @Option(help: "warm, or cold: reopen the store with its files evicted, and skip the warm-up.") var cache: String?
  @Option(help: "A cgroup memory limit for read tests, such as 256MiB. Requires root.") var memory: String?
  @Option(help: "Reader threads, comma-separated. The default is 1,2.") var threads: String?
  @Option(help: "Reader processes beside a writer, comma-separated. Replaces --threads and --writer.")
  var processes: String?
  @Option(
    help: """
      The writer's commits per second. The default is \(BackgroundWriter.defaultRate) with --processes, and full speed \
      with --writer.
      """)
  var commitRate: String?
  @Option(help: "Tests, comma-separated. The default is all regular tests.") var tests: String?
  @Option(
    help:
      "Engines, comma-separated. Without --with, the default is backend and the installed peers, and compressed for a data file."
  )
  var engines: String?
  @Option(
    help: ArgumentHelp(
      "Add a named configuration of an engine. Repeatable.", valueName: "name=engine option …"))
  var with: [String] = []
  @Option(
    help: ArgumentHelp(
      "Compare Needletail with this older library, as 'c' and 'c before'. Other engines run only if they are named.",
      valueName: "libneedletail.so"))
  var against: String?
  @Option(help: "Number of repetitions.") var reps = 5
  @Flag(help: "Repeat each read test while another thread overwrites records.")
  var writer = false
  @Option(help: "Write the JSON lines to this file instead of standard output.") var out: String?
  @Flag(help: "Also write the results as a CSV file next to the --out file.") var csv = false
  @Option(help: "Directory for the data. The default is $TMPDIR, or else /var/tmp.") var dir: String?
  @Option(help: "Keep the loaded stores in this directory, and reuse those of earlier runs.")
  var stores: String?
  @Option(help: "Divide the operation count of each read test by this number, for reads from disk.")
  var thin = 1

  func validate() throws {
    if csv, out == nil { throw ValidationError("--csv requires --out FILE") }
    guard list(n ?? "1").allSatisfy({ parseCount($0, 1...400_000_000) != nil }) else {
      throw ValidationError("--n must be from 1 to 400000000, such as 250000, 250k or 1M")
    }
    _ = try shape.map { try parsed($0, "shape for --shape (\(RecordShape.names))", RecordShape.init) }
    guard thin >= 1 else { throw ValidationError("--thin must be at least 1") }
    if stores != nil, !testNames.allSatisfy(EngineTests.isRead) {
      throw ValidationError("--stores supports only read tests: select them with --tests")
    }
    guard reps >= 1 else { throw ValidationError("--reps must be at least 1") }
    _ = try parsedLoads()
    _ = try parsedEngines()
    for name in testNames where !EngineTests.names.contains(name) {
      throw ValidationError("unknown test '\(name)'")
    }
    if testNames.isEmpty { throw ValidationError("--tests must name at least one test") }
  }

  private var testNames: [String] {
    if tests == nil, processes != nil { return ["get", "getfresh", "getsame"] }
    if tests == nil, requests != nil { return ["get"] }
    guard let tests else { return dataFile == nil ? EngineTests.usual(inMatrix: false) : Self.fileTests }
    return list(tests).map(EngineTests.resolve)
  }

  private func parsedLoads() throws -> [Matrix.Load] {
    let inProcesses = processes != nil
    if inProcesses, threads != nil || writer {
      throw ValidationError("--processes cannot be combined with --threads or --writer")
    }
    let rate = try parsedCommitRate()
    return try parsedReaders().flatMap { readers in
      let plain = Matrix.Load(threads: [readers], thin: thin)
      let idle = Matrix.Load(threads: [readers], thin: thin, inProcesses: true)
      let busy = Matrix.Load(
        threads: [readers], thin: thin, withWriter: true, inProcesses: inProcesses, commitRate: rate)
      return inProcesses ? [plain, idle, busy] : writer ? [plain, busy] : [plain]
    }
  }

  private func parsedCommitRate() throws -> Int? {
    guard let commitRate else { return processes == nil ? nil : BackgroundWriter.defaultRate }
    guard writer || processes != nil else { throw ValidationError("--commit-rate requires --processes or --writer") }
    guard let rate = parseCount(commitRate, BackgroundWriter.rates) else {
      throw ValidationError("--commit-rate must be a number from 1 to 1M")
    }
    return rate
  }

  private func parsedReaders() throws -> [Int] {
    let counts = list(processes ?? threads ?? (dataFile == nil ? "1,2" : "1")).map { Int($0) ?? 0 }
    guard !counts.isEmpty, counts.allSatisfy({ (1...64).contains($0) }) else {
      throw ValidationError("--\(processes == nil ? "threads" : "processes") must be numbers from 1 to 64")
    }
    return counts
  }

  private var hasDefaultEngines: Bool { engines == nil && with.isEmpty }

  private func parsedEngines() throws -> [Setup<EngineName>] {
    let peers = dataFile == nil ? EngineName.usual : [.backend, .compressed, .lmdb, .rocksdb]
    let usual = against != nil ? [.c] : processes == nil ? peers : [.backend, .lmdb]
    var all = try setups(engines, with, usual: usual, "engine")
    if hasDefaultEngines, against == nil, memory != nil || list(cache ?? "").contains("cold") {
      all.append(try Setup("lmdb-nordahead", .lmdb, ["MDB_NORDAHEAD"]))
    }
    guard against == nil else { return all }
    // The first configuration is the baseline.
    return all.filter { $0.label == "lmdb" } + all.filter { $0.label != "lmdb" }
  }

  func run() throws {
    let settings = Settings(flags: [
      "data-file": dataFile, "n": n, "requests": requests, "shape": shape, "key-size": keySize, "value-size": valueSize,
      "cache": cache, "memory": memory,
    ])
    let engines = try (hasDefaultEngines ? parsedEngines().withoutMissingEngines() : parsedEngines()).flatMap {
      try $0.variants(settings)
    }.adding(against: against)
    try engines.requireLibraries()
    var matrix = Matrix(name: "engine", subject: .engines(engines), tests: testNames, repetitions: reps)
    matrix.records = Matrix.Records(counts: [1_000_000])
    matrix.loads = try parsedLoads()
    try matrix.apply(flags: settings)
    try MatrixRun(options: RunOptions(out: out, csv: csv, dir: dir), stores: stores).run(
      EngineMatrix(matrix: matrix, engines: engines))
  }
}
