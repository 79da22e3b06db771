// The page's engine section: each test's rate relative to LMDB, or to the first engine if LMDB did not run.
import Foundation

struct EngineMarkup {
  let analysis: Analysis
  let looks: SeriesStyles

  private struct Row {
    let test: String
    let label: String
    let ratio: Double
    let range: ClosedRange<Double>
    let difference: Difference?
  }

  /// Empty with fewer than two engines.
  var text: String {
    let rankings = analysis.rankings.filter {
      $0.load["suite"] == "engine" && $0.figure == .rate && $0.places.count > 1
    }
    let engines = looks.order.filter { label in rankings.contains { $0.places.contains { $0.label == label } } }
    guard let base = engines.first(where: { $0 == "lmdb" }) ?? engines.first else { return "" }
    let rows = rankings.flatMap { self.rows($0, base) }.sorted { $0.ratio > $1.ratio }
    if rows.isEmpty { return "" }
    let corrected = holm(rows.map { $0.difference?.p ?? 1 })
    let verdicts = zip(rows, corrected).map { row, p in row.difference.map { Verdict($0, corrected: p) } }
    let axis = Axis(rows.flatMap { [$0.range.lowerBound, $0.range.upperBound] }, around: 1, labels: 6)
    let isSingle = Set(rows.map(\.label)).count == 1
    let body = zip(rows, verdicts).map { row, verdict in
      """
      <tr class="\(looks.classes(row.label))"><th scope="row">\(row.test.markup)\(isSingle ? "" : " " + looks.name(row.label))</th>
      <td class="strip">\(axis.strip(row.ratio, row.range, looks.mark(row.label)))</td><td class="n"><b>\(times(row.ratio))</b></td>
      <td class="n vd">\(verdict?.rawValue ?? "")</td></tr>
      """
    }
    return """
      <h2 id="h-e">Storage engines</h2><p class="sub">\(summary(rows, base)) \(sure(verdicts))</p>
      <table class="rank engine"><thead><tr><th scope="col">Test</th><th class="strip" aria-hidden="true">\(axis.labels(times))</th>
      <th scope="col" class="n">Ratio</th><th scope="col" class="n vd">Verdict</th></tr></thead><tbody>\(body.joined())</tbody></table>
      """
  }

  private func rows(_ ranking: Ranking, _ base: String) -> [Row] {
    guard let reference = ranking.places.first(where: { $0.label == base })?.series else { return [] }
    return ranking.places.filter { $0.label != base }.map { place in
      let difference = place.series.difference(from: reference)
      return Row(
        test: analysis.names[ranking.load], label: place.label, ratio: place.series.value / reference.value,
        range: place.series.ratios(to: reference, difference), difference: difference)
    }
  }

  private func summary(_ rows: [Row], _ base: String) -> String {
    let means = looks.order.compactMap { label -> String? in
      let logs = rows.filter { $0.label == label }.map { log($0.ratio) }
      return logs.isEmpty
        ? nil : "\(label.markup) \(times(exp(logs.reduce(0, +) / Double(logs.count)))) (\(logs.count) tests)"
    }
    let rest = means.count > 4 ? "" : " Geometric means: \(means.joined(separator: ", "))."
    return "Operations per second, relative to \(base.markup).\(rest)"
  }

  private func sure(_ verdicts: [Verdict?]) -> String {
    verdicts.contains(nil)
      ? "Too few repetitions for a significance test."
      : "\(verdicts.count { $0 == .sure }) of \(verdicts.count) differences are statistically significant."
  }
}
