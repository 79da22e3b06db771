// `needletail-bench mvcc`: ranges, history, compaction and restarts through the server.
import ArgumentParser
import BenchDrivers
import Foundation

struct MVCCCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "mvcc", abstract: "Benchmarks ranges, historical reads, compaction and restarts.",
    discussion: """
      Starts a Needletail server in a temporary directory and loads generated records. One client measures latency \
      with one request in flight, and verifies the responses. Results are written as JSON lines.
      """)

  @Option(help: "Tests, comma-separated: \(MVCCTest.names).") var tests = MVCCTest.names
  @Option(help: "Number of records, such as 250k or 1M.", transform: number) var n: UInt64 = 1_000_000
  @Option(help: "Duration of each measurement, in seconds.") var seconds = 3.0
  @Option(help: "Number of repetitions.") var reps = 5
  @Flag(help: "Do not pin the servers and the client to CPUs.") var noPin = false
  @Option(help: "Path of the needletail binary. The default is the one next to needletail-bench.") var needletail:
    String?
  @Option(help: "Write the JSON lines to this file instead of standard output.") var out: String?
  @Option(help: "Directory for the data. The default is $TMPDIR, or else /var/tmp.") var dir: String?

  func validate() throws {
    guard n >= 100, n <= 400_000_000 else { throw ValidationError("--n must be from 100 to 400000000") }
    guard reps >= 1, seconds > 0, seconds <= 600 else {
      throw ValidationError("--reps must be at least 1, and --seconds above 0 and at most 600")
    }
    _ = try parsedTests()
  }

  private func parsedTests() throws -> [MVCCTest] {
    try parsed(tests, "test") { MVCCTest(rawValue: $0) }
  }

  func run() throws {
    var matrix = Matrix(
      name: "mvcc", subject: .servers([Setup(.needletail)]), tests: try parsedTests().map(\.rawValue),
      repetitions: reps,
      seconds: seconds)
    matrix.records.counts = [n]
    try matrix.runScenarios(RunOptions(out: out, dir: dir, needletail: needletail, noPin: noPin))
  }
}
