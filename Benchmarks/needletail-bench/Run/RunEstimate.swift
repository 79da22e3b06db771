// Estimates the remaining time of a run. The planned durations are scaled by how long the finished parts took.
import BenchDrivers
import Foundation

final class RunEstimate {
  private let clock: () -> UInt64
  private let start: UInt64
  /// The planned seconds of all unfinished parts.
  private var left: Double
  private var expected = 0.0
  private var taken = 0.0
  private var excluded = 0.0
  /// The deadline of the last measurement, in seconds from the start. Nil without a time limit.
  private let budget: Double?

  init(expected seconds: Double, budget: Double? = nil, clock: @escaping () -> UInt64 = nanoseconds) {
    (left, self.clock, start) = (seconds, clock, clock())
    // Leave 2 % of the budget for stopping the servers.
    self.budget = budget.map { $0 * 0.98 }
  }

  var elapsed: Double { Double(clock() &- start) / 1e9 }

  /// Adds planned time, or removes it if `seconds` is negative.
  func expect(_ seconds: Double) { left = max(0, left + seconds) }

  /// Records that a part with a planned duration of `seconds` has finished.
  func finish(_ seconds: Double, took: Double) {
    left = max(0, left - seconds)
    expected += seconds
    taken += max(0, took - exchange(&excluded, with: 0))
  }

  /// Runs unplanned work within a part, whose duration says nothing about the other parts.
  func excluding(_ body: () throws -> Void) rethrows {
    let before = elapsed
    try body()
    excluded += elapsed - before
  }

  /// The ratio of actual to planned time. The added 10 s damp it while few parts have finished.
  private var slowness: Double { (taken + 10) / (expected + 10) }

  var remaining: Double { left * slowness }

  /// Whether `seconds` of extra work fit into the budget in addition to the remaining parts. The remaining parts get a
  /// margin of 15 %, because the last ones often take longest.
  func fitsBudget(besides seconds: Double) -> Bool { budget.map { elapsed + remaining * 1.15 + seconds < $0 } ?? true }
  func fitsBudget(for seconds: Double) -> Bool { budget.map { elapsed + seconds * slowness < $0 } ?? true }

  /// `7:20 left`
  var text: String {
    let seconds = Int(remaining.rounded(.up))
    let digits = String(seconds % 60)
    return "\(seconds / 60):\(digits.count < 2 ? "0" : "")\(digits) left"
  }
}

/// Formats 510 as `8.5 minutes`, and 42 as `42 seconds`.
func readable(seconds: Double) -> String {
  if seconds < 100 { return "\(Int(seconds.rounded(.up))) seconds" }
  return JSONLine.figure((seconds / 6).rounded() / 10) + " minutes"
}
