// The table that ends a run: every configuration as a multiple of one, and which of these differences mean anything. Both were
// measured in turns, so a disturbance hit both: what counts is the ratio within each repetition.
import Foundation

enum Verdict: String {
  case sure, likely
  case unclear = "too close to call"
  /// The figures are far apart, but the repetitions disagree, as they do after a single stall.
  case noisy = "not significant"

  var isChange: Bool { self == .sure || self == .likely }

  /// Nothing behind a ratio that is sure.
  var mark: String {
    switch self {
    case .sure: ""
    case .likely: "?"
    case .unclear, .noisy: "~"
    }
  }

  init(_ difference: Difference, corrected: Double, threshold: Double = 0.05, alpha: Double = 0.05) {
    let factor = max(difference.ratio, 1 / difference.ratio)
    if factor <= 1 + threshold {
      self = .unclear
    } else if difference.isConsistent, corrected < alpha, !difference.interval.contains(1) {
      self = .sure
    } else if difference.isConsistent, difference.p < alpha || difference.isApart {
      self = .likely
    } else {
      self = factor > 1.25 ? .noisy : .unclear
    }
  }
}

struct Ratios {
  private struct Place: Hashable {
    let row: String
    let label: String
  }

  private var cells: [Place: String] = [:]
  /// What the marks mean, or why there are none.
  let legend: String

  /// `rates` of each row, by label, one for each repetition.
  init(to base: String, _ rates: [String: [String: [Double]]]) {
    var found: [(Place, Difference)] = []
    for (row, byLabel) in rates {
      let reference = byLabel[base] ?? []
      for (label, values) in byLabel {
        let ratio = median(values) / median(reference)
        cells[Place(row: row, label: label)] = JSONLine.figure((ratio * 100).rounded() / 100) + "×"
        if label != base, let old = Self.series(reference), let difference = Self.series(values)?.difference(from: old)
        {
          found.append((Place(row: row, label: label), difference))
        }
      }
    }
    let corrected = holm(found.map(\.1.p))
    for (i, (place, difference)) in found.enumerated() {
      cells[place, default: ""] += Verdict(difference, corrected: corrected[i]).mark
    }
    let isOne = rates.values.allSatisfy { $0.count < 2 }
    legend =
      isOne
      ? ""
      : found.isEmpty
        ? "fewer than 3 repetitions: no significance test"
        : "×? likely, ×~ too close to call; use --reps 10 for more confidence"
  }

  private static func series(_ values: [Double]) -> Series? {
    guard !values.isEmpty, values.allSatisfy({ $0 > 0 && $0.isFinite }) else { return nil }
    let turns = values.indices.map { Turn(run: "", rep: $0, nth: 0) }
    return Series(turns, values, isMerged: false) { drawn in median(drawn.map { values[$0] }) }
  }

  func cell(_ row: String, _ label: String) -> String { cells[Place(row: row, label: label)] ?? "" }
}
