// Time in tests. Fixtures set every timeout to a day, so none expires by itself. A test of a timer sets that one to an
// hour, and advances the clock.
import NeedletailSystem
import Testing

package let hour_ms: UInt64 = 3_600_000
/// The timeouts of fixtures.
package let day_ms = 24 * hour_ms

/// Lets a test advance the clock of every server and client in its process. Real time keeps passing.
package struct TestClock: TestTrait, TestScoping {
  #if DEBUG || TEST_CLOCK
    /// Returns at once. Wait for the effect afterwards, and before, wait until the server has started the timer.
    package static func advance(ms: UInt64) { ClockOffset.add(ms: ms) }

    package func provideScope(
      for _: Test, testCase _: Test.Case?, performing body: @Sendable () async throws -> Void
    ) async throws {
      ClockOffset.beginChanges()
      defer { ClockOffset.endChanges() }
      try await body()
    }
  #else
    package static func advance(ms _: UInt64) {}

    package func provideScope(for _: Test, testCase _: Test.Case?, performing _: @Sendable () async throws -> Void) {
      Issue.record("this build has no test clock; run `make test` or `make quick`")
    }
  #endif
}

extension Trait where Self == TestClock {
  package static var testClock: Self { TestClock() }
}
