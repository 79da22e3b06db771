// The significance of a difference, in words.

enum Verdict: String {
  case sure, likely
  case unclear = "too close to call"
  /// The values are far apart, but the repetitions disagree, as they do after a single stall.
  case noisy = "not significant"

  var isChange: Bool { self == .sure || self == .likely }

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
