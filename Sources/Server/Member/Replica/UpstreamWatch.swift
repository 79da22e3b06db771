// The replica's watch of its upstream, and the setbacks of earlier ones.

struct UpstreamWatch {
  /// etcd sends this many revisions in one response. It is silent for longer while it reads a longer backlog.
  private static let promptBacklog: UInt64 = 1_000

  let call: UpstreamCall
  var check: HistoryCheck
  /// The revision of the member that serves the watch. Nil until it has responded.
  var memberRevision: UInt64?
  let begun_ns: UInt64
  /// The upstream had later revisions than the store when the watch began.
  let hasBacklog: Bool
  var heard_ns: UInt64 = 0
  /// Its first new revision came so soon that the upstream cannot need long to read the backlog.
  var wasPrompt = false

  func expectsPromptEvents(after received: UInt64, confirmed: UInt64) -> Bool {
    if wasPrompt, memberRevision ?? 0 > received, !mutant(.replicaAwaitsMergedWatch) { return true }
    return confirmed <= received + Self.promptBacklog
  }
}

/// Remembers where watches have failed, to tell when another watch would not help.
struct WatchSetbacks {
  /// If this many gaps, over at least this long, leave the replica no closer, the upstream writes faster than resumed
  /// watches deliver. The count alone is soon reached while the replica works off the backlog of a short outage.
  private static let futileGaps = (count: 10, duration_ns: 15 * ReplicaTime.second)

  /// The revisions at which the last watch fell silent, and at which the last failover happened.
  var stalledAt: UInt64?
  var failedOverAt: UInt64?
  /// The shortest gap in a watch since the replica was up to date, its time, and the number of gaps after it.
  private var shortestGap: (revisions: UInt64, at_ns: UInt64, followers: Int)?

  mutating func caughtUp() { shortestGap = nil }

  mutating func installedCopy() { (stalledAt, shortestGap) = (nil, nil) }

  /// Returns false if resuming the watch has become futile.
  mutating func noteGap(of revisions: UInt64, now_ns: UInt64) -> Bool {
    guard var gap = shortestGap, gap.revisions <= revisions else {
      shortestGap = (revisions, now_ns, 0)
      return true
    }
    gap.followers += 1
    shortestGap = gap
    return gap.followers < Self.futileGaps.count || now_ns < gap.at_ns + Self.futileGaps.duration_ns
      || mutant(.replicaResumesForever)
  }
}
