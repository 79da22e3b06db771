// The status under which the metrics count a call that its client has abandoned.
import NeedletailMessages
import Testing

@testable import NeedletailFrontend

struct CallOutcomeTests {
  private func counted(_ code: StatusCode, after_ms: UInt64, timeout_ms: UInt32) -> StatusCode {
    Call(.range, startedAt_ns: 5, timeout_ms: timeout_ms).countedCode(
      code, now_ns: 5 + after_ms * 1_000_000)
  }

  @Test func aCallCancelledNearItsDeadlineIsCountedAsDeadlineExceeded() {
    #expect(counted(.cancelled, after_ms: 1_950, timeout_ms: 2_000) == .deadlineExceeded)
    #expect(counted(.cancelled, after_ms: 1_800, timeout_ms: 2_000) == .cancelled)
    #expect(counted(.cancelled, after_ms: 10, timeout_ms: 50) == .cancelled)
    #expect(counted(.cancelled, after_ms: 60_000, timeout_ms: 0) == .cancelled)
  }

  @Test func metricsCountAnUnavailableStatusAsDeadlineExceededOnlyOnceTheCallsDeadlineIsReached() {
    #expect(counted(.unavailable, after_ms: 1_999, timeout_ms: 2_000) == .unavailable)
    #expect(counted(.unavailable, after_ms: 2_000, timeout_ms: 2_000) == .deadlineExceeded)
  }
}
