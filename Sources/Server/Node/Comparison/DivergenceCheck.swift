// The default check: each member compares its own hash with the others', after its start and then periodically.
//
// It raises no alarm, because an alarm blocks all writes. A member that differs from a quorum only takes itself out of
// service (`MemberState.diverged`). It keeps its data, which may have the only copy of a write, and it keeps comparing, so
// that it serves again once its database has been replaced.
import Logging
import NeedletailMember
import NeedletailMessages
import NeedletailServices
import NeedletailSystem

final class DivergenceCheck {
  private static let second_ns: UInt64 = 1_000_000_000

  private let context: ServiceContext
  private let hashes: HashExchange
  private let feed: EventFeed
  private let interval_ns: UInt64
  /// The pause after a comparison that has no result, or finds a difference. It doubles, because each reads the whole store.
  private var retry_ns = DivergenceCheck.second_ns
  private var reported: [UInt64] = []

  init(_ context: ServiceContext, _ hashes: HashExchange, _ feed: EventFeed, interval_ms: UInt64) {
    (self.context, self.hashes, self.feed, interval_ns) = (context, hashes, feed, interval_ms * 1_000_000)
  }

  private var status: NodeStatus { context.status }

  /// Returns the pause until the next call.
  func run() -> UInt64 {
    guard status.hasJoinedQuorum else { return Self.second_ns / 2 }
    let begun_ns = monotonicNanoseconds()
    let verdict = compare()
    if let verdict { set(isDiverged: verdict == .different) }
    let hasTimedOut = monotonicNanoseconds() - begun_ns >= HashService.comparisonLimit_ns
    if hasTimedOut, verdict == nil {
      context.logger.warning("cannot compare this member's data with its peers': reading it from disk takes too long")
    }
    guard (verdict == .same && reported.isEmpty) || hasTimedOut else {
      return exchange(&retry_ns, with: min(2 * retry_ns, interval_ns))
    }
    retry_ns = Self.second_ns
    return interval_ns
  }

  func set(isDiverged: Bool) {
    guard status.isDiverged.exchange(isDiverged, ordering: .acquiringAndReleasing) != isDiverged else { return }
    context.inbox.wake()
    guard isDiverged else { return context.logger.info("this member serves keys again") }
    feed.permissionsChanged()
    context.logger.error(
      "this member's data differs from that of a quorum, so it rejects requests for keys. Save its data with needletailctl snapshot save --allow-incomplete. Then stop it, move member/db out of its data directory, and start it: it fetches a copy from another member"
    )
  }

  private func compare() -> HashComparison.Verdict? {
    guard !hashes.others.isEmpty else {
      reported = []
      status.hashMismatches.store(0, ordering: .relaxed)
      return .same
    }
    var requests: HashExchange.Requests?
    // All members hash at the same time, so that a compaction rarely falls between them.
    let own = hashes.hash(0) { revision in
      let members = hashes.others.filter(hashes.isConnected)
      requests = hashes.request(at: revision, of: members, timeout_ns: HashService.comparisonLimit_ns)
    }
    guard let own, let requests else { return nil }
    let comparison = HashComparison(
      own: (hashes.id, own), others: hashes.collect(requests) { _, _ in }, memberCount: hashes.others.count + 1)
    // If this member has lost the latest writes, the hashes at its own revision are equal. Usually it only lags.
    var ahead = hashes.state().map(comparison.ahead) ?? []
    if !ahead.isEmpty {
      guard let confirmed = hashes.confirmedState() else { return nil }
      ahead = comparison.ahead(of: confirmed)
    }
    let voters = status.members.table.config.voters
    let verdict =
      ahead.count(where: voters.contains) > voters.count / 2 ? .different : comparison.verdict(voters: voters)
    let different = Set(comparison.different + comparison.short + ahead).sorted()
    if verdict != nil || !different.isEmpty { report(different, at: own.hashRevision) }
    return verdict
  }

  private func report(_ different: [UInt64], at revision: Int64) {
    status.hashMismatches.store(different.count, ordering: .relaxed)
    status.hashComparisons.wrappingAdd(1, ordering: .relaxed)
    guard exchange(&reported, with: different) != different, !different.isEmpty else { return }
    context.logger.error(
      "the data of other members differs from this member's: compare them with needletailctl endpoint hashkv --cluster",
      metadata: [
        "remote-peer-ids": "\(different.map { String($0, radix: 16) }.joined(separator: ","))",
        "revision": .number(revision),
      ])
  }
}
