// Results of the checks of /livez and /readyz, for the metrics.
import NeedletailSystem

package final class HealthBoard: Sendable {
  package struct Check: Sendable {
    /// "livez" or "readyz".
    package let type: String
    package let name: String
    package fileprivate(set) var isHealthy = false
    package fileprivate(set) var successes: UInt64 = 0
    package fileprivate(set) var failures: UInt64 = 0
  }

  private let checks = Guarded<[Check]>([])

  /// The checks that have run.
  package var all: [Check] { checks.withLock { $0 } }

  /// `type` and `name` must come from a fixed set: each pair is kept.
  package func record(type: String, name: String, isHealthy: Bool) {
    checks.withLock { checks in
      let place = checks.firstIndex { $0.type == type && $0.name == name } ?? checks.count
      if place == checks.count { checks.append(Check(type: type, name: name)) }
      checks[place].isHealthy = isHealthy
      if isHealthy { checks[place].successes += 1 } else { checks[place].failures += 1 }
    }
  }
}
