// The analysis of result files: the best configuration for each load and metric, and the significance of its lead.
import BenchDrivers
import Foundation

/// A configuration is identified by a result line's `label`. If the header line has a `matrix`, that is the run's name.
/// Its `ask` (`{"rate": 20000, "latency": "p50"}`) selects the ranking that is shown first.
package struct Analysis {
  let results: Results
  /// The configurations' names, the baseline first.
  package let configurations: [String]
  /// Each load with the configurations that were measured under it.
  let resultsByLoad: [LoadResults]
  package let names: LoadNames
  /// One ranking for each load and each metric that was measured under it.
  let rankings: [Ranking]
  /// The percentiles that `--percentiles` names; empty without it.
  let requested: [Metric]
  /// The percentile in the matrix's `ask`.
  let asked: Metric?
  let percentiles: [Metric]
  /// The metrics that are ranked.
  let figures: [Metric]
  /// The warnings that apply to all results.
  package private(set) var warnings: [String] = []
  private(set) var goals: [Goal] = []
  private(set) var memorySweeps: [MemorySweep] = []
  private let byLoad: [Load: (loadResults: LoadResults, rankings: [Metric: Ranking])]

  package init(_ results: Results, percentiles requested: [Metric] = []) {
    (self.results, self.requested) = (results, requested)
    let configurations = Configurations(results)
    self.configurations = configurations.order
    let resultsByLoad = LoadResults.all(results, configurations)
    self.resultsByLoad = resultsByLoad
    names = LoadNames(resultsByLoad.map(\.load))
    let limits = SaturationLimits(resultsByLoad)
    asked = results.first("ask", as: [String: Any].self).flatMap { Metric(name: $0.text("latency")) }
    let usual = [50, 99, 99.9, 99.99].map(Metric.percentile) + [asked].compactMap { $0 }.filter(\.isLatency)
    let percentiles = Set(requested.isEmpty ? usual : requested).sorted { ($0.slower ?? 0) > ($1.slower ?? 0) }
    self.percentiles = percentiles
    let cpu: [Metric] = results.lines.contains(where: \.hasReplicas) ? [.cpu, .upstreamCPU, .replicaCPU] : [.cpu]
    let figures: [Metric] = [.capacity, .rate] + percentiles + cpu + [.diskBytes, .diskReads, .memory, .size]
    self.figures = figures
    let found = resultsByLoad.map { loadResults in
      figures.compactMap { Ranking(loadResults, $0, limits, showsSaturation: $0 == percentiles[0]) }
    }
    rankings = found.flatMap { $0 }
    byLoad = Dictionary(
      uniqueKeysWithValues: zip(resultsByLoad, found).map { loadResults, rankings in
        (loadResults.load, (loadResults, Dictionary(uniqueKeysWithValues: rankings.map { ($0.figure, $0) })))
      })
    goals = measurements.flatMap(Goal.all)
    memorySweeps = MemorySweep.all(self)
    warnings = findings + generalWarnings
  }

  func ranking(_ load: Load, _ figure: Metric) -> Ranking? { byLoad[load]?.rankings[figure] }

  /// The ranking that decides a closed loop if the client limited one of the compared servers, and thereby their
  /// latencies too. Without pipelining no client is cheaper than the server, so this is common. Nil for targets, whose
  /// CPU time is unknown.
  func substitute(for other: Ranking) -> Ranking? {
    guard let rate = ranking(other.load, .rate), !rate.clientBound.isEmpty, rate.values.count > 1,
      let cpu = ranking(rate.load, .cpu), rate.values.allSatisfy({ cpu.series($0.label) != nil })
    else { return nil }
    return cpu
  }

  func isSubstitute(_ cpu: Ranking) -> Bool { cpu.isSame(as: substitute(for: cpu)) }

  func participant(_ load: Load, _ label: String) -> ConfigurationResults? {
    byLoad[load]?.loadResults.participants.first { $0.label == label }
  }
}

/// The results of all configurations under one load.
package struct LoadResults {
  package let load: Load
  let participants: [ConfigurationResults]

  package static func all(_ results: Results, _ configurations: Configurations) -> [LoadResults] {
    var found: [Load: [String: [ResultLine]]] = [:]
    var tests: [String: Int] = [:]
    for (line, (load, label)) in zip(results.lines, configurations.lines) {
      found[load, default: [:]][label, default: []].append(line)
      if tests[load.what] == nil { tests[load.what] = tests.count }
    }
    // Tests are sorted in the order of measurement, and the loads of each test in ascending order.
    let loads = found.keys.sorted { a, b in a.what == b.what ? a < b : (tests[a.what] ?? 0) < (tests[b.what] ?? 0) }
    return loads.map { load in
      let participants = configurations.order.compactMap { label in
        found[load]?[label].map { ConfigurationResults(label: label, lines: $0) }
      }
      return LoadResults(load: load, participants: participants)
    }
  }
}

/// The highest throughput of each configuration that was saturated under some load.
struct SaturationLimits {
  private struct Limit {
    /// The lowest target rate that saturated the configuration.
    var target = Double.infinity
    var rate = 0.0
  }

  private var limits: [Load: [String: Limit]] = [:]

  init(_ resultsByLoad: [LoadResults]) {
    for loadResults in resultsByLoad {
      for participant in loadResults.participants where participant.fellBehind {
        var limit = limits[loadResults.load.kind]?[participant.label] ?? Limit()
        limit.target = min(limit.target, loadResults.load.target ?? .infinity)
        limit.rate = max(limit.rate, participant.series(.rate)?.value ?? 0)
        limits[loadResults.load.kind, default: [:]][participant.label] = limit
      }
    }
  }

  /// The configurations that were not measured under this load because a lower rate saturated them.
  func absent(_ loadResults: LoadResults) -> [String] {
    let others = (limits[loadResults.load.kind] ?? [:]).filter { $0.value.target < loadResults.load.target ?? 0 }
    return others.keys.filter { label in !loadResults.participants.contains { $0.label == label } }.sorted()
  }

  func text(_ load: Load, _ label: String) -> String {
    "saturated at \(readable(limits[load.kind]?[label]?.rate ?? 0))/s"
  }
}
