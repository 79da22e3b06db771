// `needletail-bench matrix`.
import ArgumentParser
import Foundation

struct MatrixCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "matrix", abstract: "Compares configurations under many loads, and answers a question.",
    discussion: """
      Takes a matrix that comes with the program (--list), or a YAML file: `matrix read-path --print` gives one to start from. All configurations are
      measured in turns. What other programs disturbed (they took more than a tenth of the processors) is measured again, twice at most. Servers
      that are not installed are left out.

      Lines are written as they come. An interrupted run says how to go on with it.
      """)

  @Argument(help: ArgumentHelp("The matrix.", valueName: "name|file.yaml")) var matrix: String?
  @Flag(help: "List the matrices that come with the program.") var list = false
  @Flag(help: "Print the matrix as YAML, to start from.") var print = false
  @Flag(help: "Tell what would be measured, and how long that takes.") var dryRun = false
  @Flag(help: "Go on with what --out has, and measure what is missing.") var resume = false
  @Flag(help: "3 repetitions: only large differences can be sure.") var quick = false
  @Option(help: "Repetitions; loads that name fewer keep theirs.") var reps: Int?
  @Option(help: "The time it may take, as 90s, 20m or 2h.") var budget: String?
  @Option(help: "Compare only these configurations, comma-separated.") var only: String?
  @OptionGroup var options: RunOptions
  @OptionGroup(title: "Settings that override the matrix") var flags: MatrixFlags

  func validate() throws {
    if list { return }
    if matrix == nil { throw ValidationError("name a matrix or a YAML file; --list shows those that there are") }
    if let reps, !(1...1_000).contains(reps) { throw ValidationError("--reps must be 1 … 1000") }
    if let budget, parseSeconds(budget) == nil { throw ValidationError("--budget is a time, as 90s, 20m or 2h") }
    if resume, options.out == nil { throw ValidationError("--resume needs the --out of the run to go on with") }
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
    for warning in asked.warnings { say("warning: \(matrix ?? name): \(warning)") }
    switch asked.subject {
    case .servers(let setups): try run(asked, setups)
    case .engines(let engines): try run(asked, engines)
    }
  }

  /// A file, or one that comes with the program.
  private func source() throws -> (name: String, text: [UInt8]) {
    let asked = matrix ?? ""
    if let known = BuiltIn.all.first(where: { $0.name == asked }) { return (known.name, Array(known.text.utf8)) }
    guard asked.contains("/") || asked.contains(".") || FileManager.default.fileExists(atPath: asked) else {
      let names = BuiltIn.all.map(\.name)
      let hint = nearest(asked, names).map { "did you mean '\($0)'?" } ?? "there are " + names.joined(separator: ", ")
      throw BenchError("there is no matrix '\(asked)'; \(hint)")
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

  private func run(_ matrix: Matrix, _ setups: [Setup<ServerName>]) throws {
    var servers = try ServerMatrix(matrix, setups, options.programs)
    let others = servers.contestants
    let plan = { (matrix: Matrix) in
      matrix.hasScenarios ? ScenarioMatrix(matrix: matrix, contestants: others).plan : ServerMatrix(matrix, others).plan
    }
    if try isOnlyPlanned(matrix, plan) { return }
    let settings = others.map { "\($0.setup.label) \($0.setup.summary) \(Machine.sha256($0.program) ?? "")" }
    if matrix.hasScenarios {
      return try ScenarioMatrix(matrix: matrix, contestants: others).run(goingOn(matrix, settings))
    }
    try servers.run(goingOn(matrix, settings))
  }

  private func run(_ matrix: Matrix, _ all: [Setup<EngineName>]) throws {
    if options.against != nil {
      throw BenchError("--against is for servers: engines are part of this program; use `compare`")
    }
    let engines = all.withoutMissingEngines()
    if engines.isEmpty { throw BenchError("none of the engines is installed") }
    let plan = { (matrix: Matrix) in
      matrix.hasMixes
        ? YCSBMatrix(matrix: matrix, engines: engines).plan : EngineMatrix(matrix: matrix, engines: engines).plan
    }
    if try isOnlyPlanned(matrix, plan) { return }
    let program = Binary.own.flatMap { Machine.sha256($0.path) } ?? ""
    let run = goingOn(matrix, engines.map { "\($0)" } + [program])
    try matrix.hasMixes
      ? YCSBMatrix(matrix: matrix, engines: engines).run(run) : EngineMatrix(matrix: matrix, engines: engines).run(run)
  }

  private func isOnlyPlanned(_ matrix: Matrix, _ plan: (Matrix) -> MatrixPlan) throws -> Bool {
    if dryRun {
      Swift.print(matrix.question.isEmpty ? matrix.name : "\(matrix.name): \(matrix.question)")
      Swift.print(plan(matrix).text)
    }
    try matrix.check(plan)
    if !dryRun { say("\(matrix.name): about \(readable(seconds: plan(matrix).seconds))") }
    return dryRun
  }

  /// More repetitions and another budget are no other settings: an old run can be gone on with.
  private func goingOn(_ matrix: Matrix, _ programs: [String]) -> MatrixRun {
    let workloads = matrix.tests + [matrix.workloadFile?.workload.summary ?? ""]
    let words = matrix.datasets.map(\.summary) + ["\(matrix.seconds)"] + workloads + programs
    let settings = words.joined(separator: "\n").utf8.reduce(7) { mix64($0 ^ UInt64($1)) }
    return MatrixRun(options: options, resumes: resume, settings: String(settings, radix: 36))
  }
}
