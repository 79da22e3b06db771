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

// The answer to a goal. With several loads, a configuration must meet it under all of them.
extension Analysis {
  private struct Standing {
    let label: String
    let outcome: Goal.Outcome
    /// The percentile or the reason, and the load if there are several.
    let detail: String

    var text: String { detail.isEmpty ? label : "\(label) (\(detail))" }
  }

  var asksForLeastMemory: Bool { !goals.isEmpty && !MemoryFamily.all(self).isEmpty }

  /// Nil without a goal.
  var goalAnswer: [String]? {
    guard let limit = goals.first?.limit else { return nil }
    let goals = goals.filter { $0.limit.description == limit.description }
    let scope =
      goals.count == 1
      ? place(of: goals[0].load) : goals.count == 2 ? "under both loads" : "under all \(goals.count) loads"
    var isNamed = false
    func goal() -> String {
      defer { isNamed = true }
      return isNamed ? "it" : "the goal of \(limit.title) \(scope)"
    }
    var others = configurations.compactMap { standing(of: $0, in: goals) }
    var clauses: [String] = []
    for family in MemoryFamily.all(self) {
      let limits = family.members.compactMap { member in
        others.first { $0.label == member.label }.map {
          Standing(label: Metric.memory.text(member.bytes), outcome: $0.outcome, detail: $0.detail)
        }
      }
      if limits.isEmpty { continue }
      others.removeAll { other in family.members.contains { $0.label == other.label } }
      clauses.append(Self.leastMemory(of: family.name, limits, goal()))
    }
    let verbs: [(Goal.Outcome, one: String, several: String)] = [
      (.met, "meets", "meet"), (.missed, "does not meet", "do not meet"),
      (.unknown, "has no verdict on", "have no verdict on"),
    ]
    for (outcome, one, several) in verbs {
      let texts = others.filter { $0.outcome == outcome }.map(\.text)
      if !texts.isEmpty { clauses.append("\(listed(texts)) \(texts.count == 1 ? one : several) \(goal())") }
    }
    return clauses
  }

  /// A configuration's worst outcome. The floor is no candidate unless it is alone.
  private func standing(of label: String, in goals: [Goal]) -> Standing? {
    let own = goals.flatMap { goal in
      goal.entries.filter { $0.participant.label == label && (!$0.participant.isFloor || configurations.count == 1) }
        .map { (goal: goal, entry: $0) }
    }
    let worst =
      own.first { $0.entry.outcome == .missed } ?? own.first { $0.entry.outcome == .unknown }
      ?? own.max { $0.entry.value ?? 0 < $1.entry.value ?? 0 }
    guard let (goal, entry) = worst else { return nil }
    if entry.outcome == .met, own.count < goals.count {
      return Standing(label: label, outcome: .unknown, detail: "not measured under every load")
    }
    let detail = [entry.value.map(goal.limit.figure.text) ?? "", entry.note].distinct.joined(separator: ", ")
    return Standing(
      label: label, outcome: entry.outcome, detail: detail + (goals.count == 1 ? "" : " " + place(of: goal.load)))
  }

  /// `limits` are labelled with their sizes, the least first.
  private static func leastMemory(of name: String, _ limits: [Standing], _ goal: String) -> String {
    guard let least = limits.firstIndex(where: { $0.outcome == .met }) else {
      if let unknown = limits.last(where: { $0.outcome == .unknown }) {
        return "\(name) has no verdict on \(goal) with \(unknown.text), and no other limit is known to meet it"
      }
      return "\(name) does not meet \(goal) with any memory limit up to \(limits[limits.count - 1].text)"
    }
    // Noise can let a smaller limit pass where a larger one fails.
    let doubts =
      limits[..<least].filter { $0.outcome == .unknown }.map { "\($0.label) has no verdict" }
      + limits[least...].filter { $0.outcome == .missed }.map { "\($0.label) does not meet it" }
    let found = limits[least]
    return "\(found.label) is the least \(least == 0 ? "measured " : "")memory with which \(name) meets \(goal) "
      + "(\(found.detail))" + (doubts.isEmpty ? "" : ", but " + listed(doubts))
  }
}
