// `needletail-bench report`.
import ArgumentParser
import BenchDrivers
import Foundation

package struct ReportCommand: ParsableCommand {
  package static let configuration = CommandConfiguration(
    commandName: "report", abstract: "Ranks the configurations in result files, as text or as an HTML report.",
    discussion: """
      Reads the results of any subcommand and version. Several files are combined: runs with the same binaries, \
      settings, file system and input files add repetitions. Other runs are shown side by side.

      Ratios and verdicts refer to the baseline, which is the first configuration. A difference is marked 'sure' if \
      it exceeds 5% and is statistically significant (p < 0.05) after correction for all comparisons in its table. \
      Only such a difference has a winner. Use 10 repetitions to detect small differences. A client-bound result gets \
      no rank by rate; the server's CPU time per request then decides.

      Percentiles are computed over all repetitions. They cover every request, except that an engine's warm gets are \
      sampled. A percentile is omitted if fewer than ten requests were slower, or if the server was saturated. It \
      gets no verdict if pauses of the machine could explain it.
      """)

  @Argument(help: "Result files, as written with --out.") var results: [String]

  @Option(
    help: ArgumentHelp("Write an HTML report with charts and all results to this file.", valueName: "file.html")
  )
  package var out: String?

  @Option(help: ArgumentHelp("Write a bar chart of the main result and up to five rates.", valueName: "file.svg"))
  var svg: String?

  @Option(help: ArgumentHelp("Show these percentiles for every load, such as 50,99,99.99.", valueName: "list"))
  var percentiles: String?

  @Option(help: operationHelp) var operation: String?

  package init() {}

  @Option(help: "The format of standard output. All except text list every load and metric.") var format:
    ResultTable.Format?

  package func run() throws {
    let figures = try percentiles.map {
      try Metric.list($0, "--percentiles", "numbers from 1 to 99.9999", allowing: \.isLatency)
    }
    var read = try Results(paths: results, operation: operation)
    if out != nil || svg != nil {
      let analysis = Analysis(read, percentiles: figures ?? [])
      if let out { try write(Page(analysis).text, to: out, flag: "--out") }
      if let svg { try write(BarChartSVG(analysis).text, to: svg, flag: "--svg") }
    }
    guard let format = format ?? (out == nil && svg == nil ? .text : nil) else { return }
    if format.isForScripts { read.keepLabels() }
    let analysis = Analysis(read, percentiles: figures ?? [])
    if format == .text { return print(analysis.terminal) }
    let opening = format == .markdown ? [ResultTable.markdown(analysis.answer), ""] + analysis.memoryMarkdown : []
    ResultTable(rows: analysis.allRows).write(
      format, heading: analysis.heading, opening: opening, notes: analysis.warnings)
  }

  private func write(_ text: String, to out: String, flag: String) throws {
    if results.contains(where: { URL(fileURLWithPath: $0).standardized == URL(fileURLWithPath: out).standardized }) {
      throw ValidationError("\(flag) would overwrite a result file: use another name")
    }
    // An atomic write would replace a link such as /dev/stdout.
    do { try Data(text.utf8).write(to: URL(fileURLWithPath: out)) } catch {
      throw BenchError("cannot write \(out): \(error.localizedDescription)")
    }
  }
}
