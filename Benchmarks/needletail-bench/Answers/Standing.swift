// Who is best by one figure under one load, and how sure that is.
import Foundation

struct Standing {
  struct Place {
    let entrant: Entrant
    let series: Series
    /// Times the best one's.
    let ratio: Double
    let ratios: ClosedRange<Double>
    /// Nil for the best, for the floor, and with fewer than 3 repetitions.
    let verdict: Verdict?

    var label: String { entrant.label }
  }

  struct Missing {
    let label: String
    let why: String
  }

  let load: Load
  let figure: Figure
  /// The best first.
  let places: [Place]
  /// The floor server shows the limit and does not compete.
  let floors: [Place]
  let missing: [Missing]

  /// Nil where nobody has the figure, unless all were saturated and it `showsSaturation`.
  init?(_ contest: Contest, _ figure: Figure, _ limits: Limits, showsSaturation: Bool) {
    // An open loop's rate is what was asked for.
    if contest.load.target != nil, figure.isRate { return nil }
    (load, self.figure) = (contest.load, figure)
    var series: [(entrant: Entrant, series: Series)] = []
    var missing = limits.absent(contest).map { Missing(label: $0, why: limits.text(contest.load, $0)) }
    for entrant in contest.entrants {
      if entrant.fellBehind {
        let few =
          entrant.behind < entrant.lines.count ? "saturated in \(entrant.behind) of \(entrant.lines.count)" : nil
        missing.append(Missing(label: entrant.label, why: few ?? limits.text(load, entrant.label)))
      } else if let found = entrant.series(figure) {
        series.append((entrant, found))
      } else {
        missing.append(Missing(label: entrant.label, why: figure.isLatency ? "too few requests" : "not measured"))
      }
    }
    let allFell = showsSaturation && contest.entrants.allSatisfy(\.fellBehind)
    if series.isEmpty && !allFell { return nil }
    self.missing = missing
    let places = Self.ranked(series.filter { !$0.entrant.isFloor }, figure)
    self.places = places
    floors = series.filter(\.entrant.isFloor).map { entrant, own in
      let best = places.first?.series ?? own
      return Place(
        entrant: entrant, series: own, ratio: own.value / best.value,
        ratios: own.ratios(to: best, own.difference(from: best)), verdict: nil)
    }
  }

  private static func ranked(_ series: [(entrant: Entrant, series: Series)], _ figure: Figure) -> [Place] {
    let sorted = series.sorted { figure.isRate ? $0.series.value > $1.series.value : $0.series.value < $1.series.value }
    let differences = sorted.dropFirst().map { $0.series.difference(from: sorted[0].series) }
    let corrected = holm(differences.map { $0?.p ?? 1 })
    return sorted.enumerated().map { i, entry in
      let difference = i == 0 ? nil : differences[i - 1]
      return Place(
        entrant: entry.entrant, series: entry.series, ratio: entry.series.value / sorted[0].series.value,
        ratios: entry.series.ratios(to: sorted[0].series, difference),
        verdict: difference.map { Verdict($0, corrected: corrected[i - 1]) })
    }
  }

  func series(_ label: String) -> Series? { (places + floors).first { $0.label == label }?.series }

  /// Those that cannot be told from the best, with it.
  var best: [Place] { places.prefix(1) + places.dropFirst().filter { $0.verdict == .unclear } }

  var repetitions: Int { places.map(\.series.values.count).min() ?? 0 }

  /// How sure the first place is; nil where there is nobody to compare with.
  var verdict: Verdict? {
    let verdicts = places.dropFirst().map(\.verdict)
    if verdicts.isEmpty || verdicts.contains(nil) { return nil }
    return [.unclear, .noisy, .likely].first(where: verdicts.contains) ?? .sure
  }
}

// In words, the same ones for the terminal and the page.
extension Standing {
  /// `needletail or redis`
  var winner: String {
    let names = best.map(\.label)
    if names.isEmpty { return "none" }
    if names.count > 5 { return listed(names.prefix(4) + ["one of \(names.count - 4) others"], "or") }
    return listed(names, "or")
  }

  var certainty: String {
    switch verdict {
    case .sure: "Statistically significant."
    case .likely: "Likely, but not statistically significant."
    case .unclear: "Too close to call."
    case .noisy: "Not significant: the repetitions disagree."
    case nil: places.count < 2 ? "" : "Too few repetitions for a significance test."
    }
  }

  /// `Half of all reads take at most 946 µs; redis, the next, takes 2.7 times as long.`
  var text: String {
    guard let first = places.first else {
      return floors.isEmpty ? "All configurations are saturated at this rate." : "Only the floor has a result."
    }
    let value = figure.text(first.series.value)
    let fact =
      switch figure {
      case .rate: "The throughput is \(value)"
      case .p50: "The median latency is \(value)"
      case .percentile, .maximum: "The p\(figure.share) latency is \(value)"
      case .cpu: "The server uses \(value) of CPU time per request"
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
        : ". The runner-up, \(next), takes \(factor) times as long.")
  }

  /// `slower, sure`
  func word(_ place: Place) -> String {
    if place.entrant.isFloor { return "limit" }
    if place.label == places[0].label { return places.count == 1 ? "" : figure == .cpu ? "least" : "fastest" }
    let side = figure == .cpu ? "more" : "slower"
    return switch place.verdict {
    case .sure, .likely, .noisy: side + ", " + (place.verdict?.rawValue ?? "")
    case .unclear: Verdict.unclear.rawValue
    case nil: side
    }
  }
}

private func listed(_ names: [String], _ word: String) -> String {
  let comma = names.contains { $0.contains(",") } ? "; " : ", "
  return names.count < 2 ? names.joined() : names.dropLast().joined(separator: comma) + " \(word) " + (names.last ?? "")
}
