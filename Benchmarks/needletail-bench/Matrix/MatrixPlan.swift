// The planned measurements of a matrix, and the check against its time budget.
import BenchDrivers
import Foundation

struct MatrixPlan {
  let seconds: Double
  /// Each configuration with its effective settings.
  let configurations: [String]
  let datasets: [Dataset]
  private var loads: [(text: String, measurements: Int)] = []

  init(seconds: Double, configurations: [String], datasets: [Dataset]) {
    (self.seconds, self.configurations, self.datasets) = (seconds, configurations, datasets)
  }

  /// Consecutive entries with the same text are merged.
  mutating func add(_ text: String, measurements: Int) {
    if loads.last?.text == text {
      loads[loads.count - 1].measurements += measurements
    } else {
      loads.append((text, measurements))
    }
  }

  var text: String {
    let total = loads.reduce(0) { $0 + $1.measurements }
    var lines = [counted("\(configurations.count)", "configuration") + ":"] + configurations.map { "  " + $0 }
    lines += ["records:"] + datasets.map { "  " + $0.summary }
    lines += ["measurements:"] + loads.map { padded("\($0.measurements)", 6) + "  " + $0.text }
    return (lines + ["\(total) measurements, about \(readable(seconds: seconds))"]).joined(separator: "\n")
  }
}

extension Suite {
  /// Rejects a matrix that exceeds its time budget, and suggests settings that fit.
  func checkBudget() throws {
    let needed = plan.seconds
    guard let budget = matrix.budget, needed > budget else { return }
    let fewer = stride(from: matrix.repetitions - 1, to: 0, by: -1).first { count in
      var smaller = self
      smaller.matrix.limit(repetitions: count)
      return smaller.plan.seconds <= budget
    }
    let minutes = Int((needed / 60).rounded(.up))
    throw BenchError(
      "\(matrix.name) takes about \(readable(seconds: needed)), but its budget is \(readable(seconds: budget)). "
        + (fewer.map { "Use --reps \($0) or " } ?? "Not even one repetition fits. Use ")
        + "--budget \(minutes)m")
  }
}
