// The first screen: who is best for one load and figure, how sure that is, and what to know before believing it.

struct AnswerMarkup {
  let answers: Answers
  let looks: Looks

  func text(_ standing: Standing) -> String {
    let warnings = answers.warnings(standing)
    let list = warnings.map { "<li>\($0.markup)</li>" }.joined()
    let certainty = standing.certainty.isEmpty ? "" : "<span class=\"sure\">\(standing.certainty)</span> "
    let isAlone = looks.order.count < 2
    let value = (standing.places + standing.floors).first.map { standing.figure.text($0.series.value) }
    let headline = isAlone ? value ?? "Saturated" : standing.winner
    return """
      <div><p class="win\(headline.count > 40 ? " long" : "")">\(headline.markup)</p>
      <p class="say">\(certainty)\(standing.text.markup)</p>\(list.isEmpty ? "" : "<ul class=\"warn\">\(list)</ul>")</div>
      <div>\(table(standing))</div>
      """
  }

  private func table(_ standing: Standing) -> String {
    let figure = standing.figure
    let places = standing.places + standing.floors
    let ranges = places.map(\.series.range)
    let axis = Axis(ranges.flatMap { [$0.lowerBound, $0.upperBound] })
    let isRange = standing.repetitions < 5
    let head = """
      <caption class="sr">\(answers.names[standing.load].markup), \(figure.name)</caption><thead><tr><th scope="col">Configuration</th>
      <th class="strip" aria-hidden="true">\(axis.labels(figure.text))</th><th scope="col" class="n">\(figure.heading)</th>
      <th scope="col" class="n">vs best <small class="hs">[\(isRange ? "range" : "95 %")]</small></th><th scope="col" class="n vd">Verdict</th></tr></thead>
      """
    let rows = places.enumerated().map { i, place in
      let maximum = place.entrant.series(.maximum).map {
        "<small class=\"note\">max \(Figure.maximum.text($0.value))</small>"
      }
      let range = i == 0 || standing.repetitions < 2 ? "" : " <small class=\"hs\">[\(span(place.ratios))]</small>"
      return """
        <tr class="\(looks.classes(place.label))"><th scope="row">\(looks.name(place.label))\(place.entrant.notesMarkup)</th>
        <td class="strip">\(axis.strip(place.series.value, ranges[i], looks.mark(place.label)))</td>
        <td class="n"><b>\(figure.text(place.series.value))</b>\(place.series.medianMarkup(figure))\(maximum ?? "")</td><td class="n">\(times(place.ratio))\(range)</td>
        <td class="n vd">\(standing.word(place))</td></tr>
        """
    }
    let missing = standing.missing.map { entry in
      """
      <tr class="\(looks.classes(entry.label))"><th scope="row">\(looks.name(entry.label))\(answers.entrant(standing.load, entry.label)?.notesMarkup ?? "")</th><td class="strip"></td>
      <td class="n" colspan="3"><small>\(entry.why.markup)</small></td></tr>
      """
    }
    return "<table class=\"rank\">\(head)<tbody>\((rows + missing).joined())</tbody></table>"
  }
}

/// `1.5–17×`
func span(_ range: ClosedRange<Double>) -> String { "\(times(range.lowerBound).dropLast())–\(times(range.upperBound))" }

extension Entrant {
  /// Goes below its name.
  var notesMarkup: String {
    let parts = (isFloor ? ["limit"] : reads.isEmpty ? [] : [reads.markup]) + caveats.map { "<mark>\($0)</mark>" }
    return parts.isEmpty ? "" : " <small class=\"note\">\(parts.joined(separator: ", "))</small>"
  }
}

extension Series {
  /// Goes below a percentile of all requests.
  func medianMarkup(_ figure: Figure) -> String {
    repetitionMedian.map { " <small class=\"note\">median of reps \(figure.text($0))</small>" } ?? ""
  }
}

extension Figure {
  /// Above a column.
  var heading: String {
    switch self {
    case .rate: "Rate"
    case .p50: "Median"
    case .percentile: "p\(share)"
    case .maximum: "Maximum"
    case .cpu: "CPU/request"
    }
  }

  /// What somebody cares about.
  var wish: String {
    switch self {
    case .rate: "throughput"
    case .p50: "median latency"
    case .percentile: "p\(share) latency"
    case .maximum: "maximum latency"
    case .cpu: "server CPU time"
    }
  }
}
