// The one sentence that ends a run and opens its report. The results show which question was asked: a goal, a change
// against an older binary, shares of memory, sizes of a data file, or else the main ranking. It claims no more than the
// tables do.
import BenchDrivers

extension Analysis {
  package var answer: String {
    let clauses = goalAnswer ?? againstAnswer ?? shareAnswer ?? sizeAnswer ?? first.map(rankingAnswer) ?? unrankedAnswer
    // A miss costs less than a hit, so many of them change what the figures mean.
    let absent = absentShare(results.lines).flatMap {
      $0.most >= 0.1 ? ["\($0.text) of the requested keys are absent"] : nil
    }
    let caveats = (absent ?? []) + (results.isUnfinished ? ["the run did not finish"] : [])
    return (clauses + caveats).joined(separator: "; ").sanitized + "."
  }

  /// `at 2,000 reads/s` or `for get`
  func place(of load: Load) -> String { (load.target == nil ? "for " : "at ") + names[load] }

  /// The verdict of `compare`, with its default rules. Nil without `--against`.
  private var againstAnswer: [String]? {
    let labels = Set(results.lines.map(\.label))
    guard labels.contains(where: { labels.contains($0 + ResultFile.before) }) else { return nil }
    do {
      let sides = try ResultFile(results.lines, of: results).sides()
      return try Comparison(old: sides.old, new: sides.new, rules: .usual).answer
    } catch {
      let repetitions = measurements.flatMap(\.participants).map(\.lines.count).max() ?? 0
      return [Comparison.noAnswer(repetitions < 3 ? "too few repetitions: use --reps 10" : "\(error)")]
    }
  }

  /// `The fastest for get is a with memory for all of the data (2 M/s) and b with 1/2 (1 M/s)`
  private var shareAnswer: [String]? {
    let sweeps = memorySweeps.filter(\.isByShare)
    guard let sweep = sweeps.first(where: { $0.load["test"] == "get" }) ?? sweeps.first else { return nil }
    let steps = sweep.steps.indices.reversed().compactMap { step in
      sweep.ranking(at: step).map { (name: sweep.stepNames[step], ranking: $0) }
    }
    return answer(steps, place(of: sweep.load)) { "memory for \($0) of the data" }
  }

  /// `The fastest for get is a with 2,000 records (2 M/s) and a with 20,000 (1 M/s)`. Nil unless a data file was resized.
  private var sizeAnswer: [String]? {
    guard let main = first, main.load["data"] == "file",
      results.lines.contains(where: { $0.fields["source_records"] != nil })
    else { return nil }
    let sizes: Set = ["n", "key_bytes", "value_bytes", "inputs"]
    let alike = rankings.filter { $0.figure == main.figure && $0.load.without(sizes) == main.load.without(sizes) }
    guard alike.count > 1, main.figure == .rate else { return nil }
    let steps = alike.map { (name: grouped($0.load["n"]), ranking: $0) }
    return answer(steps, "for " + main.load["test"]) { "\($0) records" }
  }

  /// Names the best result at each step. `spelledOut` completes the first step's name.
  private func answer(_ all: [(name: String, ranking: Ranking)], _ place: String, spelledOut: (String) -> String)
    -> [String]?
  {
    let steps = all.compactMap { name, ranking in ranking.places.first.map { (name: name, ranking: ranking, best: $0) }
    }
    guard let first = steps.first else { return nil }
    let isAlone = Set(steps.flatMap(\.ranking.places).map(\.label)).count == 1
    let (figure, hasFew) = (first.ranking.figure, steps.allSatisfy { $0.ranking.repetitions < 3 })
    let parts = steps.enumerated().map { i, step in
      let (condition, value) = (i == 0 ? spelledOut(step.name) : step.name, figure.text(step.best.series.value))
      if isAlone { return "\(value) with \(condition)" }
      let doubt = hasFew || step.ranking.winner != nil ? "" : ", no significant lead"
      return "\(step.best.label) with \(condition) (\(value)\(doubt))"
    }
    let text = listed(parts, limit: 8)
    if isAlone { return ["The \(figure.menuName) of \(first.best.label) \(place) is \(text)"] }
    return ["The fastest \(place) is \(text)"] + (hasFew ? ["there are too few repetitions for a verdict"] : [])
  }

  private func rankingAnswer(_ ranking: Ranking) -> [String] {
    let unranked = ranking.missing.filter { $0.series == nil }.map { "\($0.label) (\($0.why))" }
    let leaders = ranking.values.prefix(2).map(\.label)
    guard let best = leaders.first ?? (unranked.isEmpty ? ranking.floors.first?.label : nil) else {
      let subject = ranking.load.isSearch ? "No rate meets the limit" : "No configuration can be ranked"
      return ["\(subject) \(place(of: ranking.load))" + (ranking.load.isSearch ? "" : ": " + listed(unranked))]
    }
    return (leaders.count > 1 ? [comparison(ranking)] : description(of: best, ranking))
      + (isSubstitute(ranking) ? ["CPU time decides, because the client limited the rate"] : [])
      + (unranked.isEmpty ? [] : ["\(listed(unranked)) cannot be ranked"]) + tally(beside: ranking)
  }

  /// `a (3 errors)`
  private func withCaveats(_ label: String, _ ranking: Ranking) -> String {
    // Another clause then says that the client limited the rate.
    let isSaid = isSubstitute(ranking) || ranking.figure == .rate
    let caveats = participant(ranking.load, label)?.caveats.filter { !isSaid || $0 != "client-bound" } ?? []
    return caveats.isEmpty ? label : "\(label) (\(caveats.joined(separator: ", ")))"
  }

  /// For a ranking with at least two values.
  private func comparison(_ ranking: Ranking) -> String {
    let (figure, a, b) = (ranking.figure, ranking.values[0], ranking.values[1])
    let topic = "\(figure.menuName)\(figure == .cpu ? " per request" : "") \(place(of: ranking.load))"
    let names = [a.label, b.label].map { withCaveats($0, ranking) }
    let opening: String
    switch ranking.lead {
    case .sure:
      let factor = times(max(a.value / b.value, b.value / a.value)).dropLast()
      return "\(names[0]) wins with the \(figure.isRate ? "highest" : "lowest") \(topic): \(figure.text(a.value)) "
        + "against \(figure.text(b.value)) for \(names[1]), a factor of \(factor)"
    case .unclear, .noisy: opening = "No configuration has a significant lead in"
    case nil where !ranking.clientBound.isEmpty:
      opening = "The client limited \(listed(ranking.clientBound)), so there is no verdict on the"
    case nil where ranking.isPaused: opening = "Pauses of the machine prevent a verdict on the"
    case nil: opening = "There are too few repetitions for a verdict on the"
    }
    return "\(opening) \(topic): \(names[0]) has \(figure.text(a.value)), and \(names[1]) has \(figure.text(b.value))"
  }

  /// The rate and latencies of the only configuration that has a result.
  private func description(of label: String, _ main: Ranking) -> [String] {
    func value(_ figure: Metric) -> String? {
      ranking(main.load, figure)?.shownSeries(label).map { figure.text($0.value) }
    }
    let usual: [Metric] = [.capacity, .rate, .p50, .p99]
    let facts = (usual + (usual.contains(main.figure) ? [] : [main.figure])).compactMap { figure in
      value(figure).map { "a \(figure.menuName) of \($0)" }
    }
    let cost = value(.cpu).map { ", and the server used \($0) of CPU time per request" } ?? ""
    return ["\(withCaveats(label, main)) has \(listed(facts, limit: 5)) \(place(of: main.load))"]
      + (main.clientBound.isEmpty ? [] : ["the client limited the rate" + cost])
  }

  /// The main ranking covers one load, and others may have another winner.
  private func tally(beside main: Ranking) -> [String] {
    let alike = rankings.filter {
      $0.figure == main.figure && $0.load["operation"] == main.load["operation"] && !$0.load.isSearchStep
    }
    let winners = alike.count > 1 ? alike.compactMap(\.winner?.label) : []
    let wins = winners.distinct.map { label in (label: label, count: winners.count { $0 == label }) }
    let texts = wins.sorted { $0.count > $1.count }.map { "\($0.label) wins \($0.count)" }
    return texts.isEmpty ? [] : ["of the \(alike.count) loads, \(listed(texts))"]
  }

  /// For the tests that have no metric to rank.
  private var unrankedAnswer: [String] {
    let facts: [(field: String, name: String, text: (Double) -> String)] = [
      ("first_answer_ms", "time to the first response", { Metric.p50.text($0 * 1e6) }),
      ("rss_bytes", "resident memory", Metric.memory.text),
    ]
    for results in measurements where results.load["suite"] == "mvcc" {
      for fact in facts {
        let values = results.participants.compactMap { one -> String? in
          let value = median(one.lines.compactMap { $0.fields.number(fact.field) })
          return value.isFinite ? "\(fact.text(value)) for \(one.label)" : nil
        }
        if values.isEmpty { continue }
        return ["In the test \(names[results.load]), the \(fact.name) is \(listed(values))"]
          + (values.count > 1 ? ["this test has no verdict"] : [])
      }
    }
    let errors = measurements.flatMap(\.participants).reduce(0) { $0 + $1.errors }
    return ["The results contain no throughput or latency to compare"] + (errors > 0 ? ["requests failed"] : [])
  }
}

/// `a, b and c`, or `a, b, c and 2 more`.
func listed(_ texts: [String], limit: Int = 3) -> String {
  let shown = texts.count > limit ? texts.prefix(limit) + ["\(texts.count - limit) more"] : texts[...]
  return shown.count < 2 ? shown.joined() : shown.dropLast().joined(separator: ", ") + " and " + (shown.last ?? "")
}
