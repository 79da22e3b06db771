// The read lease of a follower or a learner, and whether it is worth asking for one. `ReadGrants` is the leader's side.
//
// Every write waits for every holder, so a member asks only while its clients read, and while the lease would let some of
// them skip the round trip.
import NeedletailRaft

struct HeldLease {
  private let incarnation: UInt64
  private let second_ns: UInt64
  /// `--read-leases=all`.
  let isEnabled: Bool
  var isStopping = false

  /// The newest offer, and the end of its grant in lease time.
  private var newest = LeaseOffer.Head(term: 0, serial: 0, sent_ns: 0)
  private var grantEnd_ns: UInt64 = 0
  /// The leader may wait for this member until then, in lease time.
  private var awaitedUntil_ns: UInt64 = 0

  /// When a client's linearizable read last took a ticket.
  private var read_ns: UInt64?
  /// The last commit, and when it becomes older than the round trip to the leader.
  private var commit = (index: UInt64(0), busyUntil_ns: UInt64(0))
  /// The time without a recent commit since `start_ns`, counted up to `end_ns`.
  private var quiet: (start_ns: UInt64, end_ns: UInt64, sum_ns: UInt64)
  private var wasQuiet = true

  init(incarnation: UInt64, _ options: ConsensusOptions, now: Instant) {
    (self.incarnation, second_ns, isEnabled) = (incarnation, options.second_ns, options.readLeases == .all)
    quiet = (now.monotonic_ns, now.monotonic_ns, 0)
  }

  // MARK: The lease

  /// The entry that must be applied. It covers every key, because a response's header has the store's revision.
  var floor: UInt64 { mutant(.perKeyFilter) ? 0 : newest.floor }

  /// When the lease ends, in lease time. 0 without a lease.
  func end_ns(in term: UInt64, now: Instant) -> UInt64 {
    term == newest.term && grantEnd_ns > now.leaseTime_ns ? grantEnd_ns : 0
  }

  func hasOffer(in term: UInt64) -> Bool { term == newest.term }

  /// Replaces the lease and the floor. Returns false for an offer that a newer one has overtaken on another connection.
  mutating func take(_ offer: LeaseOffer, now: Instant) -> Bool {
    guard (offer.head.term, offer.head.serial) > (newest.term, newest.serial) || mutant(.olderOfferAccepted) else {
      return false
    }
    (newest, grantEnd_ns) = (offer.head, 0)
    // The stamp of an earlier process may be from another clock.
    guard isEnabled, let grant = offer.grant, grant.incarnation == incarnation || mutant(.grantOfFormerLife) else {
      return true
    }
    let (end_ns, overflows) = (mutant(.grantFromArrival) ? now.leaseTime_ns : grant.stamp_ns)
      .addingReportingOverflow(grant.duration_ns)
    if !overflows, end_ns < 1 << 63 { grantEnd_ns = end_ns }
    return true
  }

  /// Call with the reply to the newest offer.
  mutating func replied(_ reply: LeaseReply, to offer: LeaseOffer) {
    awaitedUntil_ns = reply.wantsGrant || offer.grant != nil ? reply.stamp_ns + reply.promise_ns : 0
  }

  /// Whether writes could stall if this member exited now.
  func isAwaited(now: Instant) -> Bool { now.leaseTime_ns < awaitedUntil_ns }

  // MARK: Demand

  mutating func noteClientRead(now_ns: UInt64) { read_ns = now_ns }

  /// Reactors do not report the reads that they serve under the lease. So after five seconds, one read must take a ticket.
  func needsTicket(now_ns: UInt64) -> Bool { !hasRead(within: 5, now_ns: now_ns) }

  private func hasRead(within seconds: UInt64, now_ns: UInt64) -> Bool {
    read_ns.map { now_ns < $0 + seconds * second_ns } ?? false
  }

  /// Call in each turn. A write makes a holder's reads wait for about one round trip.
  mutating func follow(committed: UInt64, roundTrip_ns: @autoclosure () -> UInt64, now_ns: UInt64) {
    quiet.sum_ns += now_ns - min(now_ns, max(quiet.end_ns, commit.busyUntil_ns))
    quiet.end_ns = now_ns
    if committed != commit.index { commit = (committed, now_ns + roundTrip_ns()) }
    guard now_ns >= quiet.start_ns + second_ns else { return }
    wasQuiet = quiet.sum_ns >= (now_ns - quiet.start_ns) / 10
    quiet = (now_ns, now_ns, 0)
  }

  func hasReaders(now_ns: UInt64) -> Bool { !isStopping && hasRead(within: 10, now_ns: now_ns) }

  /// Whether writes are rare enough for a lease to be useful.
  var isQuiet: Bool { wasQuiet || quiet.sum_ns >= second_ns / 10 }

  func isWanted(now_ns: UInt64) -> Bool { isEnabled && hasReaders(now_ns: now_ns) && isQuiet }
}
