// Runs any suite: its result file, resuming, its datasets, and the final summary.
import ArgumentParser
import BenchDrivers
import BenchReports
import Foundation

/// The binaries and files of a run.
struct RunOptions: ParsableArguments {
  @Option(help: "Write the JSON lines to this file instead of standard output.") var out: String?
  @Flag(help: "Also write the results as a CSV file next to the --out file.") var csv = false
  @Option(
    help:
      "Also run each Needletail configuration with this older binary, or for engines libneedletail.so, as 'NAME before'."
  )
  var against: String?
  @Option(help: "Path of the needletail binary. The default is the one next to needletail-bench.") var needletail:
    String?
  @Option(help: "Path of the etcd binary. The default is the one in PATH.") var etcd: String?
  @Option(help: "Path of a second etcd binary, which runs as the server 'etcd2'.") var etcd2: String?
  @Flag(help: "Do not pin the servers and the client to CPUs.") var noPin = false
  @Flag(help: "Do not run the threads that detect pauses of the machine.") var noPauseDetection = false
  @Option(help: "Directory for the data. The default is $TMPDIR, or else /var/tmp.") var dir: String?

  func validate() throws { if csv, out == nil { throw ValidationError("--csv requires --out FILE") } }

  var programs: ServerBinaries { ServerBinaries(needletail: needletail, etcd: etcd, etcd2: etcd2, against: against) }
}

extension RunOptions {
  /// For a command that has only some of these flags.
  init(out: String?, csv: Bool = false, dir: String?, needletail: String? = nil, noPin: Bool = false) {
    (self.out, self.csv, self.dir, self.needletail, self.noPin) = (out, csv, dir, needletail, noPin)
    (against, etcd, etcd2, noPauseDetection) = (nil, nil, nil, false)
  }

  /// Throws if the results would replace this input file. `-` is standard input.
  func checkOutput(spares input: String) throws {
    var (read, written) = (stat(), stat())
    guard let out, stat(input == "-" ? "/dev/stdin" : input, &read) == 0, read.st_mode & S_IFMT == S_IFREG,
      stat(out, &written) == 0, (read.st_dev, read.st_ino) == (written.st_dev, written.st_ino)
    else { return }
    throw BenchError("the results would replace the data file \(out): choose another --out")
  }
}

struct MatrixRun {
  var options: RunOptions
  var resumes = false
  /// A hash of the settings, for `--resume`. Nil for a matrix that a command constructed, which cannot be resumed.
  var settings: String?

  /// A directory in which the loaded stores of engines are kept.
  var stores: String?

  var isMatrix: Bool { settings != nil }

  func run(_ suite: some Suite) throws {
    // Foundation and Dispatch start threads for child processes and signals, and wait forever if they cannot.
    try FreeMemory.require(32 << 20, for: "the benchmark's own threads", under: FreeMemory.virtual)
    var suite = suite
    for case let path? in suite.matrix.datasets.flatMap({ [$0.file, $0.requests] }) {
      try options.checkOutput(spares: path)
    }
    if options.csv, let out = options.out { try CSVExport.checkReplaceable(beside(Output.target(out).path, ".csv")) }
    try suite.askForPasswords()
    let (session, datasets) = (try Session(suite, self), suite.matrix.datasets)
    defer { session.removeDirectories() }
    try suite.prepare(session)
    for (index, dataset) in datasets.enumerated() {
      session.isLastDataset = index == datasets.count - 1
      try suite.measure(dataset, session)
      session.removeDirectories()
    }
    try session.output.finish(table: options.csv)
    try summarize(session.output)
  }

  func output(after former: InterruptedRun?) throws -> Output {
    isMatrix ? try Output(path: options.out, after: former, advice: advice) : try Output(path: options.out)
  }

  /// The interrupted run to resume. Nil without `--resume`, or if there is none.
  func former() throws -> InterruptedRun? {
    guard resumes, let out = options.out, let former = try InterruptedRun(path: out) else { return nil }
    guard former.head["settings"] as? String == settings else {
      throw BenchError(
        "\(out) was measured with other settings or binaries: omit --resume to start again, or use another --out")
    }
    try former.begin()
    return former
  }

  private var advice: @Sendable () -> String {
    let command = argumentsWithoutPassword + (resumes ? [] : ["--resume"])
    let text = command.map { word in
      word.contains { !($0.isLetter || $0.isNumber || "-_./=,:+@%".contains($0)) }
        ? "'" + word.replacingOccurrences(of: "'", with: "'\\''") + "'" : word
    }.joined(separator: " ")
    return { "To resume, run: \(text)" }
  }

  /// Only `matrix` also writes the page, because that replaces an existing file. The answer is the last line, so that
  /// it stays in view, and a script can find it.
  private func summarize(_ output: Output) throws {
    guard output.hasResults else { return output.progress("Nothing was measured.") }
    let analysis = Analysis(try output.path.map { try Results(paths: [$0]) } ?? Results(text: output.copy))
    let summary = analysis.summary(withRankings: isMatrix)
    if !summary.isEmpty { output.progress("\n" + summary) }
    if isMatrix, let path = output.path { output.progress(Self.writePage(of: path)) }
    output.progress("\n" + analysis.answer)
  }

  /// Runs `report` in a child process, so that a failure there cannot fail the run or lose its results.
  private static func writePage(of results: String) -> String {
    let page = beside(results, ".html")
    do { try checkPageIsReplaceable(page) } catch { return "No HTML report was written: \(error)" }
    // A stale page would be mistaken for this run's.
    try? FileManager.default.removeItem(atPath: page)
    _ = Binary.own.flatMap { Machine.output($0.path, ["report", results, "--out", page]) }
    if FileManager.default.fileExists(atPath: page) { return "Page: \(page)" }
    return "No HTML report was written; `needletail-bench report \(results) --out \(page)` shows the error."
  }

  /// The header line of the results.
  func header(_ suite: some Suite, directory: String) -> JSONLine {
    var line = Machine.describe(suite: suite.name, directory: directory)
    line.add("programs", suite.serversUnderTest.programs(after: suite.engines.programs))
    line.add("labels", texts: suite.engines.map(\.label) + suite.serversUnderTest.map(\.setup.label))
    line.add("marks_end", true)
    guard let settings else { return line }
    suite.matrix.describe(&line)
    line.add("settings", settings)
    return line
  }
}
