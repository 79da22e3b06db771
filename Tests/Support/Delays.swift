// For tests that must act before a real timer of the server expires, such as a lease or a handshake deadline.
import Synchronization
import Testing

/// Notices whether the machine has delayed a step of a test.
package final class DelayMeter: Sendable {
  private struct State {
    /// Set while a step runs.
    var deadline: ContinuousClock.Instant?
    var wasDelayed = false
    var hasExcusedFailure = false

    var isDelayed: Bool { wasDelayed || deadline.map { .now >= $0 } == true }
  }

  private let limit: Duration
  private let state = Mutex(State())

  private init(limit: Duration) { self.limit = limit }

  /// Runs a step that must finish within the limit for the test to be valid.
  package func step<Result>(_ body: () throws -> Result) rethrows -> Result {
    state.withLock { $0.deadline = .now + limit }
    defer { state.withLock { ($0.wasDelayed, $0.deadline) = ($0.isDelayed, nil) } }
    return try body()
  }

  /// Runs `test`, and repeats it if it fails after a step that took `limit` or longer. Any other failure is reported at
  /// once, and so is every failure of the fifth attempt.
  package static func repeatIfDelayed(by limit: Duration, _ test: (DelayMeter) throws -> Void) throws {
    for _ in 1..<5 {
      let meter = DelayMeter(limit: limit)
      try withKnownIssue("the machine delayed the test", isIntermittent: true) {
        try test(meter)
      } matching: { _ in
        meter.excuseFailure()
      }
      guard meter.state.withLock({ $0.hasExcusedFailure }) else { return }
    }
    try test(DelayMeter(limit: limit))
  }

  private func excuseFailure() -> Bool {
    state.withLock {
      $0.hasExcusedFailure = $0.isDelayed
      return $0.hasExcusedFailure
    }
  }
}
