// Who was measured under one load, and how its repetitions pair.
import Foundation

/// A repetition that several configurations had in common: what disturbed one disturbed all.
struct Turn: Hashable, Comparable {
  let run: String
  let rep: Int
  /// Of several lines that tell no difference.
  let nth: Int

  static func < (a: Turn, b: Turn) -> Bool { (a.run, a.rep, a.nth) < (b.run, b.rep, b.nth) }
}

struct Entrant {
  let label: String
  /// In the order of `turns`.
  let lines: [ResultLine]
  let turns: [Turn]
  /// Nil unless every repetition has a histogram.
  let latencies: MergedHistogram?

  init(label: String, lines: [ResultLine]) {
    var byTurn: [Turn: ResultLine] = [:]
    for line in lines {
      let rep = Int(exactly: line.fields.number("rep") ?? 0) ?? 0
      var nth = 0
      while byTurn[Turn(run: line.run, rep: rep, nth: nth)] != nil { nth += 1 }
      byTurn[Turn(run: line.run, rep: rep, nth: nth)] = line
    }
    self.label = label
    turns = byTurn.keys.sorted()
    self.lines = turns.compactMap { byTurn[$0] }
    latencies = MergedHistogram(self.lines.map { $0.fields.text("latency_hdr") })
  }

  /// Nil if a repetition lacks the figure, unless `allowsGaps`: the others would be a biased sample.
  func series(_ figure: Figure, allowsGaps: Bool = false) -> Series? {
    if let latencies, let slower = figure.slower {
      return figure == .maximum || latencies.value(slower: slower) != nil ? merged(figure, slower, latencies) : nil
    }
    let known = lines.indices.filter { figure.hasEnoughSamples(lines[$0].fields) }.compactMap { i in
      figure.value(lines[i].fields).map { (turn: turns[i], value: $0) }
    }
    guard !known.isEmpty, allowsGaps || known.count == lines.count else { return nil }
    return Series(known.map(\.turn), known.map(\.value), isMerged: false) { drawn in
      figure == .maximum ? drawn.map { known[$0].value }.max() ?? .nan : median(drawn.map { known[$0].value })
    }
  }

  private func merged(_ figure: Figure, _ slower: Double, _ latencies: MergedHistogram) -> Series {
    let used = lines.indices.filter { latencies.value(slower: 0, of: [$0]) != nil }
    func each(_ figure: Figure, _ slower: Double) -> [Double] {
      used.map { figure.value(lines[$0].fields) ?? latencies.value(slower: slower, of: [$0]) ?? .nan }
    }
    let maxima = each(.maximum, 0)
    return Series(used.map { turns[$0] }, each(figure, slower), isMerged: true) { drawn in
      // A bucket's middle can exceed the exact maximum.
      let maximum = drawn.reduce(0) { max($0, maxima[$1]) }
      return slower == 0 ? maximum : min(maximum, latencies.value(slower: slower, of: drawn.map { used[$0] }) ?? .nan)
    }
  }

  /// The number of saturated repetitions. Before schema 3, more than 3 % of requests without a response meant that.
  var behind: Int {
    lines.count { line in
      line.fields.flag("saturated")
        ?? ((line.fields.number("unanswered") ?? 0) > 0.03 * (line.fields.number("offered") ?? .infinity))
    }
  }

  var fellBehind: Bool { behind * 6 >= lines.count && behind > 0 }

  var isFloor: Bool { lines.contains { $0.fields.text("server") == "floor" } }

  var isClientBound: Bool { lines.contains { $0.fields.flag("client_bound") == true } }

  var errors: Double { lines.reduce(0) { $0 + max(0, $1.fields.number("errors") ?? 0) } }

  /// The consistency of its reads; empty where it does not apply.
  var reads: String {
    guard let fields = lines.first?.fields, fields.text("test") != "put", fields.text("suite") != "watch" else {
      return ""
    }
    return fields.text("reads").harmless
  }

  /// What limits the meaning of its results: `client-bound`, `3 errors`.
  var caveats: [String] {
    (isClientBound ? ["client-bound"] : []) + (errors > 0 ? [counted(JSONLine.figure(errors), "error")] : [])
  }
}
