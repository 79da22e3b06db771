// Chooses the rates of an open loop if the user names none: 1-2-5 steps around the servers' closed-loop throughput.
import BenchDrivers

struct AutoRates {
  /// The closed-loop requests per second of each configuration, by label.
  let probes: [String: Double]
  let seconds: Double

  static func probe(_ workload: ServerWorkload) -> ServerLoad {
    ServerLoad(workload: workload, shape: LoadShape(connections: 16, depth: 16), repetitions: 1, seconds: 1)
  }

  /// The assumed number of rates before the probes have run.
  static let usual = 8

  /// From 1 % of the slowest server's throughput to 120 % of the fastest's. The lower bound is raised to give 1,000
  /// requests per measurement, but to no more than a quarter of the slowest server's throughput.
  var rates: [Double] {
    guard let slowest = probes.values.min(), let fastest = probes.values.max() else { return [] }
    let low = min(max(slowest / 100, 1_000 / seconds), slowest / 4)
    return Self.steps.filter { $0 >= low * 0.999 && $0 <= fastest * 1.2 }
  }

  private static let steps: [Double] = (0...6).flatMap { power in
    [1.0, 2, 5].map { step in (0..<power).reduce(step) { value, _ in value * 10 } }
  }

  /// The configurations to skip at `rate`. Each is measured up to the first step at or above 120 % of its probe, which
  /// shows its saturation.
  func without(at rate: Double) -> Set<String> {
    let before = rates.last { $0 < rate } ?? 0
    return Set(probes.filter { before >= $0.value * 1.2 }.keys)
  }
}
