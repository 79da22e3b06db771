// `needletail-bench report`.
import ArgumentParser
import Foundation

struct ReportCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "report", abstract: "Tells which configuration is best, and how sure that is; with --out as a page.",
    discussion: """
      Takes results of every suite and version. Several files count together: more repetitions of the same programs, or other programs beside them.

      Sure: more than 5 %, and equal configurations would differ as much in one of 20 such tables. Likely: the same of this pair alone, or in every
      repetition. Take 10 repetitions; with 3 only large differences can be sure. Percentiles are of all requests of all repetitions. A
      latency is left out where fewer than ten requests were slower, and where the server fell behind.
      """)

  @Argument(help: "Results of --out.") var results: [String]

  @Option(
    help: ArgumentHelp("Write a page to this file: charts, a table, and all that was measured.", valueName: "file.html")
  )
  var out: String?

  @Option(help: ArgumentHelp("Write a bar chart of the first answer and up to five rates.", valueName: "file.svg"))
  var svg: String?

  @Option(help: ArgumentHelp("Show these percentiles for every load, such as 50,99,99.99.", valueName: "list"))
  var percentiles: String?

  @Option(help: "The format of standard output. All but text list every load and metric.") var format:
    ResultTable.Format?

  func run() throws {
    let figures = try percentiles.map {
      try Figure.list($0, "--percentiles", "numbers from 1 to 99.9999", allowing: \.isLatency)
    }
    let answers = Answers(try Results(paths: results), percentiles: figures ?? [])
    if let out { try write(Page(answers).text, to: out, flag: "--out") }
    if let svg { try write(Picture(answers).text, to: svg, flag: "--svg") }
    guard let format = format ?? (out == nil && svg == nil ? .text : nil) else { return }
    if format == .text {
      let text = answers.terminal
      print(text.isEmpty ? "no rates and no latencies to compare: --out shows all that was measured" : text)
    } else {
      ResultTable(rows: answers.standings.flatMap(answers.rows)).write(format, notes: answers.warnings)
    }
  }

  private func write(_ text: String, to out: String, flag: String) throws {
    if results.contains(where: { URL(fileURLWithPath: $0).standardized == URL(fileURLWithPath: out).standardized }) {
      throw ValidationError("\(flag) names a file of results, which the page would replace")
    }
    do { try Data(text.utf8).write(to: URL(fileURLWithPath: out), options: .atomic) } catch {
      throw BenchError("cannot write \(out): \(error.localizedDescription)")
    }
  }
}
