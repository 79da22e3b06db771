// A standalone SVG for a README: bars for the report's main ranking, and for each load's rate and upstream CPU time.
// The panels are stacked, so that the text stays readable on a phone.
import BenchDrivers

struct BarChartSVG {
  private static let panelsMax = 6
  private static let (rowHeight, barWidth) = (22, 170.0)
  private static let style = """
    text { font: 13px system-ui, sans-serif; fill: #14110c } .title { font-weight: 600 } .label { text-anchor: end }
    rect { fill: #8a8f98 } .ours { fill: #2450c8 } .limit { fill: none; stroke: #8a8f98 } .page { fill: #fff }
    @media (prefers-color-scheme: dark) { text { fill: #e6edf3 } .ours { fill: #5585fa } .page { fill: #0d1117 } }
    """

  private let analysis: Analysis
  private let rankings: [Ranking]

  init(_ analysis: Analysis) throws {
    guard let first = analysis.first else { throw BenchError("the results contain no throughput or latency to show") }
    let rates = analysis.rankings.filter(\.figure.isRate).map { analysis.substitute(for: $0) ?? $0 }
      .filter { !$0.isSame(as: first) }
    let operations = analysis.rankings.filter {
      $0.figure == first.figure && $0.load.whole == first.load.whole && $0.load != first.load
        && !$0.load["operation"].isEmpty
    }
    // The upstream's CPU time is of interest where one system runs both with and without replicas.
    let upstream = analysis.upstreamRankings.filter { ranking in
      let systems = Dictionary(grouping: ranking.places.flatMap(\.participant.lines), by: \.program)
      return systems.values.contains { Set($0.map(\.hasReplicas)).count == 2 }
    }
    (self.analysis, rankings) = (analysis, Array(([first] + operations + rates + upstream).prefix(Self.panelsMax)))
  }

  /// A character is about 7 pixels wide.
  private var labelWidth: Int { max(135, 20 + 7 * (rankings.flatMap(\.values).map(\.label.count).max() ?? 0)) }
  private var panelWidth: Int { max(labelWidth + 335, 24 + 7 * analysis.title.count) }

  /// The heading, in lines that fit the picture.
  private var caption: [String] {
    analysis.conditions.split(separator: " ").reduce(into: [analysis.title, ""]) { lines, word in
      if 24 + 7 * (lines[lines.count - 1].count + word.count) > panelWidth { lines.append("") }
      lines[lines.count - 1] += word + " "
    }
  }

  var text: String {
    let height = (analysis.configurations.count + 2) * Self.rowHeight
    let size = (panelWidth, rankings.count * height + caption.count * Self.rowHeight)
    let lines = caption.enumerated().map {
      "<text x=\"12\" y=\"\(rankings.count * height + $0 * Self.rowHeight + 12)\">\($1.markup)</text>"
    }
    let panels = rankings.enumerated().map { i, ranking in
      "<g transform=\"translate(0 \(i * height))\">\n\(panel(ranking))\n</g>"
    }
    return """
      <svg xmlns="http://www.w3.org/2000/svg" role="img" width="\(size.0)" viewBox="0 0 \(size.0) \(size.1)">
      <title>\(analysis.heading.markup)</title>
      <style>\(Self.style)</style>
      <rect class="page" width="100%" height="100%"/>
      \((panels + lines).joined(separator: "\n"))
      </svg>

      """
  }

  /// Bars start at zero, and each panel has its own scale.
  private func panel(_ ranking: Ranking) -> String {
    let places = ranking.entries
    let longest = places.map(\.series.value).max() ?? 1
    let direction =
      ranking.figure.isRate ? "\(ranking.figure.key), longer is better" : "\(ranking.figure.key), shorter is better"
    var lines = ["<text class=\"title\" x=\"12\" y=\"20\">\(analysis.names[ranking.load].markup): \(direction)</text>"]
    func row(_ label: String, width: Int, _ kind: String, _ words: String) {
      let y = (lines.count + 1) * Self.rowHeight
      lines.append(
        "<text class=\"label\" x=\"\(labelWidth - 8)\" y=\"\(y)\">\(label.markup)</text>"
          + "<rect class=\"\(kind)\" x=\"\(labelWidth)\" y=\"\(y - 12)\" width=\"\(width)\" height=\"15\"/>"
          + "<text x=\"\(labelWidth + width + 6)\" y=\"\(y)\">\(words.markup)</text>")
    }
    for place in places {
      let (participant, share) = (place.participant, place.series.value / longest)
      row(
        place.label, width: share.isFinite ? max(1, Int(min(1, max(0, share)) * Self.barWidth)) : 0,
        participant.isFloor ? "limit" : participant.lines.contains(where: \.isNeedletailSystem) ? "ours" : "other",
        ([ranking.figure.text(place.series.value)] + participant.caveats).joined(separator: ", "))
    }
    for missing in ranking.missing {
      let rate = missing.series.map { "\(ranking.figure.text($0.value)), client-bound" }
      row(missing.label, width: 0, "other", rate ?? missing.why)
    }
    return lines.joined(separator: "\n")
  }
}
