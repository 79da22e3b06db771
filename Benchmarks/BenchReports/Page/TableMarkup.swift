// The table of all results: one row for each configuration and load, with its ratio to the selected baseline.
import BenchDrivers
import Foundation

struct TableMarkup {
  /// The number of selectable baselines. More would make the page megabytes in size.
  private static let basesMax = 12

  let analysis: Analysis
  let looks: SeriesStyles

  struct Row: Encodable {
    let configuration: Int
    let load: Int
    /// The sort keys of the columns.
    let values: [Double?]
    /// The expandable details: the values of each repetition, the command, and the first result line.
    let more: String
  }

  struct Ratio: Encodable {
    var ratio: Double?
    var text = ""
    var range = ""
    var verdict = ""
  }

  struct View: Encodable {
    let base: String
    let figure: String
    let rows: [Ratio]
  }

  private struct Entry {
    let load: Int
    let participant: ConfigurationResults
    let loadResults: LoadResults
  }

  private let entries: [Entry]

  init(_ analysis: Analysis, _ looks: SeriesStyles) {
    (self.analysis, self.looks) = (analysis, looks)
    entries = analysis.resultsByLoad.enumerated().flatMap { i, loadResults in
      loadResults.participants.map { Entry(load: i, participant: $0, loadResults: loadResults) }
    }
  }

  private func series(_ load: Load, _ figure: Metric, _ label: String) -> Series? {
    analysis.ranking(load, figure)?.series(label)
  }

  /// The series for one cell of the table. The maximum latency and an open loop's rate have no ranking, so they come
  /// directly from the results.
  private func series(_ entry: Entry, _ figure: Metric) -> Series? {
    if figure.isRate || figure == .maximum && !entry.participant.fellBehind { return entry.participant.series(figure) }
    return series(entry.loadResults.load, figure, entry.participant.label)
  }

  var rows: [Row] {
    entries.map { entry in
      Row(
        configuration: looks.index(entry.participant.label), load: entry.load,
        values: analysis.columns.map { series(entry, $0).map { rounded($0.value) } }, more: details(entry))
    }
  }

  /// The table's initial HTML.
  func text(_ view: View) -> String {
    var head = ["Configuration", "Load"].map { "<th scope=\"col\">\($0)</th>" }
    head += analysis.columns.map { "<th scope=\"col\" class=\"n\">\($0.heading)</th>" }
    head += ["Ratio", "Range"].map { "<th scope=\"col\" class=\"n versus\">\($0)</th>" }
    head += ["<th scope=\"col\" class=\"versus\">Verdict</th>"]
    let body = zip(entries, view.rows).enumerated().map { i, row in
      let (entry, ratio) = row
      let cells = analysis.columns.map { figure in
        let text = series(entry, figure).map {
          figure.text($0.value) + (figure == .maximum ? "" : $0.medianMarkup(figure))
        }
        return "<td class=\"n\">\(text ?? "–")</td>"
      }
      return """
        <tr class="r\(looks.index(entry.participant.label))" data-row="\(i)"><th scope="row">\(looks.name(entry.participant.label))\(entry.participant.notesMarkup)</th>
        <td>\(analysis.names[entry.loadResults.load].markup)</td>\(cells.joined())<td class="n versus">\(ratio.text)</td><td class="n versus">\(ratio.range)</td>
        <td class="versus">\(ratio.verdict)</td></tr>
        """
    }
    return
      "<table class=\"data\" id=\"all\"><thead><tr>\(head.joined())</tr></thead><tbody>\(body.joined())</tbody></table>"
  }

  /// For each metric, the ratios to the baseline and to each configuration.
  var views: [View] {
    let figures = analysis.figures.filter { figure in analysis.rankings.contains { $0.figure == figure } }
    let bases = looks.order.count < 2 ? [] : looks.order.prefix(Self.basesMax)
    return figures.flatMap { figure in ([nil] + bases.map { $0 }).map { view($0, figure) } }
  }

  /// The ratios of one metric to `base`, or to each load's baseline if `base` is nil.
  private func view(_ base: String?, _ figure: Metric) -> View {
    let rows = analysis.resultsByLoad.flatMap { results in
      let ranking = analysis.ranking(results.load, figure)
      let reference = ranking?.series(base ?? ranking?.baseline?.label ?? "")
      let compared = reference.flatMap { ranking?.entries(relativeTo: $0) } ?? []
      return results.participants.map { participant -> Ratio in
        guard let ranking, let entry = compared.first(where: { $0.label == participant.label }) else {
          let unranked = ranking?.missing.first { $0.label == participant.label && $0.series != nil }
          return Ratio(verdict: participant.fellBehind ? "saturated" : unranked?.why ?? "")
        }
        return Ratio(
          ratio: rounded(entry.ratio), text: times(entry.ratio), range: entry.interval.map(span) ?? "",
          verdict: ranking.word(entry))
      }
    }
    return View(base: base ?? "", figure: figure.key, rows: rows)
  }

  private func details(_ entry: Entry) -> String {
    let lines = entry.participant.lines
    let figures = (analysis.figures + [.maximum]).compactMap { figure in
      entry.participant.series(figure, allowsGaps: true).map {
        "<dt>\(figure.heading)</dt><dd>\($0.values.map(figure.text).joined(separator: ", "))</dd>"
      }
    }
    let commands = Set(lines.map { analysis.results.runs[$0.run]?.fields.text("args") ?? "" }).subtracting([""])
      .sorted()
    let raw = lines.prefix(1).map { Self.withoutHistograms($0.text) }.filter { !$0.isEmpty }
    let texts = commands.map { "needletail-bench " + $0.sanitized } + raw
    return "<dl>\(figures.joined())</dl><pre>\(texts.joined(separator: "\n").markup)</pre>"
  }

  private static func withoutHistograms(_ line: String) -> String {
    var parts = line.components(separatedBy: "_hdr\":")
    for i in parts.indices.dropFirst() {
      let value = parts[i].drop { $0 == " " }
      guard value.first == "\"", let end = value.dropFirst().firstIndex(of: "\"") else { continue }
      parts[i] = "\"…" + value[end...]
    }
    return parts.joined(separator: "_hdr\":")
  }
}

/// Rounds to the four significant digits of the results.
package func rounded(_ value: Double) -> Double { Double(JSONLine.figure(value)) ?? 0 }

extension Analysis {
  /// The metrics of the page's tables.
  var columns: [Metric] {
    let shown = percentiles.filter { !requested.isEmpty || [.p50, .p99, asked].contains($0) }
    func ifMeasured(_ figures: Metric...) -> [Metric] {
      figures.filter { figure in rankings.contains { $0.figure == figure } }
    }
    return ifMeasured(.capacity) + [.rate] + shown + [.maximum]
      + ifMeasured(.cpu, .upstreamCPU, .replicaCPU, .diskBytes, .diskReads, .memory, .size)
  }
}
