// All results: one row for each configuration and load, and its ratio to whatever the reader compares with.
import Foundation

struct TableMarkup {
  /// What one can compare with, besides the best: more would make pages of megabytes.
  private static let basesMax = 12

  let answers: Answers
  let looks: Looks

  struct Row: Encodable {
    let configuration: Int
    let load: Int
    /// What the columns sort by.
    let values: [Double?]
    /// What opens: the figures of each repetition, the command, and the first of the lines.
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
    let entrant: Entrant
    let contest: Contest
  }

  private let entries: [Entry]

  init(_ answers: Answers, _ looks: Looks) {
    (self.answers, self.looks) = (answers, looks)
    entries = answers.contests.enumerated().flatMap { i, contest in
      contest.entrants.map { Entry(load: i, entrant: $0, contest: contest) }
    }
  }

  private func series(_ load: Load, _ figure: Figure, _ label: String) -> Series? {
    answers.standing(load, figure)?.series(label)
  }

  /// No standing ranks the maximum, or the rate of an open loop.
  private func series(_ entry: Entry, _ figure: Figure) -> Series? {
    if figure.isRate || figure == .maximum && !entry.entrant.fellBehind { return entry.entrant.series(figure) }
    return series(entry.contest.load, figure, entry.entrant.label)
  }

  var rows: [Row] {
    entries.map { entry in
      Row(
        configuration: looks.index(entry.entrant.label), load: entry.load,
        values: answers.columns.map { series(entry, $0).map { rounded($0.value) } }, more: details(entry))
    }
  }

  /// The table as it is before anybody touches it.
  func text(_ view: View) -> String {
    var head = ["Configuration", "Load"].map { "<th scope=\"col\">\($0)</th>" }
    head += answers.columns.map { "<th scope=\"col\" class=\"n\">\($0.heading)</th>" }
    head += ["Ratio", "Range"].map { "<th scope=\"col\" class=\"n versus\">\($0)</th>" }
    head += ["<th scope=\"col\" class=\"versus\">Verdict</th>"]
    let body = zip(entries, view.rows).enumerated().map { i, row in
      let (entry, ratio) = row
      let cells = answers.columns.map { figure in
        let text = series(entry, figure).map {
          figure.text($0.value) + (figure == .maximum ? "" : $0.medianMarkup(figure))
        }
        return "<td class=\"n\">\(text ?? "–")</td>"
      }
      return """
        <tr class="r\(looks.index(entry.entrant.label))" data-row="\(i)"><th scope="row">\(looks.name(entry.entrant.label))\(entry.entrant.notesMarkup)</th>
        <td>\(answers.names[entry.contest.load].markup)</td>\(cells.joined())<td class="n versus">\(ratio.text)</td><td class="n versus">\(ratio.range)</td>
        <td class="versus">\(ratio.verdict)</td></tr>
        """
    }
    return
      "<table class=\"data\" id=\"all\"><thead><tr>\(head.joined())</tr></thead><tbody>\(body.joined())</tbody></table>"
  }

  /// Everything beside the best of its load, and beside each configuration.
  var views: [View] {
    let figures = answers.figures.filter { figure in answers.standings.contains { $0.figure == figure } }
    let bases = looks.order.count < 2 ? [] : looks.order.prefix(Self.basesMax)
    return figures.flatMap { figure in ([nil] + bases.map { $0 }).map { view($0, figure) } }
  }

  /// Holm's correction is over the whole table.
  private func view(_ base: String?, _ figure: Figure) -> View {
    let differences = entries.map { entry -> (Difference?, Series, Series)? in
      guard let standing = answers.standing(entry.contest.load, figure),
        let own = series(standing.load, figure, entry.entrant.label),
        let other = base == nil ? standing.places.first?.series : series(standing.load, figure, base ?? "")
      else { return nil }
      let isSame = entry.entrant.label == (base ?? standing.places[0].label)
      return (isSame ? nil : own.difference(from: other), own, other)
    }
    let corrected = holm(differences.map { $0?.0?.p ?? 1 })
    let rows = entries.indices.map { i -> Ratio in
      guard let (difference, own, other) = differences[i] else {
        return Ratio(verdict: entries[i].entrant.fellBehind ? "saturated" : "")
      }
      let ratio = own.value / other.value
      let label = base ?? answers.standing(entries[i].contest.load, figure)?.places.first?.label
      if entries[i].entrant.label == label {
        return Ratio(ratio: 1, text: "1×", verdict: base == nil ? "best" : "baseline")
      }
      return Ratio(
        ratio: rounded(ratio), text: times(ratio),
        range: own.values.count < 2 ? "" : span(own.ratios(to: other, difference)),
        verdict: entries[i].entrant.isFloor
          ? "limit" : figure.word(ratio, difference.map { Verdict($0, corrected: corrected[i]) }))
    }
    return View(base: base ?? "", figure: figure.key, rows: rows)
  }

  private func details(_ entry: Entry) -> String {
    let lines = entry.entrant.lines
    let figures = (answers.figures + [.maximum]).compactMap { figure in
      entry.entrant.series(figure, allowsGaps: true).map {
        "<dt>\(figure.heading)</dt><dd>\($0.values.map(figure.text).joined(separator: ", "))</dd>"
      }
    }
    let commands = Set(lines.map { answers.results.runs[$0.run]?.fields.text("args") ?? "" }).subtracting([""]).sorted()
    let raw = lines.prefix(1).map { Self.withoutHistograms($0.text) }
    let texts = commands.map { "needletail-bench " + $0.harmless } + raw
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

/// Four digits: as many as were measured.
func rounded(_ value: Double) -> Double { Double(JSONLine.figure(value)) ?? 0 }

extension Answers {
  /// The figures of the page's tables.
  var columns: [Figure] {
    let shown = percentiles.filter { !requested.isEmpty || [.p50, .p99, asked].contains($0) }
    return [.rate] + shown + [.maximum, .cpu]
  }
}

extension Figure {
  fileprivate func word(_ ratio: Double, _ verdict: Verdict?) -> String {
    if verdict == .unclear { return "no clear difference" }
    let isWorse = isRate ? ratio < 1 : ratio > 1
    let side = self == .cpu ? (isWorse ? "more" : "less") : isWorse ? "slower" : "faster"
    return ([side] + [verdict?.rawValue].compactMap { $0 }).joined(separator: ", ")
  }
}
