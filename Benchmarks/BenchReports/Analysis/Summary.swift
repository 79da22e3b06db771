// The summary at the end of every run: the figures of each load and operation. Its ratios and verdicts are those of
// `report`.
import BenchDrivers

extension Analysis {
  /// `withRankings` adds the ranking that answers a matrix's question, and those that the table does not judge.
  package func summary(withRankings: Bool) -> String {
    // The table ranks by the median, which does not say how much memory a goal needs.
    summary(withRankings: withRankings, withAnswer: asksForLeastMemory)
  }

  func summary(withRankings: Bool, withAnswer: Bool) -> String {
    let judged = resultsByLoad.filter { !$0.load.isSearchStep }.flatMap(judgedRankings)
    let blocks = judged.map { load, ranking in
      let ranked = ranking?.entries.map(\.participant) ?? []
      let others = load.participants.filter { one in !ranked.contains { $0.label == one.label } }
      return (ranked + others).map { row($0, load.load, ranking) }
    }
    var table = ResultTable(rows: blocks.flatMap { $0 })
    table.hidden = configurations.count > 1 ? [] : ["ratio"]
    if hasOneDelay { table.hidden.insert("rtt") }
    var rows = table.aligned.map { "  " + $0 }[...]
    var lines = judged.isEmpty ? [] : [heading, ""] + (withAnswer ? [answer, ""] : []) + [rows.removeFirst()]
    for ((load, ranking), block) in zip(judged, blocks) {
      lines += [title(load, ranking)] + block.map { _ in rows.removeFirst() }
    }
    if withRankings, first != nil {
      return rankingsText(after: lines) { other in
        // The table also has the rates that CPU times replace.
        let isReplaced = other.figure == .rate && substitute(for: other) != nil
        return other.figure != .diskReads && !isReplaced && !judged.contains { other.isSame(as: $0.ranking) }
      }
    }
    let all = (judged.compactMap(\.ranking).flatMap(ownWarnings).prefix(3) + warnings).distinct
    return (lines + goalsText + memoryText + (all.isEmpty ? [] : [""] + all.map { "! " + $0 })).joined(separator: "\n")
  }

  /// The ranking that decides a load. At a fixed rate the throughput is an input, so the latency decides.
  private func decisiveRanking(_ load: Load) -> Ranking? {
    let main = [.capacity, .rate, asked, .p50].lazy.compactMap { $0.flatMap { ranking(load, $0) } }.first
    return main.flatMap(substitute) ?? main
  }

  private func judgedRankings(_ results: LoadResults) -> [(load: LoadResults, ranking: Ranking?)] {
    let main = decisiveRanking(results.load)
    guard main != nil || results.participants.contains(where: { $0.latencies != nil }) else { return [] }
    return [(results, main)] + (ranking(results.load, .size).map { [(results, $0)] } ?? [])
  }

  private func title(_ results: LoadResults, _ ranking: Ranking?) -> String {
    var mix = results.load["operation"].isEmpty ? results.participants[0].lines[0].fields.text("mix") : ""
    // The mix names the workload's own distribution, which a server's load can replace.
    if results.load["suite"] == "server" {
      mix.replace(
        /, (uniform|zipfian|latest|hot)/, with: ", " + results.load["distribution"].sanitized, maxReplacements: 1)
    }
    let name = names[results.load] + (mix.isEmpty ? "" : " (\(mix))")
    guard let ranking, configurations.count > 1, let base = ranking.baseline else { return name }
    return "\(name); \(ranking.figure.menuName) relative to \(base.label)"
      + (isSubstitute(ranking) ? ", because the client limited the rate" : "")
  }

  private func row(_ results: ConfigurationResults, _ load: Load, _ ranking: Ranking?) -> ResultTable.Row {
    let isSize = ranking?.figure == .size
    func value(_ metric: Metric) -> Double? {
      isSize == (metric == .size) ? results.shownValue(metric) : nil
    }
    func cell(_ key: String, _ metric: Metric) -> ResultTable.Cell { .number(key, value(metric), metric.text) }
    let puts = hasRoundTrips && !isSize ? backgroundPuts(load, results.label)?.shownValue(.p50) : nil
    func trips(_ key: String, _ latency: Double?) -> ResultTable.Cell {
      .number(key, results.roundTrips(latency), twoDecimals)
    }
    let compared = ranking.flatMap {
      rows($0).first { $0.contains { $0.key == "configuration" && $0.shown == results.label } }
    }
    func shown(_ key: String) -> String { compared?.first { $0.key == key }?.shown ?? "" }
    let verdict = shown("verdict")
    // Differences of this time show the cost of each kind of read transaction.
    let transaction =
      load["test"].hasPrefix("getsame") ? value(.rate).map { (load.number("threads") ?? 1) * 1e9 / $0 } : nil
    let few =
      value(.p99) != nil && results.series(.p99) == nil
      ? ["only " + counted(JSONLine.figure(results.samples), "sample")] : []
    let sampled = results.isSampled && value(.p50) != nil ? ["sampled latencies"] : []
    return [
      .text("configuration", results.label), .text("rtt", String(results.delay.trimmingPrefix("rtt "))),
      cell("capacity", .capacity), cell("rate", .rate), cell("p50", .p50),
      trips("p50 RTTs", value(.p50)), cell("p99", .p99), trips("p99 RTTs", value(.p99)),
      .number("put p50", puts, Metric.p50.text), trips("put RTTs", puts), cell("read/op", .diskReads),
      cell("server CPU", .cpu),
      .number("upstream CPU", results.lines[0].hasReplicas ? value(.upstreamCPU) : nil, Metric.cpu.text),
      .number("ns per transaction", transaction) { JSONLine.figure($0.rounded()) }, cell("size", .size),
      ResultTable.Cell(key: "ratio", shown: shown("ratio"), value: .number(nil)), .text("verdict", verdict),
      .text("note", (results.caveats.filter { $0 != verdict } + sampled + few).joined(separator: ", ")),
    ]
  }
}
