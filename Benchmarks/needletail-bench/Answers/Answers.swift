// What result files say, for people: which configuration is best under each load, by each figure, and how sure that is.
import Foundation

/// `print(try Answers(paths: [file]).terminal)` ends a run. A configuration is a line's `label`. Where the first line has a `matrix`, that is
/// the run's name, and its `ask` (`{"rate": 20000, "latency": "p50"}`) chooses the answer that comes first.
struct Answers {
  let results: Results
  /// Their names, the first one first.
  let configurations: [String]
  /// Each load with the configurations that were measured under it.
  let contests: [Contest]
  let names: LoadNames
  /// One for each load and each figure that a configuration has there.
  let standings: [Standing]
  /// The percentiles that `--percentiles` names; empty without it.
  let requested: [Figure]
  /// The percentile that the matrix asks about.
  let asked: Figure?
  let percentiles: [Figure]
  /// The figures that are ranked.
  let figures: [Figure]
  private let byLoad: [Load: (contest: Contest, standings: [Figure: Standing])]

  init(paths: [String]) throws { self.init(try Results(paths: paths)) }

  init(_ results: Results, percentiles requested: [Figure] = []) {
    (self.results, self.requested) = (results, requested)
    let configurations = Configurations(results)
    self.configurations = configurations.order
    let contests = Contest.all(results, configurations)
    self.contests = contests
    names = LoadNames(contests.map(\.load))
    let limits = Limits(contests)
    asked = results.first("ask", as: [String: Any].self).flatMap { Figure(name: $0.text("latency")) }
    let usual = [50, 99, 99.9, 99.99].map(Figure.percentile) + [asked].compactMap { $0 }.filter(\.isLatency)
    let percentiles = Set(requested.isEmpty ? usual : requested).sorted { ($0.slower ?? 0) > ($1.slower ?? 0) }
    self.percentiles = percentiles
    let figures: [Figure] = [.rate] + percentiles + [.cpu]
    self.figures = figures
    let found = contests.map { contest in
      figures.compactMap { Standing(contest, $0, limits, showsSaturation: $0 == percentiles[0]) }
    }
    standings = found.flatMap { $0 }
    byLoad = Dictionary(
      uniqueKeysWithValues: zip(contests, found).map { contest, standings in
        (contest.load, (contest, Dictionary(uniqueKeysWithValues: standings.map { ($0.figure, $0) })))
      })
  }

  func standing(_ load: Load, _ figure: Figure) -> Standing? { byLoad[load]?.standings[figure] }

  func entrant(_ load: Load, _ label: String) -> Entrant? {
    byLoad[load]?.contest.entrants.first { $0.label == label }
  }
}

/// All who were measured under one load.
struct Contest {
  let load: Load
  let entrants: [Entrant]

  static func all(_ results: Results, _ configurations: Configurations) -> [Contest] {
    var found: [Load: [String: [ResultLine]]] = [:]
    var tests: [String: Int] = [:]
    for line in results.lines {
      let (load, label) = (Load(line.fields, host: configurations.host(line)), configurations.name(line))
      found[load, default: [:]][label, default: []].append(line)
      if tests[load.what] == nil { tests[load.what] = tests.count }
    }
    // Tests as they were measured, the loads of each from small to large.
    let loads = found.keys.sorted { a, b in a.what == b.what ? a < b : (tests[a.what] ?? 0) < (tests[b.what] ?? 0) }
    return loads.map { load in
      let entrants = configurations.order.compactMap { label in
        found[load]?[label].map { Entrant(label: label, lines: $0) }
      }
      return Contest(load: load, entrants: entrants)
    }
  }
}

/// How much those answer that fell behind somewhere.
struct Limits {
  private struct Limit {
    /// The least that was too much.
    var target = Double.infinity
    var rate = 0.0
  }

  private var limits: [Load: [String: Limit]] = [:]

  init(_ contests: [Contest]) {
    for contest in contests {
      for entrant in contest.entrants where entrant.fellBehind {
        var limit = limits[contest.load.kind]?[entrant.label] ?? Limit()
        limit.target = min(limit.target, contest.load.target ?? .infinity)
        limit.rate = max(limit.rate, entrant.series(.rate)?.value ?? 0)
        limits[contest.load.kind, default: [:]][entrant.label] = limit
      }
    }
  }

  /// Who was not measured under this load, because less was too much.
  func absent(_ contest: Contest) -> [String] {
    let others = (limits[contest.load.kind] ?? [:]).filter { $0.value.target < contest.load.target ?? 0 }
    return others.keys.filter { label in !contest.entrants.contains { $0.label == label } }.sorted()
  }

  func text(_ load: Load, _ label: String) -> String {
    "saturated at \(readable(limits[load.kind]?[label]?.rate ?? 0))/s"
  }
}
