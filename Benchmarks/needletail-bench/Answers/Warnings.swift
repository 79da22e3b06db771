// What the reader should know before believing a result.

extension Answers {
  /// For one answer, followed by those for all results.
  func warnings(_ standing: Standing) -> [String] {
    let levels = Set(standing.places.map(\.entrant.reads)).subtracting([""])
    let mixed = levels.count > 1 ? "This table mixes linearizable and serializable reads." : nil
    return [clientDelay(standing), mixed].compactMap { $0 } + warnings
  }

  /// For all results.
  var warnings: [String] {
    let foreign = median(results.lines.compactMap { $0.fields.number("foreign_cpu") })
    let isUnsure = standings.contains { $0.places.count > 1 && $0.repetitions < 3 }
    let isUnmerged = standings.contains { $0.figure.isLatency && !$0.places.allSatisfy(\.series.isMerged) }
    let found: [String?] = [
      affected { $0.errors > 0 }.map { "Requests failed: \($0)." },
      affected(\.isClientBound).map { "The client was the bottleneck: \($0). Raise client-threads." },
      foreign > 0.1
        ? "Other processes used \(percent(min(1, foreign))) of the CPU time. Rely on the ranking, not on the values."
        : nil,
      isUnsure ? "A significance test requires 3 repetitions. Use 10 to detect small differences." : nil,
      isUnmerged ? "Results without histograms show the median of their repetitions' percentiles." : nil,
    ]
    return found.compactMap { $0 } + missingPercentiles + results.remarks.map(\.harmless)
  }

  /// The first few results that match: `etcd at 1,000 reads/s (3 errors); and 2 more`.
  private func affected(_ matches: (Entrant) -> Bool) -> String? {
    let all = contests.flatMap { contest in
      contest.entrants.filter(matches).map {
        "\($0.label) at \(names[contest.load]) (\($0.caveats.joined(separator: ", ")))"
      }
    }
    if all.isEmpty { return nil }
    return all.prefix(3).joined(separator: "; ") + (all.count > 3 ? "; and \(all.count - 3) more" : "")
  }

  private var missingPercentiles: [String] {
    percentiles.filter { requested.contains($0) || $0 == asked }.compactMap { figure in
      let count = contests.count { standing($0.load, figure) == nil && !$0.entrants.allSatisfy(\.fellBehind) }
      guard count > 0, let slower = figure.slower else { return nil }
      let needed = grouped(JSONLine.figure((10 / slower - 1e-3).rounded(.up)))
      return
        "No p\(figure.share) for \(counted("\(count)", "load")): it needs histograms of \(needed) requests in total."
    }
  }

  /// The client's own delay is part of every latency of an open loop.
  private func clientDelay(_ standing: Standing) -> String? {
    guard let slower = standing.figure.slower, let best = standing.places.first,
      let late = MergedHistogram(best.entrant.lines.map { $0.fields.text("late_hdr") })?.value(slower: slower),
      late > best.series.value / 4
    else { return nil }
    let part = late > 0.9 * best.series.value ? "Nearly all" : percent(late / best.series.value)
    return
      "\(part) of \(best.label)'s latency is client delay (\(standing.figure.text(late))). Measure on an idle machine."
  }
}
