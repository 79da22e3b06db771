// The page's picture of engines: each rate and size relative to the baseline. With several datasets, each test has a
// panel. All panels share one axis.
import BenchDrivers
import Foundation

struct EngineMarkup {
  private typealias Row = (ranking: Ranking, bars: [Ranking.Entry])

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
    guard let base = looks.order.first(where: rankings.compactMap(\.baseline?.label).contains) else { return nil }
    (self.analysis, self.looks, self.base) = (analysis, looks, base)
    let reads = rankings.filter { EngineTests.isRead($0.load["test"]) }
    rows = (reads + rankings.filter { !EngineTests.isRead($0.load["test"]) }).filter { $0.baseline?.label == base }
      .map { ($0, $0.places.filter { !$0.isReference }.sorted { looks.index($0.label) < looks.index($1.label) }) }
    axis = Axis(rows.flatMap(\.bars).map(Self.band).flatMap { [$0.lowerBound, $0.upperBound] }, around: 1, labels: 4)
  }

  private static func band(_ bar: Ranking.Entry) -> ClosedRange<Double> { bar.interval ?? bar.ratio...bar.ratio }

  var text: String {
    let datasets = Set(rows.map { row in ["shape", "n", "key_bytes", "value_bytes"].map { row.ranking.load[$0] } })
    var panels: [(title: String, rows: [Row])] = []
    for row in rows {
      let test = datasets.count > 1 ? row.ranking.load["test"].sanitized : "speed"
      let notes = (["less is better"] + row.bars.flatMap(\.participant.sizeCaveats)).distinct
      let title = row.ranking.figure == .size ? "size on disk (\(notes.joined(separator: "; ")))" : test
      if panels.last?.title != title { panels.append((title, [])) }
      panels[panels.count - 1].rows.append(row)
    }
    return """
      <h2 id="h-e">Storage engines, relative to \(base.markup)</h2>
      <p class="sub">To the right of the line, an engine is faster or larger than \(base.markup). A band is the range of a ratio. A ratio with “~” is not significant.</p>
      <p class="means">\(means)</p><div class="ratios">\(panels.map(panel).joined())</div>
      """
  }

  /// Also the legend.
  private var means: String {
    let bars = rows.filter { $0.ranking.figure == .rate }.flatMap(\.bars)
    return looks.order.compactMap { label in
      let logs = bars.filter { $0.label == label }.map { log($0.ratio) }
      if logs.isEmpty { return nil }
      return "<span class=\"r\(looks.index(label))\">\(looks.name(label)) "
        + "<b>\(times(exp(logs.reduce(0, +) / Double(logs.count))))</b> <small>geometric mean</small></span>"
    }.joined()
  }

  private func panel(_ title: String, _ rows: [Row]) -> String {
    let hasOneTest = Set(rows.map { $0.ranking.load["test"] }).count == 1 && (rows.count > 1 || title != "speed")
    let groups = rows.map { ranking, bars in
      let name = String(analysis.names[ranking.load].trimmingPrefix(hasOneTest ? ranking.load["test"] + ", " : ""))
      return "<tr><th scope=\"row\">\(name.markup)</th><td>\(bars.map(bar).joined())</td></tr>"
    }
    return """
      <table class="engine" style="--one:\(JSONLine.figure(axis.place(1)))%"><caption>\(title.markup)</caption>
      <thead aria-hidden="true"><tr><td></td><td><div>\(axis.labels(times))</div></td></tr></thead><tbody>\(groups.joined())</tbody></table>
      """
  }

  private func bar(_ bar: Ranking.Entry) -> String {
    let mark = bar.verdict == .sure ? "" : "~"
    return "<div class=\"\(looks.classes(bar.label))\">\(axis.strip(bar.ratio, Self.band(bar), looks.mark(bar.label)))"
      + "<b><span class=\"sr\">\(bar.label.markup) </span>\(times(bar.ratio))\(mark)</b></div>"
  }
}
