// When the reason for a missing read lease is logged.

import Testing

@testable import NeedletailMember

struct MissingLeaseTests {
  /// The seconds at which a line is logged.
  private func loggedSeconds(_ missing: (UInt64) -> [MissingLeases.Lack]) -> [UInt64] {
    var leases = MissingLeases(ConsensusOptions())
    return (0..<200).filter { second in
      var effects = Effects()
      leases.follow(missing(second), now_ns: second * 1_000_000_000, &effects)
      return !effects.list.isEmpty
    }
  }

  @Test func aReasonIsLoggedOnceAfterFiveSeconds() {
    #expect(loggedSeconds { [(2, .distant(roundTrip_ns: $0))] } == [5])
    #expect(loggedSeconds { [(2, $0 < 20 ? nil : .failedTransfer)] } == [20])
    #expect(loggedSeconds { $0 % 5 == 0 ? [] : [(2, .failedTransfer)] } == [])
  }

  @Test func aMemberGetsAtMostOneLineAMinute() {
    #expect(loggedSeconds { [(2, $0 < 10 ? .failedTransfer : .onlyVoter)] } == [5, 65])
    #expect(loggedSeconds { $0 == 10 ? [] : [(2, .failedTransfer)] } == [5, 65])
    #expect(loggedSeconds { [(2, .onlyVoter)] + ($0 < 10 ? [] : [(3, .onlyVoter)]) } == [5, 15])
  }
}
