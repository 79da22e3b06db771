// The page's section on memory: a chart for each test, which page.js draws, and the engines' sizes.
import BenchDrivers

struct MemoryMarkup {
  let analysis: Analysis
  let looks: SeriesStyles

  /// Empty unless a test was measured at several memory limits.
  var text: String {
    let sweeps = analysis.memorySweeps
    if sweeps.isEmpty { return "" }
    let charts = sweeps.map { "<div class=\"live\"><h3>\(analysis.title(of: $0).markup)</h3><figure></figure></div>" }
    let points = sweeps.flatMap(\.lines).flatMap(\.points).compactMap { $0 }
    let legend =
      (points.contains(where: \.participant.fellBehind) ? " An open mark at the top is a saturated server." : "")
      + (points.contains(where: \.isClientBound) ? " At an open mark on a line, the client limited the rate." : "")
    return """
      <section class="fig" id="memory" aria-labelledby="h-y"><h2 id="h-y">Results by memory</h2>
      <p class="sub live">The vertical axes are logarithmic, and bars are ranges.\(legend)</p>
      <noscript><p>The charts need JavaScript. All results are listed below.</p></noscript>
      <div class="charts">\((charts + analysis.sizesBesideMemory.map(sizes)).joined())</div></section>
      """
  }

  private func sizes(_ ranking: Ranking) -> String {
    let hasRatios = ranking.places.contains { $0.bytesPerByte != nil }
    let rows = ranking.places.map { place in
      let notes = place.participant.sizeCaveats.map { " <small class=\"note\"><mark>\($0.markup)</mark></small>" }
      let ratios = [place.bytesPerByte, place.usedBytesPerByte].map { "<td>\($0.map(twoDecimals) ?? "–")</td>" }
      return """
        <tr class="\(looks.classes(place.label))"><th scope="row">\(looks.name(place.label))\(notes.joined())</th>
        <td>\(Metric.size.text(place.series.value))</td>\(hasRatios ? ratios.joined() : "")</tr>
        """
    }
    let heads = ["Size"] + (hasRatios ? ["Per byte of data", "Without free pages"] : [])
    return """
      <table class="short"><caption>\(analysis.title(ofSizes: ranking).markup)</caption><thead><tr><th scope="col">Configuration</th>
      \(heads.map { "<th scope=\"col\">\($0)</th>" }.joined())</tr></thead><tbody>\(rows.joined())</tbody></table>
      """
  }
}
