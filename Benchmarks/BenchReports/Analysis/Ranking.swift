// The ranking of the configurations by one metric under one load, and the comparison of each with the baseline.
import BenchDrivers
import Foundation

package struct Ranking {
  package struct Entry {
    let participant: ConfigurationResults
    package let series: Series
    /// The series that the ratio, the interval and the verdict refer to.
    let reference: Series
    /// Nil for the reference, for the floor, with fewer than 3 repetitions, and if pauses could explain a value.
    let verdict: Verdict?

    package var label: String { participant.label }
    var isReference: Bool { series === reference }
    var ratio: Double { series.value / reference.value }

    /// Nil for the reference, and for a single repetition.
    var interval: ClosedRange<Double>? {
      isReference || min(series.values.count, reference.values.count) < 2 ? nil : series.ratios(to: reference)
    }
  }

  private typealias Measured = (participant: ConfigurationResults, series: Series)

  struct Missing {
    let label: String
    let why: String
    /// A rate that the client limited. It is shown, but says only that the server reaches at least as much.
    var series: Series?
  }

  package let load: Load
  package let figure: Metric
  /// The places and floors, the best value first. Each is compared with the baseline.
  let entries: [Entry]
  let places: [Entry]
  /// The configurations without a rank.
  let missing: [Missing]

  /// The floor server is a bound: it stands where its value puts it, but wins nothing.
  var floors: [Entry] { entries.filter(\.participant.isFloor) }

  /// The configurations whose rate the client limited.
  var clientBound: [String] { missing.filter { $0.series != nil }.map(\.label) }

  /// The values of the places and the rates that the client limited, the best first.
  var values: [(label: String, value: Double)] {
    let limited = missing.compactMap { one in one.series.map { (label: one.label, value: $0.value) } }
    return (places.map { (label: $0.label, value: $0.series.value) } + limited).sorted {
      figure.isRate ? $0.value > $1.value : $0.value < $1.value
    }
  }

  /// Whether most configurations have a value.
  var isSustained: Bool { values.count > missing.count - clientBound.count }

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
    var series: [Measured] = []
    var missing = limits.absent(loadResults).map { Missing(label: $0, why: limits.text(loadResults.load, $0)) }
    let fewestMisses = loadResults.participants.map(\.missShare).min() ?? 0
    for participant in loadResults.participants {
      if participant.isOutOfMemory {
        missing.append(Missing(label: participant.label, why: "out of memory"))
      } else if participant.missShare > fewestMisses + 0.05 {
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
        if figure == .rate, participant.isClientBound, !participant.isFloor {
          missing.append(Missing(label: participant.label, why: "not ranked by rate", series: found))
        } else {
          series.append((participant, found))
        }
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
    if series.isEmpty && missing.allSatisfy({ $0.series == nil }) && !allSaturated && figure != .capacity { return nil }
    self.missing = missing
    let baseline = series.first { !$0.participant.isFloor } ?? series.first
    series.sort { figure.isRate ? $0.series.value > $1.series.value : $0.series.value < $1.series.value }
    entries = baseline.map { Self.compare(series, with: $0.series) } ?? []
    places = entries.filter { !$0.participant.isFloor }
  }

  /// All verdicts of a report come from here. Holm's correction covers the comparisons with one reference.
  private static func compare(_ all: [Measured], with reference: Series) -> [Entry] {
    let differences = all.map { $0.isFloor || $1 === reference ? nil : $1.difference(from: reference) }
    var corrected = holm(differences.compactMap { $0?.p })[...]
    return zip(all, differences).map { one, difference in
      Entry(
        participant: one.participant, series: one.series, reference: reference,
        verdict: difference.map { Verdict($0, corrected: corrected.removeFirst()) })
    }
  }

  /// The places and floors, compared with another reference than the baseline.
  func entries(relativeTo reference: Series) -> [Entry] {
    Self.compare(entries.map { ($0.participant, $0.series) }, with: reference)
  }

  package func series(_ label: String) -> Series? { entries.first { $0.label == label }?.series }

  /// Unlike `series`, also a rate that the client limited.
  func shownSeries(_ label: String) -> Series? { series(label) ?? missing.first { $0.label == label }?.series }

  func isSame(as other: Ranking?) -> Bool { load == other?.load && figure == other?.figure }

  /// The first configuration in the user's order that has a result.
  var baseline: Entry? { places.first(where: \.isReference) }

  package var repetitions: Int { places.map(\.series.values.count).min() ?? 0 }

  package var isPaused: Bool { places.contains(where: \.series.isPaused) }

  /// The significance of the first place's lead over all others. Nil if it is alone, or if a comparison has no verdict.
  /// A client-bound server may be faster than the first place, so it prevents a verdict too.
  var lead: Verdict? {
    guard places.count > 1, clientBound.isEmpty, let best = places.first else { return nil }
    // Its own row counts too, so that a headline never claims what the table does not.
    let verdicts = (entries(relativeTo: best.series) + [best]).filter { !$0.isReference && !$0.participant.isFloor }
      .map(\.verdict)
    return verdicts.contains(nil) ? nil : [.unclear, .noisy].first(where: verdicts.contains) ?? .sure
  }

  var winner: Entry? { lead == .sure ? places.first : nil }
}

// Text that the terminal output and the page share.
extension Ranking {
  var significanceText: String {
    switch lead {
    case .sure: "Statistically significant."
    case .unclear: "Too close to call."
    case .noisy where places.count > 2: "Not significant: the leader does not beat every other configuration."
    case .noisy: "Not significant in \(repetitions) repetitions."
    case nil where !clientBound.isEmpty: "The client limited the rate."
    case nil where isPaused: "No verdict: pauses of the machine could explain a result."
    case nil where places.count > 1: "Too few repetitions for a significance test."
    case nil: places.isEmpty || missing.isEmpty ? "" : "Only one configuration has a result."
    }
  }

  /// An entry's verdict, such as `slower, sure`.
  func word(_ entry: Entry) -> String {
    if entry.participant.isFloor { return "limit" }
    if entry.series.isPaused || entry.reference.isPaused { return "no verdict: the machine paused" }
    if entry.isReference { return places.count == 1 ? "" : "baseline" }
    guard entry.verdict == .sure else { return entry.verdict?.rawValue ?? "too few repetitions" }
    let isWorse = figure.isRate == (entry.ratio < 1)
    return (figure.isCost ? (isWorse ? "more" : "less") : isWorse ? "slower" : "faster") + ", sure"
  }
}
