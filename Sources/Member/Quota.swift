// The quota on the database: how many bytes may be in use before nothing that needs more is taken.
//
// What counts is the bytes of pages that hold live data, not the file's size as in etcd: what is deleted and compacted
// makes room at once, and no defragmentation is needed. A request that would go beyond the quota raises the NOSPACE
// alarm through the log and is refused by it; from then on the alarm decides, on every member alike, until it is
// disarmed.
//
// Many requests may be on their way at once, each of which would fit by itself. So each claims what it is estimated to
// cost, from its admission until its commit shows what it has cost, or until it is refused.
import NeedletailMVCC
import Synchronization

package struct QuotaOptions: Sendable, Equatable {
  /// etcd's default, and the most that it suggests.
  package static let standardBytes: Int64 = 2 << 30
  package static let suggestedBytesMax: Int64 = 8 << 30

  /// Below 0: none; 0: etcd's default.
  package var configuredBytes: Int64 = 0

  package init() {}

  /// Nil: none.
  package var bytes: UInt64? {
    configuredBytes < 0 ? nil : UInt64(configuredBytes == 0 ? QuotaOptions.standardBytes : configuredBytes)
  }
}

package final class Quota: Sendable {
  /// Nil: none.
  package let bytes: UInt64?
  /// Bytes of live data as of the last commit, and the claims of what is on its way. One number, so that no request is
  /// admitted, or refused, for having seen one of them without the other.
  private let taken: Atomic<Int>
  /// The first part of it; the apply thread's alone.
  private let used: Atomic<Int>

  package init(_ options: QuotaOptions, used: UInt64) {
    bytes = options.bytes
    self.used = Atomic(Int(clamping: used))
    taken = Atomic(Int(clamping: used))
  }

  /// Whether a request that may cost so many bytes goes ahead; then it has claimed them. False: it would go beyond the
  /// quota, and the command `noSpace` is to be proposed in its place. Throws what an alarm refuses already, before it
  /// costs room in the log; applying, which alone knows, refuses what slips through.
  package func admit(_ cost: Int, alarms: AlarmKinds, isRemoving: Bool) throws(MVCCError) -> Bool {
    try alarms.check(needsSpace: cost > 0)
    guard !claim(cost) else { return true }
    // What a compaction is still removing makes room in a moment: no alarm, which would have to be taken back by hand.
    guard !isRemoving else { throw .noSpace }
    return false
  }

  /// Claims what a request is estimated to cost; one that costs nothing always may go ahead. False, and nothing is
  /// claimed, where that reaches the quota: etcd's comparison.
  package func claim(_ cost: Int) -> Bool {
    guard let bytes, cost > 0, !mutant(.admitsBeyondQuota) else { return true }
    var seen = taken.load(ordering: .relaxed)
    while true {
      let (sum, isBeyond) = seen.addingReportingOverflow(cost)
      guard !isBeyond, sum < 0 || UInt64(sum) < bytes else { return false }
      let (exchanged, original) = taken.weakCompareExchange(expected: seen, desired: sum, ordering: .relaxed)
      if exchanged { return true }
      seen = original
    }
  }

  /// What requests in flight have claimed. Exact only while no commit is being settled.
  package var claimedBytes: Int { taken.load(ordering: .relaxed) - used.load(ordering: .relaxed) }

  /// Takes claims back that nothing will come of.
  package func release(_ claims: Int) {
    if bytes != nil, claims > 0 { taken.wrappingSubtract(claims, ordering: .relaxed) }
  }

  /// A commit has shown what is in use; `claims` were those of its requests.
  package func settle(_ claims: Int, used now: UInt64) {
    guard bytes != nil else { return }
    let now = Int(clamping: now)
    taken.wrappingAdd(now - used.exchange(now, ordering: .relaxed) - claims, ordering: .relaxed)
  }

  /// etcd's estimate of a lease.
  package static let leaseCost = 64
}
