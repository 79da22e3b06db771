// The ranking of the configurations by one metric under one load, with its significance.
import BenchDrivers
import Foundation

package struct Ranking {
  package struct Entry {
    let participant: ConfigurationResults
    package let series: Series
    /// The ratio to the best configuration.
    let ratio: Double
    let ratios: ClosedRange<Double>
    /// Nil for the best, for the floor, with fewer than 3 repetitions, and if pauses could explain a value.
    let verdict: Verdict?

    package var label: String { participant.label }
  }

  struct Missing {
    let label: String
    let why: String
  }

  package let load: Load
  package let figure: Metric
  /// The best first.
  let places: [Entry]
  /// The floor server is a bound and is not ranked.
  let floors: [Entry]
  let missing: [Missing]

  /// Nil if the metric does not apply to the load, or if no configuration has a value for it. A ranking without values
  /// is still made for a capacity, or if `showsSaturation` is set and every configuration was saturated or missed its
  /// background rate.
  init?(_ loadResults: LoadResults, _ figure: Metric, _ limits: SaturationLimits, showsSaturation: Bool) {
    // An open loop's rate is an input, not a result.
    if loadResults.load.target != nil, figure.isRate { return nil }
    // The rate of an operation is a fixed share of the whole rate.
    if figure.isRate, !loadResults.load["operation"].isEmpty { return nil }
    if loadResults.load.isSearch != (figure == .capacity) { return nil }
    (load, self.figure) = (loadResults.load, figure)
    var series: [(participant: ConfigurationResults, series: Series)] = []
    var missing = limits.absent(loadResults).map { Missing(label: $0, why: limits.text(loadResults.load, $0)) }
    let fewestMisses = loadResults.participants.map(\.missShare).min() ?? 0
    for participant in loadResults.participants {
      if participant.missShare > fewestMisses + 0.05 {
        // A miss is less work than a hit.
        missing.append(Missing(label: participant.label, why: "\(percent(participant.missShare)) misses"))
      } else if participant.fellBehind {
        let few =
          participant.behind < participant.lines.count
          ? "saturated in \(participant.behind) of \(participant.lines.count)" : nil
        missing.append(Missing(label: participant.label, why: few ?? limits.text(load, participant.label)))
      } else if participant.missesBackgroundRate {
        // Do not rank this configuration: it served less background load than the others.
        missing.append(Missing(label: participant.label, why: "a background load missed its rate"))
      } else if let found = participant.series(figure) {
        series.append((participant, found))
      } else if participant.failedSearches > 0 {
        missing.append(
          Missing(
            label: participant.label, why: "no rate meets the limit" + participant.share(participant.failedSearches)))
      } else if figure == .replicaCPU, !participant.lines.contains(where: \.hasReplicas) {
        missing.append(Missing(label: participant.label, why: "no replicas"))
      } else {
        missing.append(Missing(label: participant.label, why: figure.isLatency ? "too few requests" : "not measured"))
      }
    }
    let allSaturated =
      showsSaturation && loadResults.participants.allSatisfy { $0.fellBehind || $0.missesBackgroundRate }
    if series.isEmpty && !allSaturated && figure != .capacity { return nil }
    self.missing = missing
    let places = Self.ranked(series.filter { !$0.participant.isFloor }, figure)
    self.places = places
    floors = series.filter(\.participant.isFloor).map { participant, own in
      let best = places.first?.series ?? own
      return Entry(
        participant: participant, series: own, ratio: own.value / best.value,
        ratios: own.ratios(to: best, own.difference(from: best)), verdict: nil)
    }
  }

  private static func ranked(_ series: [(participant: ConfigurationResults, series: Series)], _ figure: Metric)
    -> [Entry]
  {
    let sorted = series.sorted { figure.isRate ? $0.series.value > $1.series.value : $0.series.value < $1.series.value }
    let differences = sorted.dropFirst().map { $0.series.difference(from: sorted[0].series) }
    let corrected = holm(differences.map { $0?.p ?? 1 })
    return sorted.enumerated().map { i, entry in
      let difference = i == 0 ? nil : differences[i - 1]
      return Entry(
        participant: entry.participant, series: entry.series, ratio: entry.series.value / sorted[0].series.value,
        ratios: entry.series.ratios(to: sorted[0].series, difference),
        verdict: difference.map { Verdict($0, corrected: corrected[i - 1]) })
    }
  }

  package func series(_ label: String) -> Series? { (places + floors).first { $0.label == label }?.series }

  /// The best configuration, and those that are too close to it to call.
  var best: [Entry] { places.prefix(1) + places.dropFirst().filter { $0.verdict == .unclear } }

  package var repetitions: Int { places.map(\.series.values.count).min() ?? 0 }

  package var isPaused: Bool { places.contains(where: \.series.isPaused) }

  /// The significance of the best configuration's lead. Nil if it is the only one, or if a comparison has no verdict.
  var verdict: Verdict? {
    let verdicts = places.dropFirst().map(\.verdict)
    if verdicts.isEmpty || verdicts.contains(nil) { return nil }
    return [.unclear, .noisy, .likely].first(where: verdicts.contains) ?? .sure
  }
}

// Text that the terminal output and the page share.
extension Ranking {
  static let pausedVerdict = "no verdict: the machine paused"

  /// `needletail or redis`
  var winner: String {
    let names = best.map(\.label)
    if names.isEmpty { return "none" }
    if names.count > 5 { return listed(names.prefix(4) + ["one of \(names.count - 4) others"], "or") }
    return listed(names, "or")
  }

  var significanceText: String {
    switch verdict {
    case .sure: "Statistically significant."
    case .likely: "Likely, but not statistically significant."
    case .unclear: "Too close to call."
    case .noisy: "Not significant: the repetitions disagree."
    case nil where isPaused: "No verdict: pauses of the machine could explain a result."
    case nil: places.count < 2 ? "" : "Too few repetitions for a significance test."
    }
  }

  /// A summary such as `The median latency is 946 µs. The runner-up, redis, takes 2.7 times as long.`
  package var text: String {
    guard let first = places.first else {
      guard floors.isEmpty else { return "Only the floor has a result." }
      return load.isSearch ? "No rate meets the limit." : "All configurations are saturated at this rate."
    }
    let value = figure.text(first.series.value)
    let fact =
      switch figure {
      case .rate: "The throughput is \(value)"
      case .capacity: "The highest rate with \(load.latencyLimit?.title ?? "the latency within the limit") is \(value)"
      case .diskBytes: "The disk receives \(value) per write"
      case .memory: "The peak of resident memory is \(value)"
      case .size: "The store takes \(value) on disk"
      case .p50: "The median latency is \(value)"
      case .percentile, .maximum: "The p\(figure.share) latency is \(value)"
      case .cpu: "The server uses \(value) of CPU time per request"
      case .upstreamCPU: "The upstream uses \(value) of CPU time per request"
      case .replicaCPU: "The replicas use \(value) of CPU time per request"
      }
    if places.count < 2 { return fact + "." }
    if verdict == .unclear {
      let values = listed(best.prefix(5).map { figure.text($0.series.value) }, "and")
      return "No significant difference in \(repetitions) repetitions: \(values)."
    }
    let factor = times(figure.isRate ? 1 / places[1].ratio : places[1].ratio).dropLast()
    let next = places[1].label
    return fact
      + (figure.isRate
        ? ", \(factor) times that of the runner-up, \(next)."
        : ". The runner-up, \(next), \(figure.isCost ? "uses \(factor) times as much" : "takes \(factor) times as long").")
  }

  /// `slower, sure`
  func word(_ place: Entry) -> String {
    if place.participant.isFloor { return "limit" }
    if place.series.isPaused { return Self.pausedVerdict }
    if place.label == places[0].label { return places.count == 1 ? "" : figure.isCost ? "least" : "fastest" }
    let side = figure.isCost ? "more" : "slower"
    return switch place.verdict {
    case .sure, .likely, .noisy: side + ", " + (place.verdict?.rawValue ?? "")
    case .unclear: Verdict.unclear.rawValue
    case nil: place.ratio == 1 ? "equal" : side
    }
  }
}

private func listed(_ names: [String], _ word: String) -> String {
  let comma = names.contains { $0.contains(",") } ? "; " : ", "
  return names.count < 2 ? names.joined() : names.dropLast().joined(separator: comma) + " \(word) " + (names.last ?? "")
}
