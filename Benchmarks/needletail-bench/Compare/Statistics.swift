// Is it another value, or the same one on another day? The unit is the repetition: requests of one run share its luck.
import Foundation

/// Two samples of a figure that is a time or a rate: what counts is their ratio, so all is done on logarithms.
struct Difference {
  /// Of the printed figures, new by old.
  let ratio: Double
  /// The bootstrap interval of `ratio`.
  let interval: ClosedRange<Double>
  /// Student's test: how often equal programs would differ as much.
  let p: Double
  /// All repetitions of one side beyond all of the other.
  let isApart: Bool
  /// The repetitions' mean moved the same way as `ratio`.
  let isConsistent: Bool
  /// The smallest ratio above 1 that would have been found at the level given.
  let detectable: (Double) -> Double

  /// `isPaired`: one run interleaved both sides, so a disturbance hit both. Nil with fewer than 3 repetitions on a side.
  init?(old: [Double], new: [Double], isPaired: Bool, ratio: Double, interval: ClosedRange<Double>) {
    guard old.count >= 3, new.count >= 3 else { return nil }
    let (a, b) = (old.map { log($0) }, new.map { log($0) })
    let (variance, freedom): (Double, Double)
    if isPaired {
      let shifts = zip(a, b).map { $1 - $0 }
      (variance, freedom) = (Self.variance(shifts) / Double(a.count), Double(a.count - 1))
      isApart = shifts.allSatisfy { $0 > 0 } || shifts.allSatisfy { $0 < 0 }
    } else {
      let (va, vb) = (Self.variance(a) / Double(a.count), Self.variance(b) / Double(b.count))
      let parts = va * va / Double(a.count - 1) + vb * vb / Double(b.count - 1)
      (variance, freedom) = (va + vb, max(1, (va + vb) * (va + vb) / max(1e-300, parts)))
      isApart = (a.max() ?? 0) < (b.min() ?? 0) || (b.max() ?? 0) < (a.min() ?? 0)
    }
    (self.ratio, self.interval) = (ratio, interval)
    let shift = Self.mean(b) - Self.mean(a)
    isConsistent = shift * log(ratio) > 0
    // Figures have four digits: equal ones are not known to be more equal than that.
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

/// `estimate` of 2,000 resamples. The seed is fixed, so that samples of equal size are resampled in pairs.
func bootstrap(_ sample: [Int], _ estimate: ([Int]) -> Double) -> [Double] {
  var rng = Rng(seed: 2_000)
  return (0..<2_000).map { _ in estimate(sample.map { _ in sample[Int(rng.below(UInt64(sample.count)))] }) }
}

/// The range of all draws but the most extreme fraction `alpha`.
func central(_ draws: [Double], alpha: Double = 0.05) -> ClosedRange<Double> {
  let sorted = draws.sorted()
  let outside = Int(Double(draws.count) * alpha / 2)
  return sorted[outside]...sorted[draws.count - 1 - outside]
}

/// Student's distribution.
struct StudentT {
  let freedom: Double

  /// The chance of a value at least so far from 0, on either side.
  func beyond(_ t: Double) -> Double { Self.incompleteBeta(freedom / (freedom + t * t), freedom / 2, 0.5) }

  /// The value that is reached or passed with that chance.
  func quantile(_ chance: Double) -> Double {
    var (low, high) = (0.0, 1e6)
    for _ in 0..<100 {
      let middle = (low + high) / 2
      if beyond(middle) > chance { low = middle } else { high = middle }
    }
    return high
  }

  /// The regularised incomplete beta function by its continued fraction (Lentz's way).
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

/// Holm's correction: with many comparisons some would differ by chance.
func holm(_ chances: [Double]) -> [Double] {
  var corrected = chances
  var largest = 0.0
  for (rank, i) in chances.indices.sorted(by: { chances[$0] < chances[$1] }).enumerated() {
    largest = max(largest, min(1, chances[i] * Double(chances.count - rank)))
    corrected[i] = largest
  }
  return corrected
}
