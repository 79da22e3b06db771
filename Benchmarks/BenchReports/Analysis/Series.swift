// One metric of one configuration over all repetitions.
import BenchDrivers
import Foundation

package final class Series {
  let turns: [RepetitionID]
  /// One value per repetition. Significance tests use these, because the requests of a repetition are not independent.
  package let values: [Double]
  /// Whether `value` comes from merged histograms. If not, it is the median of the repetitions.
  let isMerged: Bool
  /// The value that is printed and ranked.
  package let value: Double
  /// Pauses of the machine could explain `value`, so it gets no verdict.
  package var isPaused = false
  /// Computes `value` from some of the repetitions, given by index.
  private let estimate: ([Int]) -> Double
  private lazy var drawn = bootstrap(Array(turns.indices), estimate)

  init(_ turns: [RepetitionID], _ values: [Double], isMerged: Bool, estimate: @escaping ([Int]) -> Double) {
    (self.turns, self.values, self.isMerged, self.estimate) = (turns, values, isMerged, estimate)
    value = estimate(Array(turns.indices))
  }

  /// The geometric mean over several loads. It uses only the repetitions that all loads have.
  static func mean(of loads: [Series]) -> Series? {
    if loads.count < 2 { return loads.first }
    let turns = loads[0].turns.filter { turn in loads.allSatisfy { $0.turns.contains(turn) } }
    if turns.isEmpty { return nil }
    let parts = loads.map { $0.only(turns) }
    func mean(_ value: (Series) -> Double) -> Double {
      exp(parts.reduce(0) { $0 + log(value($1)) } / Double(parts.count))
    }
    let values = turns.indices.map { i in mean { $0.values[i] } }
    let isMerged = parts.allSatisfy(\.isMerged)
    return Series(turns, values, isMerged: isMerged) { drawn in
      isMerged ? mean { $0.estimate(drawn) } : median(drawn.map { values[$0] })
    }
  }

  /// The median of the repetitions. Nil if `value` is already that median.
  var repetitionMedian: Double? { isMerged ? median(values) : nil }

  /// The 95 % bootstrap interval of `value`, or the measured range with fewer than 5 repetitions.
  package var range: ClosedRange<Double> { values.count < 5 ? Self.range(values + [value]) : central(drawn) }

  /// The ratio to `other` and its significance. Nil with fewer than 3 repetitions, or if either series `isPaused`.
  func difference(from other: Series, alpha: Double = 0.05) -> Difference? {
    if isPaused || other.isPaused { return nil }
    let shared = turns.filter(other.turns.contains)
    let isPaired = shared.count >= 3
    let (old, new) = isPaired ? (other.only(shared), only(shared)) : (other, self)
    return Difference(old: old.values, new: new.values, isPaired: isPaired, ratio: value / other.value) {
      // `bootstrap` has a fixed seed, so both sides draw the same indices. For unpaired samples, reverse one side's
      // draws to make them independent.
      central(zip(old.drawn, isPaired ? new.drawn : new.drawn.reversed()).map { $1 / $0 }, alpha: alpha)
    }
  }

  /// The interval of the ratio to `other`, by the same rule as `range`.
  func ratios(to other: Series) -> ClosedRange<Double> {
    if values.count >= 5, other.values.count >= 5, let found = difference(from: other) { return found.interval() }
    let shared = turns.filter(other.turns.contains)
    let all =
      shared.isEmpty
      ? other.values.flatMap { old in values.map { $0 / old } }
      : zip(only(shared).values, other.only(shared).values).map { $0 / $1 }
    return Self.range(all + [value / other.value])
  }

  private func only(_ shared: [RepetitionID]) -> Series {
    if shared == turns { return self }
    let indices = shared.compactMap { turns.firstIndex(of: $0) }
    return Series(shared, indices.map { values[$0] }, isMerged: isMerged) { [estimate] drawn in
      estimate(drawn.map { indices[$0] })
    }
  }

  private static func range(_ values: [Double]) -> ClosedRange<Double> { (values.min() ?? 1)...(values.max() ?? 1) }
}
