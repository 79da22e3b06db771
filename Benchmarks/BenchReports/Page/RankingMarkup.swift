// The top of the page: the ranking for one load and metric, its winner if there is one, and warnings.
import BenchDrivers

struct RankingMarkup {
  let analysis: Analysis
  let looks: SeriesStyles
  /// The main ranking has no headline, because the answer stands above it.
  let first: Ranking

  func text(_ ranking: Ranking) -> String {
    let warnings = analysis.warnings(ranking)
    let list = warnings.map { "<li>\($0.markup)</li>" }.joined()
    let significanceText =
      ranking.significanceText.isEmpty ? "" : "<span class=\"sure\">\(ranking.significanceText)</span> "
    let only = ranking.values.first?.value ?? (ranking.missing.isEmpty ? ranking.floors.first?.series.value : nil)
    let headline =
      ranking.values.count > 1
      ? ranking.winner?.label ?? "No winner"
      : only.map(ranking.figure.text) ?? (ranking.load.isSearch ? "None" : "Saturated")
    let win = "<p class=\"win\(headline.count > 40 ? " long" : "")\">\(headline.markup)</p>"
    return """
      <div>\(ranking.isSame(as: first) ? "" : win)
      <p class="say">\(significanceText)\(summary(ranking).markup)</p>\(list.isEmpty ? "" : "<ul class=\"warn\">\(list)</ul>")</div>
      <div>\(table(ranking))</div>
      """
  }

  /// `The median latency is 946 µs. The runner-up, redis, has 2.5 ms.`
  private func summary(_ ranking: Ranking) -> String {
    let (figure, load) = (ranking.figure, ranking.load)
    let values = ranking.values.map { figure.text($0.value) }
    guard let value = values.first else {
      guard ranking.floors.isEmpty else { return "Only the floor has a result." }
      return load.isSearch ? "No rate meets the limit." : "All configurations are saturated at this rate."
    }
    let fact =
      switch figure {
      case .rate, .percentile, .maximum: "The \(figure.menuName) is \(value)."
      case .capacity: "The highest rate with \(load.latencyLimit?.title ?? "the latency within the limit") is \(value)."
      case .diskBytes: "The disk receives \(value) per write."
      case .diskReads: "An operation reads \(value) from the disk."
      case .memory: "The peak of resident memory is \(value)."
      case .size: "The store takes \(value) on disk."
      case .cpu: "The server uses \(value) of CPU time per request."
      case .upstreamCPU: "The upstream uses \(value) of CPU time per request."
      case .replicaCPU: "The replicas use \(value) of CPU time per request."
      }
    if values.count < 2 { return fact }
    if !ranking.clientBound.isEmpty {
      return "A client-bound server may be faster than its rate shows."
        + (analysis.substitute(for: ranking) == nil ? "" : " Compare the server CPU time instead.")
    }
    guard let winner = ranking.winner else { return "The two leading results are \(value) and \(values[1])." }
    // Without a headline, nothing else names the winner.
    return (ranking.isSame(as: first) ? "The winner is \(winner.label). " : "") + fact
      + " The runner-up, \(ranking.places[1].label), has \(values[1])."
  }

  private func table(_ ranking: Ranking) -> String {
    let figure = ranking.figure
    let places = ranking.entries
    let ranges = places.map(\.series.range)
    let axis = Axis(ranges.flatMap { [$0.lowerBound, $0.upperBound] })
    let isRange = ranking.repetitions < 5
    let head = """
      <caption>\(analysis.names[ranking.load].markup), \(figure.name)</caption><thead><tr><th scope="col">Configuration</th>
      <th class="strip" aria-hidden="true">\(places.isEmpty ? "" : axis.labels(figure.text))</th><th scope="col" class="n">\(figure.heading)</th>
      <th scope="col" class="n">vs baseline <small class="hs">[\(isRange ? "range" : "95 %")]</small></th><th scope="col" class="n vd">Verdict</th></tr></thead>
      """
    let rows = places.enumerated().map { i, place in
      let maximum = place.participant.series(.maximum).map {
        "<small class=\"note\">max \(Metric.maximum.text($0.value))</small>"
      }
      let trips = place.participant.roundTrips(figure.isLatency ? place.series.value : nil).map {
        " <small class=\"note\">\(twoDecimals($0)) round trips</small>"
      }
      let range = place.interval.map { " <small class=\"hs\">[\(span($0))]</small>" } ?? ""
      return """
        <tr class="\(looks.classes(place.label))"><th scope="row">\(looks.name(place.label))\(place.participant.notesMarkup)</th>
        <td class="strip">\(axis.strip(place.series.value, ranges[i], looks.mark(place.label)))</td>
        <td class="n"><b>\(figure.text(place.series.value))</b>\(trips ?? "")\(place.series.medianMarkup(figure))\(maximum ?? "")</td><td class="n">\(ranking.baseline == nil ? "" : times(place.ratio) + range)</td>
        <td class="n vd">\(ranking.word(place))</td></tr>
        """
    }
    let missing = ranking.missing.map { entry in
      let why = entry.why.markup
      let cells = entry.series.map {
        "<td class=\"n\">\(figure.text($0.value))</td><td class=\"n\"></td><td class=\"n vd\">\(why)</td>"
      }
      return """
        <tr class="\(looks.classes(entry.label))"><th scope="row">\(looks.name(entry.label))\(analysis.participant(ranking.load, entry.label)?.notesMarkup ?? "")</th><td class="strip"></td>
        \(cells ?? "<td class=\"n\" colspan=\"3\"><small>\(why)</small></td>")</tr>
        """
    }
    return "<table class=\"rank\">\(head)<tbody>\((rows + missing).joined())</tbody></table>"
  }
}

/// `1.5–17×`
func span(_ range: ClosedRange<Double>) -> String { "\(times(range.lowerBound).dropLast())–\(times(range.upperBound))" }

extension ConfigurationResults {
  /// The notes below the configuration's name.
  var notesMarkup: String {
    let parts =
      (isFloor ? ["limit"] : reads.isEmpty ? [] : [reads.markup]) + (delay.isEmpty ? [] : [delay.markup])
      + (isSampled ? ["sampled latencies"] : [])
      + caveats.map { "<mark>\($0)</mark>" }
    return parts.isEmpty ? "" : " <small class=\"note\">\(parts.joined(separator: ", "))</small>"
  }
}

extension Series {
  /// The notes below the value.
  func medianMarkup(_ figure: Metric) -> String {
    (repetitionMedian.map { " <small class=\"note\">median of reps \(figure.text($0))</small>" } ?? "")
      + (isPaused ? " <small class=\"note\"><mark>machine paused</mark></small>" : "")
  }
}

extension Metric {
  /// The column heading.
  var heading: String {
    switch self {
    case .rate: "Rate"
    case .p50: "Median"
    case .percentile: "p\(share)"
    case .maximum: "Maximum"
    case .cpu: "CPU/request"
    case .upstreamCPU: "Upstream CPU"
    case .replicaCPU: "Replica CPU"
    case .capacity: "Capacity"
    case .diskBytes: "Disk/write"
    case .diskReads: "Read/op"
    case .memory: "Peak memory"
    case .size: "Size"
    }
  }

  /// The name in the page's menus.
  var menuName: String {
    switch self {
    case .rate: "throughput"
    case .p50: "median latency"
    case .percentile: "p\(share) latency"
    case .maximum: "maximum latency"
    case .cpu: "server CPU time"
    case .upstreamCPU: "upstream CPU time"
    case .replicaCPU: "replica CPU time"
    case .capacity, .diskBytes, .diskReads, .memory, .size: name
    }
  }
}
