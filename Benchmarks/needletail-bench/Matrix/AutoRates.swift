// Rates of an open loop where nobody named any: 1-2-5 steps around what a closed loop got from each server.

struct AutoRates {
  /// Requests a second of each configuration, by its label.
  let probes: [String: Double]
  let seconds: Double

  static func probe(_ workload: ServerWorkload) -> ServerLoad {
    ServerLoad(workload: workload, shape: LoadShape(connections: 16, depth: 16), repetitions: 1, seconds: 1)
  }

  /// How many there are before anybody knows.
  static let usual = 8

  /// From 1 % of the slowest to 120 % of the fastest; but a measurement should have a thousand requests where the slowest takes
  /// as many.
  var rates: [Double] {
    guard let slowest = probes.values.min(), let fastest = probes.values.max() else { return [] }
    let low = min(max(slowest / 100, 1_000 / seconds), slowest / 4)
    return Self.steps.filter { $0 >= low * 0.999 && $0 <= fastest * 1.2 }
  }

  private static let steps: [Double] = (0...6).flatMap { power in
    [1.0, 2, 5].map { step in (0..<power).reduce(step) { value, _ in value * 10 } }
  }

  /// Who would not be near to taking so many: each is asked for one step beyond what it can do, which shows that it can't.
  func without(at rate: Double) -> Set<String> {
    let before = rates.last { $0 < rate } ?? 0
    return Set(probes.filter { before >= $0.value * 1.2 }.keys)
  }
}
