// `needletail-bench matrix`.
import ArgumentParser
import BenchDrivers
import Foundation
import NeedletailSystem

struct MatrixCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "matrix", abstract: "Runs a benchmark matrix: every configuration under every load.",
    discussion: """
      The argument is a built-in matrix (see --list) or a YAML file. `matrix read-path --print` prints a file to \
      start from.

      Configurations are measured interleaved. If other processes use more than 10% of the CPU time, or pauses of \
      the machine could explain a percentile, a measurement is repeated, at most twice. Servers that are not \
      installed are skipped.

      Each result is written immediately, so --resume can continue an interrupted run.
      """)

  @Argument(help: ArgumentHelp("A built-in matrix or a YAML file.", valueName: "name|file.yaml")) var matrix: String?
  @Flag(help: "List the built-in matrices.") var list = false
  @Flag(help: "Print the matrix as YAML.") var print = false
  @Flag(help: "Print the planned measurements and their estimated duration.") var dryRun = false
  @Flag(help: "Continue the run in --out with its missing measurements.") var resume = false
  @Flag(help: "Run 3 repetitions, which detect only large differences.") var quick = false
  @Option(help: "Number of repetitions. A load that specifies fewer keeps its own number.") var reps: Int?
  @Option(help: "Time limit of the run, such as 90s, 20m or 2h.") var budget: String?
  @Option(help: "Compare only these configurations, comma-separated.") var only: String?
  @OptionGroup var options: RunOptions
  @OptionGroup(title: "Settings that override the matrix") var flags: MatrixFlags

  func validate() throws {
    if list { return }
    if matrix == nil { throw ValidationError("name a matrix or a YAML file; --list shows the built-in matrices") }
    if let reps, !(1...1_000).contains(reps) { throw ValidationError("--reps must be from 1 to 1000") }
    if let budget, parseSeconds(budget) == nil {
      throw ValidationError("--budget must be a duration such as 90s, 20m or 2h")
    }
    if resume, options.out == nil { throw ValidationError("--resume requires the --out file of the interrupted run") }
  }

  func run() throws {
    if list {
      for (name, text) in BuiltIn.all {
        Swift.print(padded(name, -20) + (try Matrix(yaml: Array(text.utf8), name: name).question))
      }
      return
    }
    let (name, text) = try source()
    if self.print {
      Swift.print(String(decoding: text, as: UTF8.self), terminator: "")
      return
    }
    let asked: Matrix
    let directory = URL(fileURLWithPath: matrix ?? "").deletingLastPathComponent().path
    let settings = flags.settings
    do { asked = try adjusted(Matrix(yaml: text, name: name, directory: directory, flags: settings), settings) } catch {
      throw BenchError("\(matrix ?? name): \(error)")
    }
    for warning in asked.warnings { printError("warning: \(matrix ?? name): \(warning)") }
    let suite = try suite(asked)
    if dryRun {
      Swift.print(asked.question.isEmpty ? asked.name : "\(asked.name): \(asked.question)")
      Swift.print(suite.plan.text)
    }
    try suite.checkBudget()
    if dryRun { return }
    printError("\(asked.name): about \(readable(seconds: suite.plan.seconds))")
    try MatrixRun(options: options, resumes: resume, settings: settingsHash(suite)).run(suite)
  }

  /// The matrix's YAML, built in or from a file.
  private func source() throws -> (name: String, text: [UInt8]) {
    let asked = matrix ?? ""
    if let known = BuiltIn.all.first(where: { $0.name == asked }) { return (known.name, Array(known.text.utf8)) }
    guard asked.contains("/") || asked.contains(".") || FileManager.default.fileExists(atPath: asked) else {
      let names = BuiltIn.all.map(\.name)
      let hint =
        nearest(asked, names).map { "did you mean '\($0)'?" } ?? "expected one of " + names.joined(separator: ", ")
      throw BenchError("unknown matrix '\(asked)'; \(hint)")
    }
    guard let bytes = FileManager.default.contents(atPath: asked) else { throw BenchError("cannot read \(asked)") }
    return (URL(fileURLWithPath: asked).deletingPathExtension().lastPathComponent, Array(bytes))
  }

  private func adjusted(_ matrix: Matrix, _ settings: Settings) throws -> Matrix {
    var matrix = matrix
    if let only { try matrix.keep(only: parsed(only, "configuration") { $0 }) }
    if let count = reps ?? (quick ? 3 : nil) { matrix.limit(repetitions: count) }
    if let budget { matrix.budget = parseSeconds(budget) }
    try matrix.apply(flags: settings)
    return matrix
  }

  /// A comparison system that is not installed is left out, with a message.
  private func suite(_ matrix: Matrix) throws -> any Suite {
    guard case .engines(let all) = matrix.subject else {
      let servers = try matrix.servers.flatMap { setup in
        do { return try options.programs.serversUnderTest([setup]) } catch {
          if setup.base.isNeedletailSystem || setup.program != nil { throw error }
          printError("\(setup.label) is skipped: \(error)")
          return []
        }
      }
      if servers.isEmpty { throw BenchError("none of the servers is installed") }
      return matrix.hasScenarios
        ? ScenarioMatrix(matrix: matrix, serversUnderTest: servers)
        : ServerMatrix(matrix: matrix, serversUnderTest: servers)
    }
    let engines = try all.withoutMissingEngines().adding(against: options.against)
    if engines.isEmpty { throw BenchError("none of the engines is installed") }
    return matrix.hasYCSBWorkloads
      ? YCSBMatrix(matrix: matrix, engines: engines) : EngineMatrix(matrix: matrix, engines: engines)
  }

  /// The hash omits the repetitions and the budget, so that a run can be resumed with other values for them.
  private func settingsHash(_ suite: some Suite) -> String {
    let servers = suite.serversUnderTest.map {
      "\($0.setup.label) \($0.setup.summary) \(Machine.sha256($0.program) ?? "")"
        + ($0.replicaProgram.flatMap { Machine.sha256($0) } ?? "")
    }
    let binaries = [Binary.own?.path] + suite.engines.compactMap(\.program)
    let programs =
      servers.isEmpty
      ? suite.engines.map(\.engineSummary) + binaries.map { $0.flatMap(Machine.sha256) ?? "" } : servers
    let matrix = suite.matrix
    let workloads = matrix.tests + [matrix.workloadFile?.workload.mix ?? ""]
    let words = matrix.datasets.map(\.summary) + ["\(matrix.seconds)"] + workloads + programs
    return String(stableHash(words.joined(separator: "\n")), radix: 36)
  }
}
