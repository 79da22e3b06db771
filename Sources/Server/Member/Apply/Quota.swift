// The database quota: the number of bytes in use at which requests that need more space are rejected.
//
// The quota counts pages that hold live data, not the file size as in etcd. Deleting and compacting therefore frees
// quota at once, without defragmentation. A request that would exceed the quota raises the NOSPACE alarm through the
// log, and fails with it. Until the alarm is disarmed, every member rejects the same requests.
//
// Many requests may be in flight that would each fit alone. So each claims its estimated cost, from admission until its
// commit shows the real cost or it is rejected. `QuotaAlarm` covers the writes that other members admit.
import NeedletailMVCC
import Synchronization

package struct QuotaOptions: Sendable, Equatable {
  /// etcd's default quota, and its suggested maximum.
  package static let standardBytes: Int64 = 2 << 30
  package static let suggestedBytesMax: Int64 = 8 << 30

  /// A negative value disables the quota. 0 selects etcd's default.
  package var configuredBytes: Int64 = 0

  package init() {}

  /// Nil if there is no quota.
  package var bytes: UInt64? {
    configuredBytes < 0 ? nil : UInt64(configuredBytes == 0 ? QuotaOptions.standardBytes : configuredBytes)
  }
}

/// The space that a request in flight is expected to take.
package struct Claim: Equatable, Sendable {
  /// Bytes of the quota.
  package var bytes: Int
  /// Free pages, for the history that a deletion adds.
  package var pages: Int

  package init(bytes: Int = 0, pages: Int = 0) { (self.bytes, self.pages) = (bytes, pages) }

  static func += (sum: inout Claim, other: Claim) {
    sum = Claim(bytes: sum.bytes + other.bytes, pages: sum.pages + other.pages)
  }
  static func -= (sum: inout Claim, other: Claim) {
    sum = Claim(bytes: sum.bytes - other.bytes, pages: sum.pages - other.pages)
  }
}

package final class Quota: Sendable {
  /// Nil if there is no quota.
  package let bytes: UInt64?
  /// Bytes of live data as of the last commit, plus the claims of requests in flight. They share one atomic so that
  /// admission never sees an update of one without the other.
  private let taken: Atomic<Int>
  /// The live data in `taken`. Only the apply thread writes it.
  private let used: Atomic<Int>
  private let pages = Atomic<Int>(0)

  /// `allowance`: see `QuotaAllowance`.
  package init(_ options: QuotaOptions, allowance: UInt64 = 0, used: UInt64) {
    bytes = options.bytes.map { $0 + min(allowance, $0) }
    self.used = Atomic(Int(clamping: used))
    taken = Atomic(Int(clamping: used))
  }

  /// Claims `cost` bytes and returns true if the request may proceed. Returns false if it would exceed the quota: the
  /// caller then proposes `noSpace` instead. Throws if an active alarm rejects the request, which saves log space. That
  /// check is only an optimization: the authoritative one is at apply time.
  package func admit(_ cost: Int, alarms: AlarmKinds, isRemoving: Bool) throws(MVCCError) -> Bool {
    try alarms.check(needsSpace: cost > 0)
    guard !claim(cost) else { return true }
    // A compaction in progress will free space shortly. Raise no alarm, because an operator would have to disarm it.
    guard !isRemoving else { throw .noSpace }
    return false
  }

  /// Claims a request's estimated cost. A request that costs nothing always succeeds. Returns false and claims nothing
  /// if the total would reach the quota, as in etcd.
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

  /// Claims pages for a deletion, unless all such claims would then exceed `limit`.
  package func claim(pages count: Int, of limit: Int) -> Bool {
    guard pages.wrappingAdd(count, ordering: .relaxed).newValue > limit else { return true }
    release(Claim(pages: count))
    return false
  }

  package var claimedPages: Int { pages.load(ordering: .acquiring) }

  /// Releases the claims of requests that will not be applied.
  package func release(_ claims: Claim) {
    if bytes != nil, claims.bytes > 0 { taken.wrappingSubtract(claims.bytes, ordering: .relaxed) }
    if claims.pages > 0 { pages.wrappingSubtract(claims.pages, ordering: .releasing) }
  }

  /// Records the bytes in use after a commit, and releases the `claims` of its requests.
  package func settle(_ claims: Claim, used now: UInt64) {
    release(Claim(pages: claims.pages))
    guard bytes != nil else { return }
    let now = Int(clamping: now)
    taken.wrappingAdd(now - used.exchange(now, ordering: .relaxed) - claims.bytes, ordering: .relaxed)
  }

  /// etcd's estimate of a lease's size, in bytes.
  package static let leaseCost = 64
}
