// The page's picture of engines: each rate and size relative to LMDB, or to the first engine if LMDB did not run. With
// several datasets, each test has a panel. All panels share one axis.
import BenchDrivers
import Foundation

struct EngineMarkup {
  private struct Bar {
    let label: String
    let ratio: Double
    let range: ClosedRange<Double>
    let difference: Difference?
    var verdict: Verdict?
  }

  private typealias Row = (ranking: Ranking, bars: [Bar])

  private let analysis: Analysis
  private let looks: SeriesStyles
  private let base: String
  private let rows: [Row]
  private let axis: Axis

  /// Nil with fewer than two engines.
  init?(analysis: Analysis, looks: SeriesStyles) {
    let rankings = [Metric.rate, .size].flatMap { figure in
      analysis.rankings.filter { $0.load["suite"] == "engine" && $0.figure == figure && $0.places.count > 1 }
    }
    let engines = looks.order.filter { label in rankings.contains { $0.series(label) != nil } }
    guard let base = engines.first(where: { $0 == "lmdb" }) ?? engines.first else { return nil }
    (self.analysis, self.looks, self.base) = (analysis, looks, base)
    let reads = rankings.filter { EngineTests.isRead($0.load["test"]) }
    rows = (reads + rankings.filter { !EngineTests.isRead($0.load["test"]) }).map { ($0, Self.bars($0, engines, base)) }
      .filter { !$0.1.isEmpty }
    axis = Axis(rows.flatMap(\.bars).flatMap { [$0.range.lowerBound, $0.range.upperBound] }, around: 1, labels: 4)
  }

  private static func bars(_ ranking: Ranking, _ engines: [String], _ base: String) -> [Bar] {
    guard let reference = ranking.series(base) else { return [] }
    var bars = engines.filter { $0 != base }.compactMap { label in
      ranking.series(label).map { series in
        let difference = series.difference(from: reference)
        return Bar(
          label: label, ratio: series.value / reference.value, range: series.ratios(to: reference, difference),
          difference: difference)
      }
    }
    for (i, p) in holm(bars.map { $0.difference?.p ?? 1 }).enumerated() {
      bars[i].verdict = bars[i].difference.map { Verdict($0, corrected: p) }
    }
    return bars
  }

  var text: String {
    let datasets = Set(rows.map { row in ["shape", "n", "key_bytes", "value_bytes"].map { row.ranking.load[$0] } })
    var panels: [(title: String, rows: [Row])] = []
    for row in rows {
      let test = datasets.count > 1 ? row.ranking.load["test"].sanitized : "speed"
      let title = row.ranking.figure == .size ? "size on disk (less is better)" : test
      if panels.last?.title != title { panels.append((title, [])) }
      panels[panels.count - 1].rows.append(row)
    }
    let marks =
      rows.flatMap(\.bars).contains { $0.verdict == nil }
      ? "Too few repetitions for a significance test."
      : "A ratio with “?” is likely, and one with “~” is not significant."
    return """
      <h2 id="h-e">Storage engines, relative to \(base.markup)</h2>
      <p class="sub">To the right of the line, an engine is faster or larger than \(base.markup). A band is the range of a ratio. \(marks)</p>
      <p class="means">\(means)</p><div class="ratios">\(panels.map(panel).joined())</div>
      """
  }

  /// Also the legend.
  private var means: String {
    let bars = rows.filter { $0.ranking.figure == .rate }.flatMap(\.bars)
    return looks.order.compactMap { label in
      let logs = bars.filter { $0.label == label }.map { log($0.ratio) }
      if logs.isEmpty { return nil }
      let name = label != "backend" ? "" : " (Needletail)"
      return "<span class=\"r\(looks.index(label))\">\(looks.name(label))\(name) "
        + "<b>\(times(exp(logs.reduce(0, +) / Double(logs.count))))</b> <small>geometric mean</small></span>"
    }.joined()
  }

  private func panel(_ title: String, _ rows: [Row]) -> String {
    let hasOneTest = Set(rows.map { $0.ranking.load["test"] }).count == 1 && rows.count > 1
    let groups = rows.map { ranking, bars in
      let name = String(analysis.names[ranking.load].trimmingPrefix(hasOneTest ? ranking.load["test"] + ", " : ""))
      return "<tr><th scope=\"row\">\(name.markup)</th><td>\(bars.map(bar).joined())</td></tr>"
    }
    return """
      <table class="engine" style="--one:\(JSONLine.figure(axis.place(1)))%"><caption>\(title.markup)</caption>
      <thead aria-hidden="true"><tr><td></td><td><div>\(axis.labels(times))</div></td></tr></thead><tbody>\(groups.joined())</tbody></table>
      """
  }

  private func bar(_ bar: Bar) -> String {
    let mark = bar.verdict.map { $0 == .sure ? "" : $0 == .likely ? "?" : "~" } ?? ""
    return "<div class=\"\(looks.classes(bar.label))\">\(axis.strip(bar.ratio, bar.range, looks.mark(bar.label)))"
      + "<b><span class=\"sr\">\(bar.label.markup) </span>\(times(bar.ratio))\(mark)</b></div>"
  }
}
