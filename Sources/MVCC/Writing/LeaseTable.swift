// Tracks lease expiry with a min-heap of deadlines. The time is an input; the table reads no clock.

/// Not persisted: each start rebuilds it from the `lease` tree. The table only decides which leases have expired. Their
/// revocation goes through the Raft log.
package struct LeaseTable: Sendable {
  fileprivate struct Lease {
    var ttl: Int64
    /// The remaining seconds at the last lease checkpoint. 0 means the full TTL.
    var remaining: Int64
    var expiry_ns: UInt64
    /// The index of the lease's heap entry.
    var place = 0
    /// Its revocation was proposed.
    var isRevoking = false
    /// The table's epoch when `expiry_ns` was set.
    var epoch: UInt32

    /// The lease with the table's last `restart` applied.
    func current(epoch: UInt32, restart_ns: UInt64) -> Lease {
      guard self.epoch != epoch else { return self }
      var lease = self
      lease.expiry_ns = LeaseTable.time(after: remaining > 0 ? remaining : ttl, from: restart_ns)
      (lease.epoch, lease.isRevoking) = (epoch, false)
      return lease
    }
  }

  private struct Deadline {
    var at_ns: UInt64
    var id: Int64
  }

  /// A revocation is proposed again if it has not been applied after this long.
  private static let retry_ns: UInt64 = 3_000_000_000
  private static let renewalWait_ns: UInt64 = 100_000_000

  private var leases = PagedMap<Lease>()
  /// One entry per lease, at or before the lease's real deadline. A renewal does not touch the entry, which is
  /// rescheduled when it comes due. The entry is removed with its lease.
  private var heap: [Deadline] = []

  /// Counts the calls of `restart`. The TTL of a lease from an earlier epoch counts from `restart_ns`.
  private var epoch: UInt32 = 0
  private var restart_ns: UInt64 = 0

  package init() {}

  package var count: Int { leases.count }

  package var ids: [Int64] { heap.map(\.id) }

  /// Restarts every lease with its checkpointed remaining TTL. O(1), because a new leader must not miss a heartbeat.
  package mutating func restart(from_ns: UInt64) { (epoch, restart_ns) = (epoch &+ 1, from_ns) }

  private func lease(_ id: Int64) -> Lease? { leases[id]?.current(epoch: epoch, restart_ns: restart_ns) }

  /// `remaining` is the checkpointed remaining TTL of a lease that is loaded from the store.
  package mutating func grant(_ id: Int64, ttl: Int64, remaining: Int64 = 0, now_ns: UInt64) {
    let expiry = LeaseTable.time(after: remaining > 0 ? remaining : ttl, from: now_ns)
    let place = leases[id]?.place ?? heap.count
    leases.set(id, Lease(ttl: ttl, remaining: remaining, expiry_ns: expiry, place: place, epoch: epoch))
    if place == heap.count { heap.append(Deadline(at_ns: expiry, id: id)) }
    move(id, to_ns: expiry)
  }

  /// Adds `seconds` to `start_ns`, saturating on overflow.
  private static func time(after seconds: Int64, from start_ns: UInt64) -> UInt64 {
    let (span, isTooLong) = UInt64(max(0, seconds)).multipliedReportingOverflow(by: 1_000_000_000)
    let (end, isBeyond) = start_ns.addingReportingOverflow(span)
    return isTooLong || isBeyond ? .max : end
  }

  package mutating func revoked(_ id: Int64) {
    guard let lease = leases.remove(id), let last = heap.popLast(), last.id != id else { return }
    put(last, at: lease.place)
    settle(lease.place)
  }

  package mutating func checkpointed(_ id: Int64, remaining: Int64) {
    guard var lease = lease(id) else { return }
    lease.remaining = remaining
    leases.set(id, lease)
  }

  /// The remaining seconds with which `restart` would restart the lease. Nil for its whole TTL.
  package func checkpoint(of id: Int64) -> Int64? { leases[id].flatMap { $0.remaining > 0 ? $0.remaining : nil } }

  /// Renews a lease. Returns its TTL, or nil if it cannot be renewed. A renewal that has waited for a quorum succeeds if
  /// it was received before the lease expired. Its checkpoint stays, because only the log can undo that.
  package mutating func renew(_ id: Int64, received_ns: UInt64? = nil, now_ns: UInt64) -> Int64? {
    guard var lease = lease(id), !lease.isRevoking, lease.expiry_ns > received_ns ?? now_ns else { return nil }
    lease.expiry_ns = LeaseTable.time(after: lease.ttl, from: now_ns)
    leases.set(id, lease)
    return lease.ttl
  }

  /// Granted and remaining seconds.
  package func timeToLive(_ id: Int64, now_ns: UInt64) -> (granted: Int64, remaining: Int64)? {
    guard let lease = lease(id) else { return nil }
    let left_ns = lease.expiry_ns > now_ns ? lease.expiry_ns - now_ns : 0
    return (lease.ttl, Int64(left_ns / 1_000_000_000))
  }

  /// O(1), so that the consensus thread can leave the iteration over all leases to another thread.
  package var expiries: Expiries {
    Expiries(count: leases.count, pages: leases.pages, epoch: epoch, restart_ns: restart_ns)
  }

  /// The leases at one moment. Later changes of the table do not affect it.
  package struct Expiries: Sendable {
    package let count: Int
    fileprivate let pages: [[PagedMap<Lease>.Entry]]
    fileprivate let epoch: UInt32
    fileprivate let restart_ns: UInt64

    /// Ordered by expiry, as in etcd.
    package var ids: [Int64] {
      let all = pages.joined().map { ($0.value.current(epoch: epoch, restart_ns: restart_ns).expiry_ns, $0.id) }
      return all.sorted { $0 < $1 }.map(\.1)
    }
  }

  /// False if `expired` would find nothing.
  package func mayHaveExpired(now_ns: UInt64) -> Bool { heap.first.map { $0.at_ns <= now_ns } ?? false }

  /// No lease expires earlier.
  package var firstDeadline_ns: UInt64? { heap.first?.at_ns }

  /// Returns up to `most` expired leases whose revocation the caller must propose. Examines at most `stepsMax` leases.
  /// `renewals` has the arrival times of renewals that still wait. A lease with a timely one is examined again later.
  package mutating func expired(now_ns: UInt64, most: Int, stepsMax: Int = .max, renewals: [Int64: UInt64] = [:])
    -> [Int64]
  {
    var found: [Int64] = []
    for _ in 0..<stepsMax {
      guard found.count < most, let first = heap.first, first.at_ns <= now_ns, var lease = lease(first.id) else {
        break
      }
      if lease.expiry_ns > now_ns {
        move(first.id, to_ns: lease.expiry_ns)
        continue
      }
      if let received_ns = renewals[first.id], received_ns < lease.expiry_ns {
        move(first.id, to_ns: now_ns + LeaseTable.renewalWait_ns)
        continue
      }
      lease.isRevoking = true
      leases.set(first.id, lease)
      found.append(first.id)
      move(first.id, to_ns: now_ns + LeaseTable.retry_ns)
    }
    return found
  }

  /// Records that the proposal to revoke the lease was rejected. The lease stays until the next attempt.
  package mutating func revocationFailed(_ id: Int64) { leases.update(id) { $0.isRevoking = false } }

  /// The remaining seconds, rounded up, of a live lease whose TTL exceeds `seconds`. At most the TTL, which bounds the
  /// time that rounding and new leaders' grace periods add.
  package func remaining(_ id: Int64, longerThan seconds: Int64, now_ns: UInt64) -> Int64? {
    guard let lease = lease(id), lease.ttl > seconds, !lease.isRevoking, lease.expiry_ns > now_ns else { return nil }
    // Rounds up without overflow. The difference is at least 1.
    return min(lease.ttl, Int64((lease.expiry_ns - now_ns - 1) / 1_000_000_000 + 1))
  }

  // MARK: The heap

  package var heapCount: Int { heap.count }

  private mutating func move(_ id: Int64, to_ns: UInt64) {
    guard let place = leases[id]?.place else { return }
    heap[place].at_ns = to_ns
    settle(place)
  }

  private mutating func put(_ deadline: Deadline, at place: Int) {
    heap[place] = deadline
    leases.update(deadline.id) { $0.place = place }
  }

  /// Sifts a changed entry up or down to restore the heap order.
  private mutating func settle(_ start: Int) {
    let entry = heap[start]
    var at = start
    while at > 0, entry.at_ns < heap[(at - 1) / 2].at_ns {
      put(heap[(at - 1) / 2], at: at)
      at = (at - 1) / 2
    }
    while 2 * at + 1 < heap.count {
      var child = 2 * at + 1
      if child + 1 < heap.count, heap[child + 1].at_ns < heap[child].at_ns { child += 1 }
      guard heap[child].at_ns < entry.at_ns else { break }
      put(heap[child], at: at)
      at = child
    }
    put(entry, at: at)
  }
}
