// The page's picture of a cluster with a delay: each latency in round trips, with a table for each load.
import BenchDrivers

struct RoundTripMarkup {
  /// The width of a bar's scale, in round trips. A longer bar is cut.
  private static let scale = 3.0

  let analysis: Analysis
  let looks: SeriesStyles

  /// Empty without a delay.
  var text: String {
    let tables = analysis.measurements.filter { !$0.load.isSearch }.compactMap(table)
    if tables.isEmpty { return "" }
    return """
      <section class="fig" id="round-trips" aria-labelledby="h-r"><h2 id="h-r">Latency in round trips</h2>
      <p class="sub">Each latency is divided by the longest round trip between the configuration's members. The dark bar is the \
      median, and the light one p99. The lines mark 0, 1, 2 and 3 round trips, and an arrow marks a longer bar. Each client is next to its member.</p>
      <div class="tables">\(tables.joined())</div></section>
      """
  }

  private func table(_ results: LoadResults) -> String? {
    let delayed = results.participants.filter { $0.roundTrip != nil }
    if delayed.isEmpty { return nil }
    let hasPuts = delayed.contains { analysis.backgroundPuts(results.load, $0.label) != nil }
    let heads = ["Median", "p99"] + (hasPuts ? ["Puts' median"] : [])
    let rows = delayed.map { one in
      let (p50, p99) = one.fellBehind ? (nil, nil) : (one.shownValue(.p50), one.shownValue(.p99))
      let puts = hasPuts ? [analysis.backgroundPuts(results.load, one.label)?.shownValue(.p50)] : []
      let caveats = ((one.fellBehind ? ["saturated"] : []) + one.caveats).map { "<mark>\($0.markup)</mark>" }
      let notes = (analysis.hasOneDelay ? [] : [one.delay.markup]) + caveats
      let note = notes.isEmpty ? "" : " <small>\(notes.joined(separator: ", "))</small>"
      return """
        <tr class="\(looks.classes(one.label))"><th scope="row">\(looks.name(one.label))\(note)\
        <div class="trips" aria-hidden="true">\(bar("i", one.roundTrips(p99)))\(bar("b", one.roundTrips(p50)))</div></th>
        \(([p50, p99] + puts).map { cell($0, one) }.joined())</tr>
        """
    }
    let fewest = delayed.filter { !$0.fellBehind && $0.series(.p99) == nil }.map(\.samples).min()
    let caveat = fewest.map { "p99 rests on only \(counted(JSONLine.figure($0), "request")), so it is uncertain." }
    return """
      <table class="short"><caption>\(analysis.names[results.load].markup)\
      \(caveat.map { "<small class=\"note\">\($0)</small>" } ?? "")</caption>
      <thead><tr><th scope="col">Configuration</th>\(heads.map { "<th scope=\"col\">\($0.markup)</th>" }.joined())</tr></thead>
      <tbody>\(rows.joined())</tbody></table>
      """
  }

  private func cell(_ latency: Double?, _ results: ConfigurationResults) -> String {
    guard let latency, let trips = results.roundTrips(latency) else { return "<td>–</td>" }
    return "<td><b>\(twoDecimals(trips))</b> <small class=\"note\">\(Metric.p50.text(latency))</small></td>"
  }

  private func bar(_ element: String, _ trips: Double?) -> String {
    guard let trips else { return "" }
    let width = JSONLine.figure((min(1, trips / Self.scale) * 1_000).rounded() / 10)
    return "<\(element)\(trips > Self.scale ? " class=\"cut\"" : "") style=\"width:\(width)%\"></\(element)>"
  }
}
