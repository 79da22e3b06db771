// `needletail-bench compare`.
import ArgumentParser
import Foundation

struct CompareCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "compare", abstract: "Tells whether results got worse.",
    discussion: """
      Compares rate, median, p99 and server CPU of each test that both files have. One file is compared with itself where it was measured with
      --against: each configuration with the one before, repetition by repetition, which sees smaller changes than two runs do.

      The exit code is 1 when Needletail or a --target surely got worse, and 0 when not.
      It is 2 when nobody can tell: the files have no test in common, or fewer than 3 repetitions, are of two machines, differ in the
      consistency of reads, or a comparison system changed whose program is the same: then the machine did.

      Sure: more than --threshold, and significant at --alpha over all figures of the files. Likely: the same of a single figure,
      or all repetitions of one side beyond those of the other. Take 10 repetitions; with 3 only large changes can be sure.
      """)

  @Argument(help: "Results of --out, before.") var old: String
  @Argument(help: "Results of --out, after; when left out, the first file has both.") var new: String?

  @Option(help: "Changes up to this size are ignored.") var threshold = "5%"
  @Option(help: "The significance level.") var alpha = 0.05
  @Option(help: "What to compare: rate, cpu and any percentile, such as p99.9.") var metrics = "rate,p50,p99,cpu"
  @Option(help: ArgumentHelp("Compare only results with this field value. Repeatable.", valueName: "key=value"))
  var filter: [String] = []
  @Option(help: "All formats but text also list unchanged metrics.") var format = ResultTable.Format.text

  private func rules() throws -> Comparison.Rules {
    guard threshold.hasSuffix("%"), let percent = Double(threshold.dropLast()), (0...1e6).contains(percent) else {
      throw ValidationError("--threshold is '\(threshold)'; give a percentage such as 5%")
    }
    guard alpha > 0, alpha <= 0.5 else {
      throw ValidationError("--alpha is \(alpha); give a number above 0 and up to 0.5")
    }
    let figures = try Figure.list(metrics, "--metrics", "rate, cpu or a percentile such as p99.9") { _ in true }
    return Comparison.Rules(figures: figures, threshold: percent / 100, alpha: alpha)
  }

  private func filters() throws -> [ResultFilter] {
    try filter.map { text in
      let parts = text.split(separator: "=", maxSplits: 1).map(String.init)
      guard parts.count == 2 else { throw ValidationError("--filter is '\(text)'; give KEY=VALUE, such as test=get") }
      // Flags and matrix keys use hyphens where result fields use underscores.
      return ResultFilter(key: parts[0].replacing("-", with: "_"), value: parts[1])
    }
  }

  func run() throws {
    let (rules, filters) = (try rules(), try filters())
    let comparison: Comparison
    do {
      let first = try ResultFile(path: old, filters: filters)
      let sides = try new.map { (old: first, new: try ResultFile(path: $0, filters: filters)) } ?? first.sides()
      comparison = try Comparison(old: sides.old, new: sides.new, rules: rules)
    } catch {
      FileHandle.standardError.write(Data("Error: \(error)\n".utf8))
      throw ExitCode(2)
    }
    if format == .text { print(comparison.text) } else { comparison.table.write(format, notes: comparison.notes) }
    if comparison.code != 0 { throw ExitCode(comparison.code) }
  }
}
