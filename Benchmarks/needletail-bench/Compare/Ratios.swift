// The ratios in the table at the end of a run: each configuration relative to a baseline, with its significance. The
// configurations are interleaved, so a disturbance affects all of them, and repetitions are compared in pairs.
import Foundation

enum Verdict: String {
  case sure, likely
  case unclear = "too close to call"
  /// The values are far apart, but the repetitions disagree, as they do after a single stall.
  case noisy = "not significant"

  var isChange: Bool { self == .sure || self == .likely }

  /// The suffix of a ratio. A significant ratio has none.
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
    } else if difference.isConsistent, difference.p < alpha || difference.isSeparated {
      self = .likely
    } else {
      self = factor > 1.25 ? .noisy : .unclear
    }
  }
}

struct Ratios {
  private struct CellKey: Hashable {
    let row: String
    let label: String
  }

  private var cells: [CellKey: String] = [:]
  /// Explains the marks, or why there are none.
  let legend: String

  /// `rates` is keyed by row and then by label, and has one value per repetition.
  init(to base: String, _ rates: [String: [String: [Double]]]) {
    var found: [(CellKey, Difference)] = []
    for (row, byLabel) in rates {
      let reference = byLabel[base] ?? []
      for (label, values) in byLabel {
        let ratio = median(values) / median(reference)
        cells[CellKey(row: row, label: label)] = JSONLine.figure((ratio * 100).rounded() / 100) + "×"
        if label != base, let old = Self.series(reference), let difference = Self.series(values)?.difference(from: old)
        {
          found.append((CellKey(row: row, label: label), difference))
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
    let turns = values.indices.map { RepetitionID(run: "", rep: $0, nth: 0) }
    return Series(turns, values, isMerged: false) { drawn in median(drawn.map { values[$0] }) }
  }

  func cell(_ row: String, _ label: String) -> String { cells[CellKey(row: row, label: label)] ?? "" }
}
