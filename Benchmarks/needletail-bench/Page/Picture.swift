// A standalone SVG for a README: bars for the report's first answer and for the rate under each load.

struct Picture {
  private static let panelsMax = 6
  private static let (panelWidth, rowHeight, labelWidth, barWidth) = (470, 22, 135, 170.0)
  private static let style = """
    text { font: 13px system-ui, sans-serif; fill: #14110c } .title { font-weight: 600 } .label { text-anchor: end }
    rect { fill: #8a8f98 } .ours { fill: #2450c8 } .limit { fill: none; stroke: #8a8f98 } .page { fill: #fff }
    @media (prefers-color-scheme: dark) { text { fill: #e6edf3 } .ours { fill: #5585fa } .page { fill: #0d1117 } }
    """

  private let answers: Answers
  private let standings: [Standing]

  init(_ answers: Answers) throws {
    guard let first = answers.first else { throw BenchError("the results contain no throughput or latency to show") }
    let rates = answers.standings.filter { $0.figure.isRate && !($0.load == first.load && first.figure.isRate) }
    (self.answers, standings) = (answers, Array(([first] + rates).prefix(Self.panelsMax)))
  }

  var text: String {
    let height = (answers.configurations.count + 2) * Self.rowHeight
    let size = (min(2, standings.count) * Self.panelWidth, (standings.count + 1) / 2 * height + Self.rowHeight)
    let panels = standings.enumerated().map { i, standing in
      "<g transform=\"translate(\(i % 2 * Self.panelWidth) \(i / 2 * height))\">\n\(panel(standing))\n</g>"
    }
    return """
      <svg xmlns="http://www.w3.org/2000/svg" role="img" width="\(size.0)" viewBox="0 0 \(size.0) \(size.1)">
      <title>\(answers.heading.markup)</title>
      <style>\(Self.style)</style>
      <rect class="page" width="100%" height="100%"/>
      \(panels.joined(separator: "\n"))
      <text x="12" y="\(size.1 - 10)">\(answers.heading.markup)</text>
      </svg>

      """
  }

  /// Bars start at zero, and each panel has its own scale.
  private func panel(_ standing: Standing) -> String {
    let places = standing.floors + standing.places
    let longest = places.map(\.series.value).max() ?? 1
    let direction = standing.figure.isRate ? "rate, longer is better" : "\(standing.figure.key), shorter is better"
    var lines = ["<text class=\"title\" x=\"12\" y=\"20\">\(answers.names[standing.load].markup): \(direction)</text>"]
    func row(_ label: String, width: Int, _ kind: String, _ words: String) {
      let y = (lines.count + 1) * Self.rowHeight
      lines.append(
        "<text class=\"label\" x=\"\(Self.labelWidth - 8)\" y=\"\(y)\">\(label.markup)</text>"
          + "<rect class=\"\(kind)\" x=\"\(Self.labelWidth)\" y=\"\(y - 12)\" width=\"\(width)\" height=\"15\"/>"
          + "<text x=\"\(Self.labelWidth + width + 6)\" y=\"\(y)\">\(words.markup)</text>")
    }
    for place in places {
      let (entrant, share) = (place.entrant, place.series.value / longest)
      row(
        place.label, width: share.isFinite ? max(1, Int(min(1, max(0, share)) * Self.barWidth)) : 0,
        entrant.isFloor ? "limit" : entrant.lines.contains(where: \.isOurs) ? "ours" : "other",
        ([standing.figure.text(place.series.value)] + entrant.caveats).joined(separator: ", "))
    }
    for missing in standing.missing { row(missing.label, width: 0, "other", missing.why) }
    return lines.joined(separator: "\n")
  }
}
