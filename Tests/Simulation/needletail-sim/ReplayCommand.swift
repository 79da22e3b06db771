// `needletail-sim replay` and `needletail-sim shrink`: investigate a single seed.

import ArgumentParser
import Glibc
import NeedletailClusterSimulator
import NeedletailSimulator
import NeedletailSystem

struct ReplayCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "replay",
    abstract: "Run one seed again and print a trace of its events.")

  @Argument(help: "The seed.")
  var seed: UInt64

  @OptionGroup var options: RunOptions

  @Option(help: "Inject only these faults: comma-separated numbers, or none.")
  var faults: String?

  @Option(help: "Run only these clients: comma-separated numbers, or none.")
  var clients: String?

  @Option(help: "Write the clients' history to this file, for check-history.")
  var history: String?

  func validate() throws {
    for list in [faults, clients] {
      if let list, ClusterSettings.numbers(list) == nil {
        throw ValidationError("invalid list '\(list)': expected comma-separated numbers, or none")
      }
    }
  }

  func run() throws {
    var settings = options.settings
    settings.faults = faults.flatMap(ClusterSettings.numbers)
    settings.clients = clients.flatMap(ClusterSettings.numbers)
    let report = SimulationReport.run(seed: seed, settings: settings) { print($0) }
    if let history {
      try File<SystemError>(history, O_WRONLY | O_CREAT | O_TRUNC, mode: 0o644).write(report.history.utf8)
    }
    print(
      "seed \(seed): \(report.steps) steps, \(report.responseCount) responses, hash \(String(report.hash, radix: 16))")
    print(report.faults.summary)
    print(report.failure.map { "FAILED: \($0)" } ?? "passed")
    if report.failure != nil { throw ExitCode(1) }
  }
}

struct ShrinkCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "shrink",
    abstract: "Minimize the faults, clients and duration of a failing seed, and print the trace.")

  @Argument(help: "The seed.")
  var seed: UInt64

  @OptionGroup var options: RunOptions

  func run() throws { try Story(seed, options.settings).tell() }
}

/// Minimizes a failing run and prints its trace.
struct Story {
  private let seed: UInt64
  private let settings: ClusterSettings

  init(_ seed: UInt64, _ settings: ClusterSettings) {
    self.seed = seed
    self.settings = settings
  }

  /// Always throws an exit status: 1, or 2 if the seed does not fail.
  func tell() throws {
    guard var shrinker = FailureShrinker(seed: seed, settings: settings) else {
      complain("seed \(seed) does not fail")
      throw ExitCode(2)
    }
    shrinker.progress = { complain($0) }
    shrinker.shrink()
    let report = SimulationReport.run(seed: seed, settings: shrinker.settings) { print($0) }
    print("FAILED: \(report.failure ?? "the failure did not reproduce")")
    print("to reproduce: needletail-sim replay \(seed) \(shrinker.settings.words)")
    throw ExitCode(1)
  }
}
