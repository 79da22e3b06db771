// Whether each configuration met a latency goal at a fixed rate, as `--rates 20k --within p99=1ms` asks.
import BenchDrivers

struct Goal {
  enum Outcome: String {
    case met, missed
    case unknown = "no verdict"
  }

  struct Entry {
    let participant: ConfigurationResults
    /// The percentile over all repetitions. Nil for too few requests, and for a saturated server.
    let value: Double?
    let outcome: Outcome
    let note: String
  }

  let load: Load
  let limit: LatencyLimit
  let entries: [Entry]

  /// One for each goal that a result of this load states. The goal does not change a measurement, so all results count.
  static func all(_ results: LoadResults) -> [Goal] {
    guard results.load.target != nil, !results.load.isBackground else { return [] }
    let texts = results.participants.flatMap(\.lines).map { $0.fields.text("goal") }.distinct
    return texts.compactMap(LatencyLimit.init).map { limit in
      Goal(load: results.load, limit: limit, entries: results.participants.map { evaluate($0, limit) })
    }
  }

  private static func evaluate(_ results: ConfigurationResults, _ limit: LatencyLimit) -> Entry {
    let series = results.fellBehind ? nil : results.series(limit.figure)
    func entry(_ outcome: Outcome, _ notes: [String] = []) -> Entry {
      Entry(
        participant: results, value: series?.value, outcome: outcome,
        note: (notes + results.caveats).joined(separator: ", "))
    }
    if results.isDepthBound, series?.value ?? .infinity > limit.nanoseconds { return entry(.unknown) }
    // A failed request has no latency, and a lighter load than was asked for proves nothing.
    if results.fellBehind { return entry(.missed, ["saturated" + results.share(results.behind)]) }
    if results.errors > 0 || results.missesBackgroundRate { return entry(.missed) }
    guard let series else {
      // Too few requests can refute a goal, but cannot confirm it.
      let tenthSlowest =
        results.samples >= 10
        ? results.latencies?.value(slower: 9.5 / results.samples, of: Array(results.lines.indices)) : nil
      if tenthSlowest ?? 0 > limit.nanoseconds { return entry(.missed, ["ten or more requests took longer"]) }
      let needed = grouped(JSONLine.figure((10 / limit.slower - 1e-3).rounded(.up)))
      return entry(.unknown, ["needs \(needed) requests in total"])
    }
    guard series.value > limit.nanoseconds else {
      let above = series.values.count { $0 > limit.nanoseconds }
      return entry(.met, above > 0 ? ["above the limit" + results.share(above) + " repetitions"] : [])
    }
    return entry(.missed, series.isPaused ? ["pauses of the machine could explain it"] : [])
  }
}

extension Analysis {
  /// `20,000 reads/s, goal: p99 within 1 ms`
  func title(of goal: Goal) -> String { "\(names[goal.load]), goal: \(goal.limit.title)" }

  /// A table for each goal, after an empty line.
  var goalsText: [String] {
    goals.flatMap { goal in
      let figure = goal.limit.figure
      let rows = goal.entries.map { entry -> ResultTable.Row in
        [
          .text("configuration", entry.participant.label), .number("p" + figure.share, entry.value, figure.text),
          .text("goal", entry.outcome.rawValue), .text("note", entry.note),
        ]
      }
      return ["", title(of: goal)] + ResultTable(rows: rows).aligned.map { "  " + $0 }
    }
  }

  /// The rows of the rankings, and then one with the metric `goal` for each verdict.
  var allRows: [ResultTable.Row] {
    let ranked = rankings.flatMap(rows)
    let verdicts = goals.flatMap { goal in
      goal.entries.map { entry -> ResultTable.Row in
        [
          .text("load", title(of: goal)), .text("metric", "goal"), .text("configuration", entry.participant.label),
          .number("value", entry.value, goal.limit.figure.text), .data("unit", goal.limit.figure.unit),
          .text("verdict", entry.outcome.rawValue), .text("note", entry.note),
        ]
      }
    }
    guard let template = ranked.first else { return verdicts }
    return ranked + verdicts.map { row in template.map { cell in row.first { $0.key == cell.key } ?? cell.blank } }
  }
}
