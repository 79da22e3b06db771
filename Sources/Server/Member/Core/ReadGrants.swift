// The read leases that a leader grants to followers and learners. `HeldLease` is their side.
//
// A holder serves reads once it has applied the *floor* of its newest offer. The leader commits nothing beyond the floor
// that each holder has echoed, so no member can reveal a write that a holder's reads would miss. A grant ends before the
// leader's own lease does, so no other leader can commit meanwhile.
//
// All times are `Instant.leaseTime_ns`.
import NeedletailRaft

struct ReadGrants {
  /// A member that has asked for a lease in this term.
  private struct Asker {
    let id: NodeID
    /// Its newest reply, and when that arrived.
    var reply: LeaseReply
    var arrived_ns: UInt64
    var echoedFloor: UInt64 = 0
    /// The last offer to it, and the last one with a grant.
    var sent = (serial: UInt64(0), floor: UInt64(0))
    var grantSerial: UInt64 = 0
    /// The last offer without a grant. Only a mutant depends on it.
    var plainSerial: UInt64 = 0
    /// It is a holder until then. 0 once it has echoed an offer after its last grant.
    var end_ns: UInt64 = 0
    /// It gets no grant until then, because it has delayed a commit.
    var bar = (until_ns: UInt64(0), length_ns: UInt64(0))

    var roundTrip_ns: UInt64 { arrived_ns - min(arrived_ns, reply.offer.sent_ns) }

    /// A member that keeps failing stalls writes less and less often.
    mutating func bar(now_ns: UInt64, second_ns: UInt64) {
      guard now_ns >= bar.until_ns else { return }
      let isRepeated = now_ns < bar.until_ns + 60 * second_ns
      let length_ns = min(max(isRepeated ? 2 * bar.length_ns : 0, second_ns), 64 * second_ns)
      bar = (now_ns + length_ns, length_ns)
    }
  }

  private static var heldBackMax: Int { 1_024 }

  private let heartbeat_ns: UInt64
  private let second_ns: UInt64
  private var term: UInt64 = 0
  private var askers: [Asker] = []
  private(set) var floor: UInt64 = 0
  /// Entries that a quorum has stored and that are not committed, and since when.
  private var heldBack: [(index: UInt64, since_ns: UInt64)] = []
  private var committed: UInt64 = 0
  /// When this leader last resumed from a pause of its own. No holder is at fault for the time before.
  private var resumed_ns: UInt64 = 0
  /// The holders that a write has outwaited, until that is reported.
  private var outwaited: [NodeID] = []

  init(_ options: ConsensusOptions) { (heartbeat_ns, second_ns) = (options.heartbeat_ns, options.second_ns) }

  var isUnused: Bool { askers.isEmpty }
  var holderCount: Int { askers.count { $0.end_ns != 0 } }
  /// When the first grant expires.
  var nextEnd_ns: UInt64? { askers.lazy.map(\.end_ns).filter { $0 != 0 }.min() }
  /// The last entry that may be committed. Nil without holders.
  var commitLimit: UInt64? { askers.lazy.filter { $0.end_ns != 0 }.map(\.echoedFloor).min() }

  /// Until when the leader waits for the member.
  func end_ns(of id: NodeID) -> UInt64 { askers.first { $0.id == id }?.end_ns ?? 0 }

  /// Ends the grants that have expired. Those of a former term need no record: this member withholds its vote for them.
  mutating func follow(_ standing: Standing, hasMissedTick: Bool, now_ns: UInt64) {
    guard standing.role == .leader, standing.term == term else {
      (term, askers, floor, heldBack) = (standing.term, [], 0, [])
      return
    }
    if hasMissedTick { resumed_ns = now_ns }
    for i in askers.indices where askers[i].end_ns != 0 && askers[i].end_ns <= now_ns {
      if delay_ns(by: askers[i], now_ns: now_ns) > 0 { outwaited.append(askers[i].id) }
      barIfSlow(i, now_ns: now_ns)
      askers[i].end_ns = 0
    }
  }

  /// How long an entry that a quorum has stored has waited for this member.
  private func delay_ns(by asker: Asker, now_ns: UInt64) -> UInt64 {
    guard let since_ns = heldBack.first(where: { $0.index > asker.echoedFloor })?.since_ns else { return 0 }
    let (start_ns, end_ns) = (max(since_ns, resumed_ns), min(now_ns, asker.end_ns))
    return end_ns - min(end_ns, start_ns)
  }

  /// A late reply that no commit has waited for does no harm, and is common on a link that loses packets.
  private mutating func barIfSlow(_ i: Int, now_ns: UInt64) {
    if delay_ns(by: askers[i], now_ns: now_ns) >= heartbeat_ns { askers[i].bar(now_ns: now_ns, second_ns: second_ns) }
  }

  /// The members that ask for a lease and have none.
  func waitingAskers(now_ns: UInt64) -> [MissingLeases.Lack] {
    askers.filter { $0.end_ns == 0 && $0.reply.wantsGrant && now_ns < $0.arrived_ns + second_ns }.map {
      if now_ns < $0.bar.until_ns { return ($0.id, .barred(remaining_ns: $0.bar.until_ns - now_ns)) }
      return ($0.id, $0.roundTrip_ns >= heartbeat_ns ? .distant(roundTrip_ns: $0.roundTrip_ns) : nil)
    }
  }

  // MARK: Replies

  /// `reply` is the member's newest of this term.
  mutating func take(_ reply: LeaseReply, from id: NodeID, now_ns: UInt64) {
    if reply.wantsGrant, !askers.contains(where: { $0.id == id }) {
      askers.append(Asker(id: id, reply: reply, arrived_ns: now_ns))
    }
    guard let i = askers.firstIndex(where: { $0.id == id }) else { return }
    barIfSlow(i, now_ns: now_ns)
    var asker = askers[i]
    (asker.reply, asker.arrived_ns) = (reply, now_ns)
    asker.echoedFloor = max(asker.echoedFloor, reply.offer.floor)
    // A member that no longer wants a lease may still get a grant that is on its way.
    if reply.offer.serial > asker.grantSerial || (mutant(.releaseTrusted) && !reply.wantsGrant)
      || (mutant(.olderReplyEndsGrant) && reply.offer.serial == asker.plainSerial)
    {
      asker.end_ns = 0
    }
    askers[i] = asker
  }

  // MARK: Offers

  /// Entries that are durable here are offered at once, so that the holders' round trip overlaps the followers' writes.
  mutating func raiseFloor(_ stored: StoredIndexes, committed: UInt64) {
    floor = max(floor, stored.own, mutant(.floorBelowCommit) ? 0 : max(stored.quorum, committed))
  }

  /// The members that need an offer before the next heartbeat. `limit_ns` is the latest end of a member's grant.
  func due(now_ns: UInt64, limit_ns: (NodeID) -> UInt64) -> [NodeID] {
    askers.filter {
      let isGranted = isEligible($0, now_ns: now_ns) && limit_ns($0.id) > now_ns
      guard $0.end_ns != 0 else { return isGranted }
      return $0.sent.floor < floor || (!isGranted && $0.sent.serial == $0.grantSerial)
    }
    .map(\.id)
  }

  private func isEligible(_ asker: Asker, now_ns: UInt64) -> Bool {
    asker.reply.wantsGrant && asker.roundTrip_ns < heartbeat_ns && now_ns >= asker.bar.until_ns
  }

  /// The grant for the offer that has `head`, if the member gets one. It ends at `end_ns` at the latest.
  mutating func grant(to id: NodeID, _ head: LeaseOffer.Head, end_ns: UInt64) -> LeaseOffer.Grant? {
    guard let i = askers.firstIndex(where: { $0.id == id }) else { return nil }
    askers[i].sent = (head.serial, head.floor)
    if mutant(.limitFromSentFloor) { askers[i].echoedFloor = head.floor }
    guard isEligible(askers[i], now_ns: head.sent_ns), end_ns > head.sent_ns else {
      askers[i].plainSerial = head.serial
      if mutant(.recallEndsWhenSent) { askers[i].end_ns = 0 }
      return nil
    }
    // A new holder can only get this floor or a later one, so the writes in flight need not wait for its echo.
    if askers[i].end_ns == 0 { askers[i].echoedFloor = head.floor }
    (askers[i].end_ns, askers[i].grantSerial) = (max(askers[i].end_ns, end_ns), head.serial)
    // The holder counts from its reply's stamp, which precedes the arrival here. So delays only shorten its lease.
    let span_ns = end_ns - (mutant(.grantFromArrival) ? head.sent_ns : askers[i].arrived_ns)
    return LeaseOffer.Grant(
      incarnation: askers[i].reply.incarnation, stamp_ns: askers[i].reply.stamp_ns,
      duration_ns: mutant(.noHolderMargin) ? span_ns : span_ns / 10 * 9)
  }

  // MARK: Measurements

  /// Call after Raft's work. A commit that no holder has delayed is recorded with 0.
  mutating func measure(quorum: UInt64, committed index: UInt64, now_ns: UInt64, _ effects: inout Effects) {
    let isHolding = commitLimit != nil
    let released = heldBack.remove { $0.index <= index }
    for (_, since_ns) in released { effects.append(.record(.commitDelay(ns: now_ns - since_ns))) }
    if isHolding, index > committed, released.isEmpty { effects.append(.record(.commitDelay(ns: 0))) }
    committed = index
    if isHolding, quorum > max(index, heldBack.last?.index ?? 0), heldBack.count < Self.heldBackMax {
      heldBack.append((quorum, now_ns))
    }
    for id in exchange(&outwaited, with: []) {
      effects.append(.record(.readLeaseExpired))
      effects.log(.warning, "writes waited for a read lease to expire", ["remote-peer-id": hex(id)])
    }
  }

  func checkInvariants() {
    precondition(Set(askers.map(\.id)).count == askers.count && heldBack.count <= Self.heldBackMax)
    precondition(askers.allSatisfy { $0.grantSerial <= $0.sent.serial && $0.sent.floor <= floor })
  }
}
