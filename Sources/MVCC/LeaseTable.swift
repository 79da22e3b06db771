// When leases run out: a heap of deadlines beside the leases. It is told the time, and keeps none of its own.

/// Volatile: made anew at each start from the leases in the tree. What expires is only decided here; it happens through
/// the log.
package struct LeaseTable: Sendable {
  private struct Lease {
    var ttl: Int64
    /// What the last checkpoint noted; 0 = all.
    var remaining: Int64
    var expiry_ns: UInt64
    /// Where in the heap its entry is.
    var place = 0
    /// Its revocation was proposed.
    var isRevoking = false
    /// The table's when `expiry_ns` was set.
    var epoch: UInt32
  }

  private struct Deadline {
    var at_ns: UInt64
    var id: Int64
  }

  /// A proposed revocation is proposed again if nothing has come of it for so long.
  private static let retry_ns: UInt64 = 3_000_000_000

  private var leases: [Int64: Lease] = [:]
  /// One entry for each lease, at or before its true deadline: a renewal leaves the entry where it is, and it is moved when it
  /// comes up. It goes with its lease.
  private var heap: [Deadline] = []

  /// Counts the calls of `restart`. A lease of an earlier epoch begins at `restart_ns`.
  private var epoch: UInt32 = 0
  private var restart_ns: UInt64 = 0

  package init() {}

  package var count: Int { leases.count }

  package var ids: [Int64] { heap.map(\.id) }

  /// Every lease begins again, with what a checkpoint left of it. O(1), because a new leader must not miss a heartbeat.
  package mutating func restart(from_ns: UInt64) { (epoch, restart_ns) = (epoch &+ 1, from_ns) }

  private func current(_ stored: Lease) -> Lease {
    guard stored.epoch != epoch else { return stored }
    var lease = stored
    lease.expiry_ns = LeaseTable.time(after: lease.remaining > 0 ? lease.remaining : lease.ttl, from: restart_ns)
    (lease.epoch, lease.isRevoking) = (epoch, false)
    return lease
  }

  private func lease(_ id: Int64) -> Lease? { leases[id].map(current) }

  /// `remaining`: what a checkpoint left of a lease that is loaded.
  package mutating func grant(_ id: Int64, ttl: Int64, remaining: Int64 = 0, now_ns: UInt64) {
    let expiry = LeaseTable.time(after: remaining > 0 ? remaining : ttl, from: now_ns)
    let place = leases[id]?.place ?? heap.count
    leases[id] = Lease(ttl: ttl, remaining: remaining, expiry_ns: expiry, place: place, epoch: epoch)
    if place == heap.count { heap.append(Deadline(at_ns: expiry, id: id)) }
    move(id, to_ns: expiry)
  }

  /// So many seconds later; the clock's end where that lies beyond it.
  private static func time(after seconds: Int64, from start_ns: UInt64) -> UInt64 {
    let (span, isTooLong) = UInt64(max(0, seconds)).multipliedReportingOverflow(by: 1_000_000_000)
    let (end, isBeyond) = start_ns.addingReportingOverflow(span)
    return isTooLong || isBeyond ? .max : end
  }

  package mutating func revoked(_ id: Int64) {
    guard let lease = leases.removeValue(forKey: id), let last = heap.popLast(), last.id != id else { return }
    put(last, at: lease.place)
    settle(lease.place)
  }

  package mutating func checkpointed(_ id: Int64, remaining: Int64) {
    guard var lease = lease(id) else { return }
    lease.remaining = remaining
    leases[id] = lease
  }

  /// Renews a lease: the TTL it has again, or nil if there is none to renew; and whether a checkpoint must be undone.
  /// A renewal that has waited for a quorum counts if it was received before the lease expired.
  package mutating func renew(
    _ id: Int64, received_ns: UInt64? = nil, now_ns: UInt64
  ) -> (ttl: Int64, hadCheckpoint: Bool)? {
    guard var lease = lease(id), !lease.isRevoking, lease.expiry_ns > received_ns ?? now_ns else { return nil }
    let hadCheckpoint = lease.remaining > 0
    lease.remaining = 0
    lease.expiry_ns = LeaseTable.time(after: lease.ttl, from: now_ns)
    leases[id] = lease
    return (lease.ttl, hadCheckpoint)
  }

  /// Granted and remaining seconds.
  package func timeToLive(_ id: Int64, now_ns: UInt64) -> (granted: Int64, remaining: Int64)? {
    guard let lease = lease(id) else { return nil }
    let left_ns = lease.expiry_ns > now_ns ? lease.expiry_ns - now_ns : 0
    return (lease.ttl, Int64(left_ns / 1_000_000_000))
  }

  /// When each runs out.
  package var expiries: Expiries { Expiries(all: leases.map { (current($0.value).expiry_ns, $0.key) }) }

  package struct Expiries: Sendable {
    fileprivate let all: [(at_ns: UInt64, id: Int64)]

    package var count: Int { all.count }
    /// Those that expire first in front.
    package var ids: [Int64] { all.sorted { ($0.at_ns, $0.id) < ($1.at_ns, $1.id) }.map(\.id) }
  }

  /// False if `expired` would find nothing.
  package func mayHaveExpired(now_ns: UInt64) -> Bool { heap.first.map { $0.at_ns <= now_ns } ?? false }

  /// No lease expires earlier.
  package var firstDeadline_ns: UInt64? { heap.first?.at_ns }

  /// At most `most` leases that have run out and whose revocation is to be proposed now. It looks at `stepsMax` leases at most.
  package mutating func expired(now_ns: UInt64, most: Int, stepsMax: Int = .max) -> [Int64] {
    var found: [Int64] = []
    for _ in 0..<stepsMax {
      guard found.count < most, let first = heap.first, first.at_ns <= now_ns, var lease = lease(first.id) else {
        break
      }
      if lease.expiry_ns > now_ns {
        move(first.id, to_ns: lease.expiry_ns)
        continue
      }
      lease.isRevoking = true
      leases[first.id] = lease
      found.append(first.id)
      move(first.id, to_ns: now_ns + LeaseTable.retry_ns)
    }
    return found
  }

  /// The proposal of its revocation was refused: it lives on until the next try.
  package mutating func notRevoked(_ id: Int64) { leases[id]?.isRevoking = false }

  /// What is left of a lease that is longer than `seconds`, rounded up.
  package func remaining(_ id: Int64, longerThan seconds: Int64, now_ns: UInt64) -> Int64? {
    guard let lease = lease(id), lease.ttl > seconds, !lease.isRevoking, lease.expiry_ns > now_ns else { return nil }
    // One less, so that the sum has room; what is left is more than nothing.
    return Int64((lease.expiry_ns - now_ns - 1) / 1_000_000_000 + 1)
  }

  // MARK: The heap

  /// Entries in the heap.
  package var heapCount: Int { heap.count }

  private mutating func move(_ id: Int64, to_ns: UInt64) {
    guard let place = leases[id]?.place else { return }
    heap[place].at_ns = to_ns
    settle(place)
  }

  private mutating func put(_ deadline: Deadline, at place: Int) {
    heap[place] = deadline
    leases[deadline.id]?.place = place
  }

  /// Takes an entry that changed to where it belongs.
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
