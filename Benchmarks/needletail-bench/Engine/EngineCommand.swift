// `needletail-bench engine`.
import ArgumentParser
import Foundation

extension RecordShape: ExpressibleByArgument {}

struct EngineCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "engine", abstract: "Workload W on the engine and its peers, interleaved in one process.",
    discussion: """
      Tests: load bulk get getfresh multiget zipf miss scan100 full count ow1000 churn commit1 commit100; only by name ow1000sync churnzipf churnseq.
      Some have the names of RocksDB's db_bench, too: \(DBBenchTest.summary).
      Engines: backend lmdb lmdb-writemap rocksdb; and hash, a table in memory: the limit for the reading tests. With options they are configurations of your own, each under its name:
      --with 'large=backend page-size=16384' --with 'cold=lmdb MDB_NORDAHEAD' --with 'rocks=rocksdb write_buffer_size=268435456'.
      Results are JSON lines on standard output (or in --out), progress and a table of ratios go to standard error.
      A checksum that differs between engines or repetitions ends the run with exit code 1.
      """)

  @Option(help: "Shape of the records: \(RecordShape.allCases.map(\.rawValue).joined(separator: ", ")).")
  var shape = RecordShape.pods
  @Option(help: "Records, as 250000, 250k or 1M.", transform: number) var n: UInt64 = 1_000_000
  @Option(help: "Bytes of a key, from 8, comma-separated.") var keySize: String?
  @Option(help: "Bytes of a value, up to 1MiB, comma-separated.") var valueSize: String?
  @Option(help: "warm, or cold: reopen the store with its files evicted, and skip the warm-up.") var cache: String?
  @Option(help: "A cgroup memory limit for the reading tests, as 256MiB. Needs root.") var memory: String?
  @Option(help: "Reader threads, comma-separated.") var threads = "1,2"
  @Option(help: "Tests, comma-separated; all when left out.") var tests: String?
  @Option(help: "Engines, comma-separated; all installed ones but hash when left out and there is no --with.")
  var engines: String?
  @Option(
    help: ArgumentHelp(
      "An engine with options, under a name of its own. As often as you like.", valueName: "name=engine option …"))
  var with: [String] = []
  @Option(help: "Repetitions.") var reps = 3
  @Flag(help: "Run each reading test a second time beside a thread that overwrites records at full speed.")
  var writer = false
  @Flag(help: "JSON lines on standard output. The default.") var json = false
  @Option(help: "Write the JSON lines to this file instead.") var out: String?
  @Flag(help: "Write the results beside --out as a table, too, for spreadsheets.") var csv = false
  @Option(help: "Folder for the stores; a temporary one when left out.") var dir: String?
  @Option(help: "Folder in which the loaded stores stay; where a run left some there, they are opened as they are.")
  var stores: String?
  @Option(help: "Do one in so many of the operations of each reading test: for stores that do not fit in memory.")
  var thin = 1

  func validate() throws {
    if csv, out == nil { throw ValidationError("--csv writes beside --out: name that") }
    guard n >= 1, n <= 400_000_000 else {
      throw ValidationError("--n must be 1 … 400000000: keys have nine digits")
    }
    guard thin >= 1 else { throw ValidationError("--thin must be at least 1") }
    if stores != nil, testNames.contains(where: { WriteTest(rawValue: $0) != nil }) {
      throw ValidationError("--stores is for reading tests: others change the stores")
    }
    guard reps >= 1 else { throw ValidationError("--reps must be at least 1") }
    _ = try parsedThreads()
    _ = try parsedEngines()
    for name in testNames where ReadTest(rawValue: name) == nil && WriteTest(rawValue: name) == nil {
      throw ValidationError("there is no test '\(name)'")
    }
    if testNames.isEmpty { throw ValidationError("no tests") }
  }

  private var testNames: [String] {
    guard let tests else { return WriteTest.usual.map(\.rawValue) + ReadTest.allCases.map(\.rawValue) }
    return list(tests).map { DBBenchTest(rawValue: $0)?.name ?? $0 }
  }

  private func parsedThreads() throws -> [Int] {
    let counts = list(threads).map { Int($0) ?? 0 }
    guard !counts.isEmpty, counts.allSatisfy({ (1...64).contains($0) }) else {
      throw ValidationError("--threads must be numbers from 1 to 64")
    }
    return counts
  }

  private func parsedEngines() throws -> [Setup<EngineName>] {
    try setups(engines, with, usual: EngineName.usual, "engine")
  }

  func run() throws {
    let isDefault = self.engines == nil && with.isEmpty
    let settings = Settings(flags: ["key-size": keySize, "value-size": valueSize, "cache": cache, "memory": memory])
    let engines = try (isDefault ? parsedEngines().withoutMissingEngines() : parsedEngines()).flatMap {
      try $0.variants(settings)
    }
    try engines.requireLibraries()
    var matrix = Matrix(name: "engine", subject: .engines(engines), tests: testNames, repetitions: reps)
    matrix.records = Matrix.Records(counts: [n], shape: shape)
    matrix.loads = try parsedThreads().flatMap { threads in
      (writer ? [false, true] : [false]).map { Matrix.Load(threads: [threads], thin: thin, besideWriter: $0) }
    }
    try matrix.apply(flags: settings)
    try EngineMatrix(matrix: matrix, engines: engines, stores: stores)
      .run(MatrixRun(options: RunOptions(out: out, csv: csv, dir: dir)))
  }
}
