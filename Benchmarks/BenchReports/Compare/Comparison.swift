// Compares each metric of each test that two result sets share, and derives the overall verdict.
import BenchDrivers
import Foundation

struct Comparison {
  struct Rules {
    let figures: [Metric]
    /// The largest relative change that is ignored.
    let threshold: Double
    let alpha: Double

    static let usual = Rules(figures: [.rate, .capacity, .p50, .p99, .cpu], threshold: 0.05, alpha: 0.05)
  }

  fileprivate struct Row {
    let cell: Cell
    let name: String
    let figure: Metric
    let old: Series
    let new: Series
    let difference: Difference
    var verdict = Verdict.unclear
    /// The smallest change that would have been significant.
    var detectable = 1.0

    /// The slowdown factor; below 1 for an improvement.
    var loss: Double { figure.isRate ? 1 / difference.ratio : difference.ratio }
  }

  private static let rowsMax = 20
  let heading: String
  private let rows: [Row]
  /// The reason why no verdict is possible, if there is one.
  private let noVerdictReason: String?
  /// Warnings about individual results, such as errors or a withheld verdict.
  private let caveats: [String]
  /// Regressions that leave no value to compare.
  private let collapses: [String]
  private let hasWithheld: Bool

  init(old: ResultFile, new: ResultFile, rules: Rules) throws {
    let shared = Set(old.participants.keys).intersection(new.participants.keys)
    let coverage = Coverage(old: old, new: new)
    let mismatch = Self.consistencyMismatch(old, new) ?? coverage.gap
    if shared.isEmpty {
      throw BenchError(mismatch ?? (["the files have no test in common"] + coverage.warnings).joined(separator: "\n"))
    }
    if old.hosts != new.hosts {
      throw BenchError("the files come from different machines: measure both runs on one machine")
    }
    heading = sharedConditions(of: shared.flatMap { [old.participants[$0], new.participants[$0]].compactMap { $0 } })
    let names = LoadNames(shared.map(\.load))
    let tests = Dictionary(grouping: shared) { cell in
      var test = cell
      test.load = cell.load.test
      return test
    }
    // A change of the binary usually affects every load. The mean over a test's loads has less noise, and needs a
    // correction for fewer comparisons. Single loads are tested as well, to detect a change that affects only one.
    let whole = tests.flatMap { test, cells in
      let name =
        cells.count == 1
        ? names[cells[0].load] : names[test.load] + (test.load["loop"] == "open" ? ", all rates" : ", all loads")
      return Self.rows(cells, name, old, new, rules)
    }
    let single = tests.values.filter { $0.count > 1 }.joined().flatMap {
      Self.rows([$0], names[$0.load], old, new, rules)
    }
    let withheld = shared.flatMap { Self.withheld($0, names[$0.load], old, new, rules) }.sorted()
    hasWithheld = !withheld.isEmpty
    collapses = shared.flatMap { cell in
      coverage.newFailures(cell, judgesCapacity: rules.figures.contains(.capacity)).map {
        "\(names[cell.load]), \(cell.label.sanitized): worse, \($0)"
      }
    }.sorted()
    if whole.isEmpty && single.isEmpty && collapses.isEmpty {
      throw BenchError(
        coverage.gap ?? withheld.first
          ?? "fewer than 3 repetitions have these metrics: run again with --reps 10, or change --metrics")
    }
    let looks = single.isEmpty ? 1.0 : 2
    rows = (Self.withVerdicts(whole, looks, rules) + Self.withVerdicts(single, looks, rules)).sorted {
      ($0.rank, $1.loss, $0.title, $0.figure.key) < ($1.rank, $0.loss, $1.title, $1.figure.key)
    }
    let drifted = rows.first { row in
      row.verdict == .sure && !row.cell.isSubject && old.programs[row.cell.label] == new.programs[row.cell.label]
    }
    noVerdictReason =
      mismatch ?? drifted.map { "\($0.title) changed although its binary did not: the machine's speed differed" }
    caveats =
      coverage.warnings + withheld
      + shared.filter { $0.load["operation"].isEmpty || !shared.map(\.load).contains($0.load.whole) }.flatMap { cell in
        [("before", old), ("after", new)].compactMap { side, file -> String? in
          guard let participant = file.participants[cell], !participant.caveats.isEmpty else { return nil }
          return "\(names[cell.load]), \(cell.label.sanitized), \(side): \(participant.caveats.joined(separator: ", "))"
            + (participant.isClientBound ? "; raise client-threads" : "")
        }
      }.sorted()
  }

  /// Describes a result whose read consistency differs between the files, if there is one. Silently skipping such
  /// results would hide a regression.
  private static func consistencyMismatch(_ old: ResultFile, _ new: ResultFile) -> String? {
    let added = new.participants.keys.filter { old.participants[$0] == nil }
    return old.participants.keys.filter { new.participants[$0] == nil }.flatMap { before in
      added.compactMap { after -> String? in
        var same = before
        same.reads = after.reads
        guard same == after else { return nil }
        return
          ("\(before.label) has \(before.reads) reads before and \(after.reads) reads after; "
          + "measure again with --reads \(before.reads), or select other results with --filter").sanitized
      }
    }.min()
  }

  /// The reasons why metrics that both sides measured are not compared.
  private static func withheld(_ cell: Cell, _ name: String, _ old: ResultFile, _ new: ResultFile, _ rules: Rules)
    -> [String]
  {
    let clientBound =
      rules.figures.contains(.rate) && cell.load["operation"].isEmpty && hidesRate(cell, old, new)
      ? ["\(name), \(cell.label.sanitized): no verdict on rate: the client was the limit"] : []
    return clientBound
      + [("before", old), ("after", new)].flatMap { side, file -> [String] in
        guard let participant = file.participants[cell] else { return [] }
        let paused = rules.figures.filter { participant.series($0, allowsGaps: true)?.isPaused == true }
        let few =
          participant.lines.count < 3 ? ["not compared: fewer than 3 repetitions; run again with --reps 10"] : []
        let reasons =
          few + paused.map { "no verdict on \($0.key): pauses of the machine could explain it" }
          + (participant.failedSearches > 0
            ? ["no rate meets the limit" + participant.share(participant.failedSearches)] : [])
        return reasons.map { "\(name), \(cell.label.sanitized), \(side): \($0)" }
      }
  }

  /// A client-bound rate is a lower bound of the server's. It proves a change only if the other rate is lower still, and
  /// is the server's own.
  private static func hidesRate(_ cell: Cell, _ old: ResultFile, _ new: ResultFile) -> Bool {
    let sides = [old, new].compactMap { $0.participants[cell] }.compactMap { side in
      side.series(.rate, allowsGaps: true).map { (rate: $0.value, isClientBound: side.isClientBound) }
    }
    return sides.contains { side in side.isClientBound && sides.allSatisfy { side.rate <= $0.rate } }
  }

  /// One row for each metric, with the geometric mean over the cells.
  private static func rows(_ cells: [Cell], _ name: String, _ old: ResultFile, _ new: ResultFile, _ rules: Rules)
    -> [Row]
  {
    // Skip the rate of a single operation, because it is a fixed share of the whole load's rate.
    rules.figures.filter { $0 != .rate || cells[0].load["operation"].isEmpty }.compactMap { figure in
      let pairs = cells.filter { figure != .rate || !hidesRate($0, old, new) }.map { cell in
        [old, new].compactMap { $0.participants[cell]?.series(figure, allowsGaps: true) }.filter {
          $0.values.count > 2 && !$0.isPaused
        }
      }.filter { $0.count == 2 }
      guard let before = Series.mean(of: pairs.map { $0[0] }), let after = Series.mean(of: pairs.map { $0[1] }),
        let difference = after.difference(from: before, alpha: rules.alpha)
      else { return nil }
      return Row(cell: cells[0], name: name, figure: figure, old: before, new: after, difference: difference)
    }
  }

  /// `looks` is the number of test families. The p-values are multiplied by it, because each adds false positives.
  private static func withVerdicts(_ rows: [Row], _ looks: Double, _ rules: Rules) -> [Row] {
    zip(rows, holm(rows.map(\.difference.p))).map { row, corrected in
      var row = row
      row.verdict = Verdict(
        row.difference, corrected: min(1, looks * corrected), threshold: rules.threshold, alpha: rules.alpha)
      row.detectable = max(1 + rules.threshold, row.difference.detectable(rules.alpha / looks / Double(rows.count)))
      return row
    }
  }

  var code: Int32 {
    if noVerdictReason != nil { return 2 }
    return !collapses.isEmpty || rows.contains { $0.isWorse } ? 1 : 0
  }

  /// Every metric, changed or not.
  var table: ResultTable { ResultTable(rows: rows.map(\.cells)) }

  var text: String {
    // A large change that is not significant is listed too: it may be a stall.
    let listed = rows.filter { $0.verdict != .unclear }
    let more = listed.count > Self.rowsMax ? ["and \(listed.count - Self.rowsMax) more"] : []
    return ([heading] + listed.prefix(Self.rowsMax).map(\.text) + more + notes).joined(separator: "\n")
  }

  var notes: [String] {
    var lines = collapses + caveats.map { "! " + $0 }
    lines.append(
      "\(rows.count) metrics, \(rows.count { $0.verdict == .sure }) changed, \(rows.count(where: \.isWorse)) significantly worse"
    )
    let seen = rows.map(\.detectable).sorted()
    if let least = seen.first, let most = seen.last {
      lines.append(
        "smallest detectable change: \(Self.factor(least)) in the steadiest metric, \(Self.factor(most)) in the noisiest"
      )
    }
    if let noVerdictReason { lines.append("no verdict: \(noVerdictReason)") }
    return lines
  }

  /// Whether the new binary is slower, as clauses of a sentence.
  var answer: [String] {
    if let noVerdictReason { return [Self.noAnswer(noVerdictReason)] }
    if let collapse = collapses.first { return ["The new version fails where the old one did not (\(collapse))"] }
    let changed = rows.filter { $0.cell.isSubject && $0.verdict == .sure }
    if let worst = changed.first, worst.isWorse {
      let count = changed.count(where: \.isWorse)
      return ["The new version is significantly slower: \(worst.change)"]
        + (count > 1 ? ["that is the largest of \(count) regressions"] : [])
    }
    let unsure = rows.first { $0.verdict == .noisy && $0.loss > 1 }
    let best = changed.min { $0.loss < $1.loss }
    let detectable = Self.factor(rows.map(\.detectable).max() ?? 1)
    return [
      best.map { "The new version is significantly faster: \($0.change)" }
        ?? "The new version is not significantly slower",
      unsure.map { "\($0.change), which is not significant" }
        ?? (best == nil ? "a change of \(detectable) would have been significant" : "nothing is significantly slower"),
    ] + (hasWithheld ? ["some metrics have no verdict"] : [])
  }

  static func noAnswer(_ reason: String) -> String {
    "There is no verdict on whether the new version is slower (\(reason.sanitized))"
  }

  fileprivate static func factor(_ value: Double) -> String {
    value >= 100 ? "more than 100×" : JSONLine.figure((value * 100).rounded() / 100) + "×"
  }
}

extension Comparison.Row {
  fileprivate var title: String { name + ", " + cell.label.sanitized }
  fileprivate var isWorse: Bool { cell.isSubject && verdict == .sure && loss > 1 }
  /// The sort key: significant regressions come first.
  fileprivate var rank: Int { isWorse ? 0 : verdict == .sure ? 1 : verdict == .noisy ? 2 : 3 }

  private var word: String { (verdict != .sure ? "" : loss > 1 ? "worse, " : "better, ") + verdict.rawValue }

  /// `the throughput of c for get went from 2 M/s to 1.6 M/s (0.8×)`
  fileprivate var change: String {
    "the \(figure.menuName) of \(cell.label.sanitized) for \(name) went from \(figure.text(old.value)) to "
      + "\(figure.text(new.value)) (\(Comparison.factor(difference.ratio)))"
  }

  fileprivate var text: String {
    let range = difference.interval()
    let medians = [old, new].compactMap(\.repetitionMedian).map(figure.text)
    return padded(title + " ", -44) + padded(figure.key + " ", -6) + padded(figure.text(old.value), 10) + " → "
      + padded(figure.text(new.value), -11) + Comparison.factor(difference.ratio)
      + " [\(Comparison.factor(range.lowerBound)) … \(Comparison.factor(range.upperBound))]  " + word
      + (medians.count == 2 ? "  (median of repetitions \(medians[0]) → \(medians[1]))" : "")
  }

  fileprivate var cells: ResultTable.Row {
    let figures: ResultTable.Row = [
      .text("load", name), .text("metric", figure.key.lowercased()), .text("configuration", cell.label.sanitized),
      .number("before", old.value, figure.text), .number("after", new.value, figure.text), .data("unit", figure.unit),
      .number("median_of_repetitions_before", old.repetitionMedian, figure.text),
      .number("median_of_repetitions_after", new.repetitionMedian, figure.text),
      .number("ratio", difference.ratio, times),
    ]
    return figures + ResultTable.Cell.interval(difference.interval()) + [
      .text("verdict", word), .data("operation", cell.load["operation"].sanitized),
    ]
  }
}
