// Each figure of each test that two sides share, and what follows from all of them.
import Foundation

struct Comparison {
  struct Rules {
    let figures: [Figure]
    /// The largest relative change that is ignored.
    let threshold: Double
    let alpha: Double
  }

  fileprivate struct Row {
    let cell: Cell
    let name: String
    let figure: Figure
    let old: Series
    let new: Series
    let difference: Difference
    var verdict = Verdict.unclear
    /// The smallest change that would have been sure.
    var detectable = 1.0

    /// How many times worse; below 1 where it is better.
    var loss: Double { figure == .rate ? 1 / difference.ratio : difference.ratio }
  }

  private static let rowsMax = 20
  private let rows: [Row]
  /// Why nobody can tell.
  private let doubt: String?
  /// Results with errors, and client-bound ones.
  private let caveats: [String]

  init(old: ResultFile, new: ResultFile, rules: Rules) throws {
    let shared = Set(old.entrants.keys).intersection(new.entrants.keys)
    let mismatch = Self.consistencyMismatch(old, new)
    if shared.isEmpty { throw BenchError(mismatch ?? "the files have no test in common") }
    if old.hosts != new.hosts {
      throw BenchError("the files come from different machines: measure both runs on one machine")
    }
    let names = LoadNames(shared.map(\.load))
    let tests = Dictionary(grouping: shared) { cell in
      var test = cell
      test.load = cell.load.test
      return test
    }
    // A change of the program shows under every load. Over all of a test's loads there is less noise, and there are fewer figures
    // to correct for; single loads are looked at besides, for what only one of them shows.
    let whole = tests.flatMap { test, cells in
      let name =
        cells.count == 1
        ? names[cells[0].load] : names[test.load] + (test.load["loop"] == "open" ? ", all rates" : ", all loads")
      return Self.rows(cells, name, old, new, rules)
    }
    let single = tests.values.filter { $0.count > 1 }.joined().flatMap {
      Self.rows([$0], names[$0.load], old, new, rules)
    }
    if whole.isEmpty && single.isEmpty {
      throw BenchError("fewer than 3 repetitions have these metrics: run again with --reps 10, or change --metrics")
    }
    let looks = single.isEmpty ? 1.0 : 2
    rows = (Self.judged(whole, looks, rules) + Self.judged(single, looks, rules)).sorted {
      ($0.rank, $1.loss, $0.title, $0.figure.key) < ($1.rank, $0.loss, $1.title, $1.figure.key)
    }
    let drifted = rows.first { row in
      row.verdict == .sure && !row.cell.isSubject && old.programs[row.cell.label] == new.programs[row.cell.label]
    }
    doubt = mismatch ?? drifted.map { "\($0.title) changed although its binary did not: the machine's speed differed" }
    caveats = shared.flatMap { cell in
      [("before", old), ("after", new)].compactMap { side, file -> String? in
        guard let entrant = file.entrants[cell], !entrant.caveats.isEmpty else { return nil }
        return "\(names[cell.load]), \(cell.label.harmless), \(side): \(entrant.caveats.joined(separator: ", "))"
          + (entrant.isClientBound ? "; raise client-threads" : "")
      }
    }.sorted()
  }

  /// The default consistency of gRPC reads changed after 0.2.0. Skipping such results would hide a regression.
  private static func consistencyMismatch(_ old: ResultFile, _ new: ResultFile) -> String? {
    let added = new.entrants.keys.filter { old.entrants[$0] == nil }
    return old.entrants.keys.filter { new.entrants[$0] == nil }.flatMap { before in
      added.compactMap { after -> String? in
        var same = before
        same.reads = after.reads
        guard same == after else { return nil }
        return
          ("\(before.label) has \(before.reads) reads before and \(after.reads) reads after; "
          + "measure again with --reads \(before.reads), or select other results with --filter").harmless
      }
    }.min()
  }

  /// A row for each figure, of the geometric mean over the cells.
  private static func rows(_ cells: [Cell], _ name: String, _ old: ResultFile, _ new: ResultFile, _ rules: Rules)
    -> [Row]
  {
    rules.figures.compactMap { figure in
      let pairs = cells.map { cell in
        [old, new].compactMap { $0.entrants[cell]?.series(figure, allowsGaps: true) }.filter { $0.values.count > 2 }
      }.filter { $0.count == 2 }
      guard let before = Series.mean(of: pairs.map { $0[0] }), let after = Series.mean(of: pairs.map { $0[1] }),
        let difference = after.difference(from: before, alpha: rules.alpha)
      else { return nil }
      return Row(cell: cells[0], name: name, figure: figure, old: before, new: after, difference: difference)
    }
  }

  /// `looks`: looking twice finds twice as many differences where there are none.
  private static func judged(_ rows: [Row], _ looks: Double, _ rules: Rules) -> [Row] {
    zip(rows, holm(rows.map(\.difference.p))).map { row, corrected in
      var row = row
      row.verdict = Verdict(
        row.difference, corrected: min(1, looks * corrected), threshold: rules.threshold, alpha: rules.alpha)
      row.detectable = max(1 + rules.threshold, row.difference.detectable(rules.alpha / looks / Double(rows.count)))
      return row
    }
  }

  var code: Int32 {
    if doubt != nil { return 2 }
    return rows.contains { $0.isWorse } ? 1 : 0
  }

  /// Every figure, changed or not.
  var table: ResultTable { ResultTable(rows: rows.map(\.cells)) }

  var text: String {
    // A large change that is not significant is listed too: it may be a stall.
    let listed = rows.filter { $0.verdict != .unclear }
    let more = listed.count > Self.rowsMax ? ["and \(listed.count - Self.rowsMax) more"] : []
    return (listed.prefix(Self.rowsMax).map(\.text) + more + notes).joined(separator: "\n")
  }

  var notes: [String] {
    var lines = caveats.map { "! " + $0 }
    lines.append(
      "\(rows.count) metrics, \(rows.count(where: \.verdict.isChange)) changed, \(rows.count(where: \.isWorse)) significantly worse"
    )
    let seen = rows.map(\.detectable).sorted()
    if let least = seen.first, let most = seen.last {
      lines.append(
        "smallest detectable change: \(Self.factor(least)) in the steadiest metric, \(Self.factor(most)) in the noisiest"
      )
    }
    if let doubt { lines.append("no verdict: \(doubt)") }
    return lines
  }

  fileprivate static func factor(_ value: Double) -> String {
    value >= 100 ? "more than 100×" : JSONLine.figure((value * 100).rounded() / 100) + "×"
  }
}

extension Comparison.Row {
  fileprivate var title: String { name + ", " + cell.label.harmless }
  fileprivate var isWorse: Bool { cell.isSubject && verdict == .sure && loss > 1 }
  /// What counts most stands first.
  fileprivate var rank: Int { isWorse ? 0 : verdict == .sure ? 1 : verdict == .likely ? 2 : 3 }

  private var word: String { (verdict == .unclear ? "" : loss > 1 ? "worse, " : "better, ") + verdict.rawValue }

  fileprivate var text: String {
    let range = difference.interval
    let medians = [old, new].compactMap(\.repetitionMedian).map(figure.text)
    return padded(title + " ", -44) + padded(figure.key, -6) + padded(figure.text(old.value), 10) + " → "
      + padded(figure.text(new.value), -11) + Comparison.factor(difference.ratio)
      + " [\(Comparison.factor(range.lowerBound)) … \(Comparison.factor(range.upperBound))]  " + word
      + (medians.count == 2 ? "  (median of repetitions \(medians[0]) → \(medians[1]))" : "")
  }

  fileprivate var cells: ResultTable.Row {
    let figures: ResultTable.Row = [
      .text("load", name), .text("metric", figure.key.lowercased()), .text("configuration", cell.label.harmless),
      .number("before", old.value, figure.text), .number("after", new.value, figure.text), .data("unit", figure.unit),
      .number("median_of_repetitions_before", old.repetitionMedian, figure.text),
      .number("median_of_repetitions_after", new.repetitionMedian, figure.text),
      .number("ratio", difference.ratio, times),
    ]
    return figures + ResultTable.Cell.interval(difference.interval) + [.text("verdict", word)]
  }
}
