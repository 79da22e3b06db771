// `needletail-sim run`: simulates one cluster for each of a range of seeds.

import ArgumentParser
import Glibc
import NeedletailClusterSimulator
import NeedletailSimulator

extension ClusterSettings.Clocks: ExpressibleByArgument {}

/// The options that `run`, `replay` and `shrink` share.
struct RunOptions: ParsableArguments {
  @Option(help: "Seconds of virtual time with faults, for each seed.")
  var seconds = 2.0

  @Option(help: "Clock drift. With unbounded, it exceeds the limit of lease reads, so stale reads are expected.")
  var clocks = ClusterSettings.Clocks.bounded

  func validate() throws {
    guard seconds > 0, seconds <= 3600 else { throw ValidationError("--seconds must be more than 0, at most 3600") }
  }

  var settings: ClusterSettings {
    var settings = ClusterSettings()
    settings.seconds = seconds
    settings.clocks = clocks
    return settings
  }
}

struct RunCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "run",
    abstract: "Simulate one cluster with faults per seed, and report the seeds that fail.",
    discussion: """
      The simulation runs the server's own recovery, member core, Raft, WAL, engine and store on simulated disks, \
      network and time. It checks safety and authorization at every step, progress after all faults are healed, and \
      the linearizability of the clients' history. Progress goes to standard error. Each failed seed and a summary go \
      to standard output.

      Exit status: 1 if a seed fails, if a kind of fault, event or effect never occurs in 300 or more seeds, or a \
      lifecycle transition in 10000 or more; otherwise 0. \
      See Tests/Simulation/README.md.
      """)

  @Option(help: "Number of seeds.")
  var seeds: UInt64 = 100

  @Option(help: "The first seed.")
  var from: UInt64 = 1

  @OptionGroup var options: RunOptions

  @Flag(help: "Run every seed twice and check that the runs are identical.")
  var twice = false

  @Flag(help: "Stop at the first failing seed. Print each seed to standard error before it runs.")
  var first = false

  @Flag(help: "Stop at the first failing seed, minimize it and print the trace.")
  var shrink = false

  func validate() throws {
    guard seeds > 0, seeds <= 1 << 40, from < 1 << 60 else {
      throw ValidationError("--seeds must be 1 to 2^40, and --from must be less than 2^60")
    }
  }

  func run() throws {
    var failed = 0
    var steps = 0
    var responseCount = 0
    var (faults, coverage) = (FaultCounts(), CoreCoverage())
    let settings = options.settings
    let clock = ContinuousClock()
    let start = clock.now
    for seed in from..<from + seeds {
      if first { complain("seed \(seed)") }
      var report = SimulationReport.run(seed: seed, settings: settings)
      if twice, SimulationReport.run(seed: seed, settings: settings).hash != report.hash {
        report.failure = report.failure ?? "two runs of the seed differ"
      }
      if let failure = report.failure {
        failed += 1
        print("seed \(seed): \(failure)")
        fflush(nil)
        if shrink { return try Story(seed, settings).tell() }
        if first { throw ExitCode(1) }
      }
      steps += report.steps
      responseCount += report.responseCount
      faults.add(report.faults)
      coverage.add(report.coverage)
      let done = seed - from + 1
      if done % 50 == 0 { complain("\(done) of \(seeds) seeds, \(failed) failed, \(clock.now - start)") }
    }
    print("\(seeds) seeds, \(failed) failed, \(steps) steps, \(responseCount) responses, in \(clock.now - start)")
    print(faults.summary)
    if !isCovered(faults, coverage) || failed > 0 { throw ExitCode(1) }
  }

  /// A short run may miss some faults and events. A long run that misses any has incomplete coverage, and fails.
  private func isCovered(_ faults: FaultCounts, _ coverage: CoreCoverage) -> Bool {
    var missing = seeds >= 300 ? faults.missing.map(\.name) + coverage.missingSteps : []
    // Some transitions need two rare faults in a row, which runs shorter than the default seldom have.
    if seeds >= 10_000, options.settings.seconds >= ClusterSettings().seconds {
      missing += coverage.missingTransitions
    }
    if !missing.isEmpty { print("never occurred: \(missing.joined(separator: ", ")). Fault coverage is incomplete") }
    return missing.isEmpty
  }
}

/// Writes a line to standard error.
func complain(_ text: String) {
  let line = Array("needletail-sim: \(text)\n".utf8)
  _ = Glibc.write(STDERR_FILENO, line, line.count)
}
