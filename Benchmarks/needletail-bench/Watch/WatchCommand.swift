// `needletail-bench watch`: how fast changes reach many watchers, and what that costs the server.
import ArgumentParser
import Foundation

struct WatchCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "watch", abstract: "Fan-out of changes to watchers.",
    discussion: """
      Starts a server on a free port and in a temporary folder, opens the watchers over some connections, and puts; a put
      follows when the events of one before have all come, so that at most `window` puts are on their way. Every event is
      checked: each watcher gets each change of its key once and in order. Latency is from the put's sending to the event's
      arrival, through the log; with 0 watchers, to the put's answer. Where there are two processors or more, the client has the last one for itself.
      Results are JSON lines as of the server suite.
      """)

  @Option(help: "Watchers, comma-separated.") var watchers = "1,1000,10000"
  @Option(help: "Layouts, comma-separated: one (all on one key), spread (a key for each).") var layouts = "one,spread"
  @Option(help: "Connections that the watchers share, one stream on each.") var connections = 16
  @Option(help: "Puts whose events have not all come, at most.") var window = 4
  @Option(help: "Bytes of a value.") var valueBytes = 256
  @Option(help: "Seconds of each measurement.") var seconds = 3.0
  @Option(help: "Repetitions.") var reps = 3
  @Flag(help: "Leave the processors to the kernel.") var noPin = false
  @Option(help: "The needletail to start; the one beside this program when left out.") var needletail: String?
  @Flag(help: "JSON lines on standard output. The default.") var json = false
  @Option(help: "Write the JSON lines to this file instead.") var out: String?
  @Option(help: "Folder for the store; a temporary one when left out.") var dir: String?

  func validate() throws {
    guard reps >= 1, seconds > 0, seconds <= 600 else { throw ValidationError("--reps or --seconds is out of range") }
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
    matrix.records.valueSizes = [valueBytes]
    matrix.loads = [
      Matrix.Load(connections: [connections], depth: [window], watchers: try counts(), layouts: try parsedLayouts())
    ]
    try matrix.runScenarios(RunOptions(out: out, dir: dir, needletail: needletail, noPin: noPin))
  }
}
