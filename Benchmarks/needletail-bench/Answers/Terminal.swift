// The answer that ends a run: the load that was asked about as a table, all others in a line each.
import Foundation

extension Answers {
  private static let linesMax = 20

  /// Empty only where nothing can be said, as of restarts.
  var terminal: String {
    guard let first else { return warnings.map { "! " + $0 }.joined(separator: "\n") }
    var lines = [heading]
    let tables = requested.isEmpty ? [] : standings.filter(\.figure.isLatency)
    for standing in tables.isEmpty ? [first] : tables {
      lines += ["", sentence(standing)] + table(standing).aligned.map { "  " + $0 }
    }
    let others = standings.filter {
      tables.isEmpty && $0.isTold && !($0.load == first.load && $0.figure == first.figure)
    }
    if !others.isEmpty { lines.append("") }
    for standing in others.prefix(Self.linesMax) { lines.append(sentence(standing) + details(standing)) }
    if others.count > Self.linesMax { lines.append("and \(others.count - Self.linesMax) more") }
    let warnings = warnings(first)
    if !warnings.isEmpty { lines.append("") }
    return (lines + warnings.map { "! " + $0 }).joined(separator: "\n")
  }

  /// The answer that comes first: the one asked for, or the highest load that most of them can take.
  var first: Standing? {
    let ask = results.first("ask", as: [String: Any].self)
    let wished = standings.filter { $0.figure == asked }
    let chosen =
      wished.first { $0.load.target != nil && $0.load.target == ask?.number("rate") }
      ?? wished.first { $0.load == (highest ?? standings.first)?.load }
    return chosen ?? highest ?? standings.first
  }

  private var highest: Standing? {
    let open = standings.filter {
      $0.figure == percentiles[0] && $0.load.target != nil && $0.places.count > $0.missing.count
    }
    return open.max { ($0.load.target ?? 0) < ($1.load.target ?? 0) }
  }

  /// `read-path, 12 repetitions, 6e32267, AMD EPYC, 2 cores`
  var heading: String {
    let runs = results.order.compactMap { results.runs[$0] }
    func all(_ property: (Run) -> String) -> [String] {
      var seen: Set<String> = [""]
      return runs.map(property).filter { seen.insert($0).inserted }
    }
    let titles = all { ($0.fields["matrix"] as? String) ?? $0.fields.text("suite") }
    let commits = all { String($0.fields.text("commit").prefix(7)) }.filter { $0 != "unknown" }
    let counts = contests.flatMap { $0.entrants.map(\.lines.count) }
    let (least, most) = (counts.min() ?? 0, counts.max() ?? 0)
    let repetitions = (least == most ? "" : "\(least) to ") + "\(most) repetition" + (most == 1 ? "" : "s")
    return (titles + [repetitions] + commits + all(\.machine)).joined(separator: ", ").harmless
  }

  /// `40,000 reads/s, median: needletail, 946 µs. Sure.`
  private func sentence(_ standing: Standing) -> String {
    let value = standing.places.first.map { standing.figure.text($0.series.value) }
    let answer = [standing.places.count == 1 && !isContest ? nil : standing.winner, value].compactMap { $0 }
    let certainty = standing.certainty.isEmpty ? "" : " " + standing.certainty
    return "\(names[standing.load]), \(standing.figure.name): \(answer.joined(separator: ", ")).\(certainty)"
  }

  /// More than one configuration.
  private var isContest: Bool { configurations.count > 1 }

  /// ` (median of repetitions 940 µs, max 12 ms, client-bound)`, of the best.
  private func details(_ standing: Standing) -> String {
    guard let best = standing.places.first else { return "" }
    let maximum = standing.figure.isLatency ? best.entrant.series(.maximum) : nil
    let parts =
      [
        best.series.repetitionMedian.map { "median of repetitions " + standing.figure.text($0) },
        maximum.map { "max " + Figure.maximum.text($0.value) },
      ].compactMap { $0 } + best.entrant.caveats
    return parts.isEmpty ? "" : " (\(parts.joined(separator: ", ")))"
  }

  private func table(_ standing: Standing) -> ResultTable {
    var table = ResultTable(rows: rows(standing))
    table.hidden = ["load", "metric", "baseline", "repetitions"]
    table.hidden.formUnion(isContest ? [] : ["ratio"])
    let isMerged = standing.places.allSatisfy(\.series.isMerged) && standing.figure.isLatency
    table.headings = [
      "value": isMerged ? "all requests" : standing.figure.name, "verdict": "vs best",
      "max": standing.figure.isLatency ? "max" : "max latency",
      "ratio": "vs " + (baseline(standing)?.label ?? "first"),
    ]
    return table
  }

  /// Ratios are to the first configuration that has a result.
  private func baseline(_ standing: Standing) -> Standing.Place? {
    configurations.lazy.compactMap { label in standing.places.first { $0.label == label } }.first
  }

  /// A row for each configuration, the best first.
  func rows(_ standing: Standing) -> [ResultTable.Row] {
    let (figure, base, places) = (standing.figure, baseline(standing), standing.places + standing.floors)
    return (places.map(\.label) + standing.missing.map(\.label)).map { label -> ResultTable.Row in
      let (place, entrant) = (places.first { $0.label == label }, entrant(standing.load, label))
      var ratio: Double?
      var interval: ClosedRange<Double>?
      if let own = place?.series, let other = base?.series {
        ratio = own.value / other.value
        if own !== other, standing.repetitions > 1 { interval = own.ratios(to: other, own.difference(from: other)) }
      }
      let verdict = place.map(standing.word) ?? standing.missing.first { $0.label == label }?.why
      return [
        .text("load", names[standing.load]), .text("metric", figure.key.lowercased()), .text("configuration", label),
        .number("value", place?.series.value, figure.text), .data("unit", figure.unit),
        .number("median_of_repetitions", place?.series.repetitionMedian, figure.text),
        .number("max", place?.entrant.series(.maximum)?.value, Figure.maximum.text),
        .text("baseline", base?.label ?? ""), .number("ratio", ratio, times),
      ] + ResultTable.Cell.interval(interval) + [
        .text("verdict", verdict ?? ""), .text("reads", entrant?.reads ?? ""),
        .number("repetitions", entrant.map { Double($0.lines.count) }, JSONLine.figure),
        .number("errors", entrant?.errors) { $0 > 0 ? grouped(JSONLine.figure($0)) : "" },
        .text("note", entrant?.isClientBound == true ? "client-bound" : ""),
      ]
    }
  }
}

extension Standing {
  /// Percentiles beyond p99 and what a request cost are for the page.
  fileprivate var isTold: Bool {
    figure == .p50 && load.target != nil || figure == .p99 && load.target != nil || figure.isRate
  }
}
