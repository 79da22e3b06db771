// The text of `report`: the answer, tables for the main ranking and the upstream's CPU time, and one line for each of
// the other rankings.
import BenchDrivers
import Foundation

extension Analysis {
  private static let linesMax = 20

  /// With a delay between members, the summary's table comes first, because it has the round trips of every load.
  var terminal: String {
    if hasRoundTrips, requested.isEmpty, first != nil { return summary(withRankings: true, withAnswer: true) }
    return rankingsText(after: [heading, "", answer]) { _ in true }
  }

  /// `isListed` selects the rankings that get a line besides the main one.
  func rankingsText(after start: [String], isListed: (Ranking) -> Bool) -> String {
    guard let first else { return (start + warnings.map { "! " + $0 }).joined(separator: "\n") }
    var lines = start + goalsText + memoryText
    let tables = requested.isEmpty ? [] : rankings.filter { $0.figure.isLatency || $0.load.isSearch }
    let main = isInShareTable(first.load) ? [] : [first]
    for ranking in (tables.isEmpty ? main : tables) + upstreamRankings.prefix(Self.linesMax) {
      // The answer replaces the main ranking's sentence.
      lines += ["", ranking.isSame(as: first) ? title(of: ranking) : sentence(ranking)]
      lines += table(ranking).aligned.map { "  " + $0 }
    }
    let others = rankings.filter {
      tables.isEmpty && ($0.isInSummary || isSubstitute($0)) && isListed($0) && !$0.isSame(as: first)
        && !isInShareTable($0.load)
    }
    if !others.isEmpty { lines.append("") }
    for ranking in others.prefix(Self.linesMax) { lines.append(sentence(ranking) + details(ranking)) }
    if others.count > Self.linesMax { lines.append("and \(others.count - Self.linesMax) more") }
    let warnings = warnings(first)
    if !warnings.isEmpty { lines.append("") }
    return (lines + warnings.map { "! " + $0 }).joined(separator: "\n")
  }

  /// The main ranking: a capacity search, or the one in the matrix's `ask`, or the highest rate that most
  /// configurations sustain.
  package var first: Ranking? {
    if let capacity = rankings.first(where: \.load.isSearch) { return capacity }
    let whole = rankings.filter { $0.load["operation"].isEmpty }
    // Engines are loaded first, but their gets matter most.
    let gets = whole.allSatisfy { $0.load["suite"] == "engine" } ? whole.filter { $0.load["test"] == "get" } : []
    let candidates = [gets, whole].first { !$0.isEmpty } ?? rankings
    let ask = results.first("ask", as: [String: Any].self)
    let (requestedRankings, usual) = (
      candidates.filter { $0.figure == asked }, highest(of: candidates) ?? candidates.first
    )
    let chosen =
      requestedRankings.first { $0.load.target != nil && $0.load.target == ask?.number("rate") }
      ?? requestedRankings.first { $0.load == usual?.load } ?? usual
    return chosen.map(busiest).map { substitute(for: $0) ?? reads(of: $0) ?? $0 }
  }

  /// The upstream's CPU time under each load. Empty without replicas.
  var upstreamRankings: [Ranking] { rankings.filter { $0.figure == .upstreamCPU && !$0.load.isSearchStep } }

  /// The same ranking beside the heaviest background load that most configurations sustain.
  private func busiest(_ ranking: Ranking) -> Ranking {
    let load = ranking.load.without(["beside_list"])
    return rankings.last {
      $0.figure == ranking.figure && $0.load.without(["beside_list"]) == load && $0.isSustained
    } ?? ranking
  }

  /// The ranking of the reads or scans within a mixed load.
  private func reads(of whole: Ranking) -> Ranking? {
    let figure = whole.figure.isLatency ? whole.figure : percentiles[0]
    return rankings.first {
      $0.figure == figure && $0.load.whole == whole.load && ["read", "scan"].contains($0.load["operation"])
    }
  }

  private func highest(of rankings: [Ranking]) -> Ranking? {
    let open = rankings.filter {
      $0.figure == percentiles[0] && $0.load.target != nil && $0.isSustained
    }
    return open.max { ($0.load.target ?? 0) < ($1.load.target ?? 0) }
  }

  private func title(of ranking: Ranking) -> String { "\(names[ranking.load]), \(ranking.figure.name)" }

  /// `40,000 reads/s, median: needletail, 946 µs. Statistically significant.`
  private func sentence(_ ranking: Ranking) -> String {
    let values = ranking.values.map { (label: $0.label, text: ranking.figure.text($0.value)) }
    var result = values.first.map { (hasSeveralConfigurations ? $0.label + ", " : "") + $0.text } ?? "none"
    if values.count > 1, ranking.winner == nil {
      result = "no winner (" + values.prefix(3).map { $0.label + " " + $0.text }.joined(separator: ", ") + ")"
    }
    let significance = ranking.significanceText
    return "\(title(of: ranking)): \(result)." + (significance.isEmpty ? "" : " " + significance)
  }

  private var hasSeveralConfigurations: Bool { configurations.count > 1 }

  /// Details of the winner or the only result: ` (median of repetitions 940 µs, max 12 ms, client-bound)`.
  private func details(_ ranking: Ranking) -> String {
    guard let best = ranking.values.count == 1 ? ranking.places.first : ranking.winner else { return "" }
    let maximum = ranking.figure.isLatency ? best.participant.series(.maximum) : nil
    let parts =
      [
        best.series.repetitionMedian.map { "median of repetitions " + ranking.figure.text($0) },
        maximum.map { "max " + Metric.maximum.text($0.value) },
      ].compactMap { $0 } + best.participant.caveats
    return parts.isEmpty ? "" : " (\(parts.joined(separator: ", ")))"
  }

  private func table(_ ranking: Ranking) -> ResultTable {
    var table = ResultTable(rows: rows(ranking))
    table.hidden = ["load", "metric", "baseline", "repetitions", "latencies"]
    table.hidden.formUnion(hasSeveralConfigurations ? [] : ["ratio"])
    let isMerged = ranking.places.allSatisfy(\.series.isMerged) && ranking.figure.isLatency
    let isSampled = ranking.places.contains(where: \.participant.isSampled)
    table.headings = [
      "value": isMerged ? (isSampled ? "all samples" : "all requests") : ranking.figure.name,
      "max": isSampled ? "sampled max" : ranking.figure.isLatency ? "max" : "max latency",
      "ratio": "vs " + (ranking.baseline?.label ?? "first"),
    ]
    return table
  }

  /// A row for each configuration, the best first.
  func rows(_ ranking: Ranking) -> [ResultTable.Row] {
    let (figure, base, places) = (ranking.figure, ranking.baseline, ranking.entries)
    return (places.map(\.label) + ranking.missing.map(\.label)).map { label -> ResultTable.Row in
      let (place, participant) = (places.first { $0.label == label }, participant(ranking.load, label))
      let verdict = place.map(ranking.word) ?? ranking.missing.first { $0.label == label }?.why
      let series = ranking.shownSeries(label)
      let roundTrips = figure.isLatency ? participant?.roundTrips(place?.series.value) : nil
      return [
        .text("load", names[ranking.load]), .text("metric", figure.key.lowercased()), .text("configuration", label),
        .number("value", series?.value, figure.text), .data("unit", figure.unit),
        ResultTable.Cell(key: "round trips", shown: roundTrips.map(twoDecimals) ?? "", value: nil),
        .number("median_of_repetitions", place?.series.repetitionMedian, figure.text),
        .number(
          "max", figure == .size || series == nil ? nil : participant?.series(.maximum)?.value, Metric.maximum.text),
        .text("baseline", base?.label ?? ""), .number("ratio", base == nil ? nil : place?.ratio, times),
      ] + ResultTable.Cell.interval(place?.interval) + [
        .text("verdict", verdict ?? ""), .text("reads", participant?.reads ?? ""),
        .number("repetitions", participant.map { Double($0.lines.count) }, JSONLine.figure),
        .number("errors", participant?.errors) { $0 > 0 ? grouped(JSONLine.figure($0)) : "" },
        .text(
          "note",
          ((participant?.isClientBound == true ? ["client-bound"] : [])
            + (participant.map { $0.loadCaveats + $0.networkCaveats + $0.sizeCaveats } ?? [])).joined(
              separator: ", ")),
        .data("operation", participant?.lines.first?.operation.sanitized ?? ""),
        .number("machine_pause_share", pauseShare(of: participant?.lines ?? [])) { _ in "" },
        .text("latencies", participant?.isSampled == true ? "sampled" : ""),
        .number("round_trips", roundTrips) { _ in "" },
      ]
    }
  }
}

extension Ranking {
  /// Whether the summary has a line for this ranking. Percentiles beyond p99, total CPU time, memory and the steps of
  /// a search are left to the page.
  fileprivate var isInSummary: Bool {
    let hasLatency = (load.target != nil || !load["operation"].isEmpty) && (figure == .p50 || figure == .p99)
    return !load.isSearchStep
      && (hasLatency || figure.isRate || [.diskBytes, .diskReads, .replicaCPU, .size].contains(figure))
  }
}
