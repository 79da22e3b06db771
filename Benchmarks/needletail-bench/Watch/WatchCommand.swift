// `needletail-bench watch`: the latency and server CPU time of delivering events to many watchers.
import ArgumentParser
import BenchDrivers
import Foundation

struct WatchCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "watch", abstract: "Benchmarks the delivery of events to watchers.",
    discussion: """
      Starts a Needletail server on a free port and in a temporary directory, opens the watchers, and sends puts. A \
      put is in flight until all its events have arrived, and at most --window puts are in flight. The benchmark \
      verifies that each watcher receives each change of its key once and in order.

      Latency is measured from sending a put to receiving its event, so it includes the WAL write. With 0 watchers, \
      it ends at the put's response. With two or more CPUs, the last one is reserved for the client. Results are \
      written as JSON lines.
      """)

  @Option(help: "Numbers of watchers, comma-separated.") var watchers = "1,1000,10000"
  @Option(help: "Layouts, comma-separated: one (all watch the same key), spread (one key per watcher).") var layouts =
    "one,spread"
  @Option(help: "Connections that the watchers share, one stream on each.") var connections = 16
  @Option(help: "Maximum number of puts in flight.") var window = 4
  @Option(help: "Value size in bytes.") var valueBytes = 256
  @Option(help: "Duration of each measurement, in seconds.") var seconds = 3.0
  @Option(help: "Number of repetitions.") var reps = 5
  @Flag(help: "Do not pin the servers and the client to CPUs.") var noPin = false
  @Option(help: "Path of the needletail binary. The default is the one next to needletail-bench.") var needletail:
    String?
  @Option(help: "Write the JSON lines to this file instead of standard output.") var out: String?
  @Option(help: "Directory for the data. The default is $TMPDIR, or else /var/tmp.") var dir: String?

  func validate() throws {
    guard reps >= 1, seconds > 0, seconds <= 600 else {
      throw ValidationError("--reps must be at least 1, and --seconds above 0 and at most 600")
    }
    guard (1...1024).contains(connections), (1...1024).contains(window), (16...1 << 20).contains(valueBytes) else {
      throw ValidationError("--connections, --window or --value-bytes is out of range")
    }
    _ = try counts()
    _ = try parsedLayouts()
  }

  private func counts() throws -> [Int] {
    try parsed(watchers, "number of watchers") { part in
      (try? number(part)).flatMap { $0 <= 1 << 20 ? Int($0) : nil }
    }
  }

  private func parsedLayouts() throws -> [WatchLayout] {
    try parsed(layouts, "layout") { WatchLayout(rawValue: $0) }
  }

  func run() throws {
    var matrix = Matrix(
      name: "watch", subject: .servers([Setup(.needletail)]), tests: ["watch"], repetitions: reps, seconds: seconds)
    matrix.records.valueSizes = [ValueSizes(valueBytes)]
    matrix.loads = [
      Matrix.Load(connections: [connections], depth: [window], watchers: try counts(), layouts: try parsedLayouts())
    ]
    try matrix.runScenarios(RunOptions(out: out, dir: dir, needletail: needletail, noPin: noPin))
  }
}
