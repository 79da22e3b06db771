// `needletail-bench compare`.
import ArgumentParser
import BenchDrivers
import Foundation

package struct CompareCommand: ParsableCommand {
  package static let configuration = CommandConfiguration(
    commandName: "compare", abstract: "Compares two runs and detects regressions.",
    discussion: """
      Compares the throughput, capacity, median latency, p99 latency and server CPU time of each test and operation \
      that both files contain. A single file must have been measured with --against: each configuration is then \
      compared with its older version, repetition by repetition. This detects smaller changes than two separate \
      runs do.

      The exit status is 1 for a statistically significant regression of Needletail or of a --target, or for a \
      failure in every new repetition and in no old one. It is 2 if no verdict is possible: a run did not finish and \
      lacks results, the files have no test in common, have fewer than 3 repetitions, come from different machines \
      or differ in read consistency, or the results of an unchanged comparison system have changed. Otherwise it is \
      0. A warning names the results that only one file has. Runs with --existing are paired by target and prefix, \
      even if the keys have changed.

      A change is marked 'sure' if it exceeds --threshold and is significant at --alpha after correction for all \
      compared metrics. Only such a change is called better or worse. Use 10 repetitions; 3 detect only large changes. \
      Two rates are not compared if the lower one is client-bound.
      """)

  @Argument(help: "The result file of the baseline run.") var old: String
  @Argument(help: "The result file of the new run. Omit it if the first run used --against.") package var new: String?

  @Option(help: "Changes up to this size are ignored.") var threshold = "5%"
  @Option(help: "The significance level.") var alpha = 0.05
  @Option(
    help: """
      Metrics to compare: rate, capacity, cpu, upstream-cpu, replica-cpu, disk (bytes per write), disk-reads (bytes \
      per operation), memory, size (of an engine's store) and any percentile, such as p99.9.
      """)
  var metrics = "rate,capacity,p50,p99,cpu"
  @Option(help: operationHelp) var operation: String?
  @Option(help: ArgumentHelp("Compare only results with this field value. Repeatable.", valueName: "key=value"))
  package var filter: [String] = []
  @Option(help: "The output format. All except text also list unchanged metrics.") var format = ResultTable.Format.text

  package init() {}

  private func rules() throws -> Comparison.Rules {
    guard threshold.hasSuffix("%"), let percent = Double(threshold.dropLast()), (0...1e6).contains(percent) else {
      throw ValidationError("invalid value '\(threshold)' for --threshold: expected a percentage such as 5%")
    }
    guard alpha > 0, alpha <= 0.5 else {
      throw ValidationError("invalid value \(alpha) for --alpha: expected a number above 0 and up to 0.5")
    }
    let figures = try Metric.list(
      metrics, "--metrics",
      "rate, capacity, cpu, upstream-cpu, replica-cpu, disk, disk-reads, memory, size or a percentile such as p99.9"
    ) { _ in true }
    return Comparison.Rules(figures: figures, threshold: percent / 100, alpha: alpha)
  }

  private func filters() throws -> [ResultFilter] {
    try filter.map { text in
      let parts = text.split(separator: "=", maxSplits: 1).map(String.init)
      guard parts.count == 2 else {
        throw ValidationError("invalid value '\(text)' for --filter: expected KEY=VALUE, such as test=get")
      }
      // Flags and matrix keys use hyphens where result fields use underscores.
      return ResultFilter(key: parts[0].replacing("-", with: "_"), value: parts[1])
    }
  }

  package func run() throws {
    let (rules, filters) = (try rules(), try filters())
    let comparison: Comparison
    do {
      func read(_ path: String) throws -> ResultFile {
        try ResultFile(path: path, filters: filters, operation: operation, keepsLabels: format.isForScripts)
      }
      let first = try read(old)
      let sides = try new.map { (old: first, new: try read($0)) } ?? first.sides()
      comparison = try Comparison(
        old: sides.old.withPrefixes(of: sides.new), new: sides.new.withPrefixes(of: sides.old), rules: rules)
    } catch {
      FileHandle.standardError.write(Data("Error: \(error)\n".utf8))
      throw ExitCode(2)
    }
    if format == .text {
      print(comparison.text)
    } else {
      comparison.table.write(format, heading: comparison.heading, notes: comparison.notes)
    }
    if comparison.code != 0 { throw ExitCode(comparison.code) }
  }
}
