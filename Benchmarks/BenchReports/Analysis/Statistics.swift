// Significance tests. The sampling unit is the repetition, because the requests of one repetition are not independent.
import BenchDrivers
import Foundation

/// Compares two samples of a time or a rate. Their ratio is what matters, so the test uses logarithms.
struct Difference {
  /// The new printed value divided by the old one.
  let ratio: Double
  /// The bootstrap interval of `ratio`. It is computed on demand, because most verdicts do not need it.
  let interval: () -> ClosedRange<Double>
  /// The two-sided p-value of Student's t-test.
  let p: Double
  /// The repetitions' mean moved the same way as `ratio`.
  let isConsistent: Bool
  /// The smallest ratio above 1 that would be significant at the given level.
  let detectable: (Double) -> Double

  /// `isPaired` means that one run interleaved both sides. Nil if a side has fewer than 3 repetitions.
  init?(old: [Double], new: [Double], isPaired: Bool, ratio: Double, interval: @escaping () -> ClosedRange<Double>) {
    guard old.count >= 3, new.count >= 3 else { return nil }
    let (a, b) = (old.map { log($0) }, new.map { log($0) })
    let (variance, freedom): (Double, Double)
    if isPaired {
      let shifts = zip(a, b).map { $1 - $0 }
      (variance, freedom) = (Self.variance(shifts) / Double(a.count), Double(a.count - 1))
    } else {
      let (va, vb) = (Self.variance(a) / Double(a.count), Self.variance(b) / Double(b.count))
      let parts = va * va / Double(a.count - 1) + vb * vb / Double(b.count - 1)
      (variance, freedom) = (va + vb, max(1, (va + vb) * (va + vb) / max(1e-300, parts)))
    }
    (self.ratio, self.interval) = (ratio, interval)
    let shift = Self.mean(b) - Self.mean(a)
    isConsistent = shift * log(ratio) > 0
    // Results have four significant digits, so the standard error cannot be assumed to be smaller than that.
    let error = max(variance.squareRoot(), 1e-4)
    let student = StudentT(freedom: freedom)
    p = student.beyond(abs(shift) / error)
    detectable = { exp(student.quantile($0) * error) }
  }

  private static func mean(_ values: [Double]) -> Double { values.reduce(0, +) / Double(values.count) }

  private static func variance(_ values: [Double]) -> Double {
    let mean = mean(values)
    return values.reduce(0) { $0 + ($1 - mean) * ($1 - mean) } / Double(values.count - 1)
  }
}

/// Applies `estimate` to 2,000 resamples. The seed is fixed, so two samples of equal size draw the same positions, and
/// their estimates can be compared pairwise.
func bootstrap(_ sample: [Int], _ estimate: ([Int]) -> Double) -> [Double] {
  var rng = Rng(seed: 2_000)
  return (0..<2_000).map { _ in estimate(sample.map { _ in sample[Int(rng.below(UInt64(sample.count)))] }) }
}

/// The range of the draws without the most extreme fraction `alpha`.
func central(_ draws: [Double], alpha: Double = 0.05) -> ClosedRange<Double> {
  let sorted = draws.sorted()
  let outside = Int(Double(draws.count) * alpha / 2)
  return sorted[outside]...sorted[draws.count - 1 - outside]
}

/// Student's t-distribution.
struct StudentT {
  let freedom: Double

  /// The two-sided tail probability of `t`.
  func beyond(_ t: Double) -> Double { Self.incompleteBeta(freedom / (freedom + t * t), freedom / 2, 0.5) }

  /// The inverse of `beyond`.
  func quantile(_ chance: Double) -> Double {
    var (low, high) = (0.0, 1e6)
    for _ in 0..<100 {
      let middle = (low + high) / 2
      if beyond(middle) > chance { low = middle } else { high = middle }
    }
    return high
  }

  /// The regularized incomplete beta function, evaluated as a continued fraction by Lentz's method.
  private static func incompleteBeta(_ x: Double, _ a: Double, _ b: Double) -> Double {
    if x <= 0 { return 0 }
    if x >= 1 { return 1 }
    if x > (a + 1) / (a + b + 2) { return 1 - incompleteBeta(1 - x, b, a) }
    let scale = lgamma(a + b) - lgamma(a) - lgamma(b)
    let front = exp(scale + a * log(x) + b * log(1 - x)) / a
    let tiny = 1e-300
    var c = 1.0
    var d = 1 / max(tiny, 1 - (a + b) * x / (a + 1))
    var fraction = d
    for m in 1...300 {
      let n = Double(m)
      let place = a + 2 * n
      let even = n * (b - n) * x / ((place - 1) * place)
      let odd = -(a + n) * (a + b + n) * x / (place * (place + 1))
      for term in [even, odd] {
        d = 1 + term * d
        d = 1 / (abs(d) < tiny ? tiny : d)
        c = 1 + term / c
        if abs(c) < tiny { c = tiny }
        fraction *= c * d
      }
      if abs(c * d - 1) < 1e-12 { break }
    }
    return front * fraction
  }
}

/// Holm's correction of p-values for multiple comparisons.
func holm(_ chances: [Double]) -> [Double] {
  var corrected = chances
  var largest = 0.0
  for (rank, i) in chances.indices.sorted(by: { chances[$0] < chances[$1] }).enumerated() {
    largest = max(largest, min(1, chances[i] * Double(chances.count - rank)))
    corrected[i] = largest
  }
  return corrected
}
