// The significance of a difference, in words.

enum Verdict: String {
  /// The only verdict that says which side is better.
  case sure
  case unclear = "too close to call"
  /// Worth more repetitions: the values are far apart, as after a single stall, or the test passes only before the
  /// correction for multiple comparisons.
  case noisy = "not significant"

  init(_ difference: Difference, corrected: Double, threshold: Double = 0.05, alpha: Double = 0.05) {
    let factor = max(difference.ratio, 1 / difference.ratio)
    if factor <= 1 + threshold {
      self = .unclear
    } else if difference.isConsistent, corrected < alpha, !difference.interval().contains(1) {
      self = .sure
    } else {
      self = factor > 1.25 || difference.p < alpha ? .noisy : .unclear
    }
  }
}
