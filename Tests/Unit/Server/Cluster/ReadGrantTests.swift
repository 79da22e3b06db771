// The read leases of followers and learners. Member 1 leads term 5, and member 2 asks for a lease.

import Testing

@testable import NeedletailMember
@testable import NeedletailRaft

private func ns(_ ms: UInt64) -> UInt64 { ms * 1_000_000 }

private func at(_ ms: UInt64) -> Instant { Instant(monotonic_ns: ns(ms), boot_ns: ns(ms), lease_ns: ns(ms), wall_s: 0) }

private struct Grantor {
  private static let leading = Standing(
    role: .leader, leader: 1, term: 5, committed: 9, applied: 9, lastIndex: 9, isChangingMembers: false)
  var grants = ReadGrants(ConsensusOptions())
  private var serial: UInt64 = 0

  /// The member has asked at 10 ms.
  init() {
    pass(to: 0)
    reply(to: offer(at: 0, floor: 9), at: 10)
  }

  mutating func pass(to ms: UInt64, afterPause: Bool = false) {
    grants.follow(Self.leading, hasMissedTick: afterPause, now_ns: ns(ms))
  }

  /// A quorum has stored the entry, and all earlier ones are committed.
  mutating func store(_ index: UInt64, at ms: UInt64) {
    var effects = Effects()
    grants.measure(quorum: index, committed: index - 1, now_ns: ns(ms), &effects)
  }

  /// A grant ends 450 ms later.
  mutating func offer(at ms: UInt64, floor: UInt64 = 9, recalls: Bool = false) -> LeaseOffer {
    pass(to: ms)
    serial += 1
    grants.raiseFloor(StoredIndexes(own: floor, quorum: 0), committed: 0)
    let head = LeaseOffer.Head(term: 5, serial: serial, sent_ns: ns(ms), floor: floor)
    return LeaseOffer(head: head, grant: grants.grant(to: 2, head, end_ns: recalls ? 0 : ns(ms + 450)))
  }

  mutating func reply(to offer: LeaseOffer, at ms: UInt64, wants: Bool = true) {
    let reply = LeaseReply(offer: offer.head, promise_ns: ns(500), incarnation: 7, stamp_ns: 1, wantsGrant: wants)
    grants.take(reply, from: 2, now_ns: ns(ms))
  }
}

@Suite struct ReadGrantTests {
  // MARK: The leader

  @Test func aGrantLastsNineTenthsOfTheTimeFromTheReplysArrival() {
    var leader = Grantor()
    #expect(leader.grants.commitLimit == nil && leader.grants.due(now_ns: ns(10)) { _ in .max } == [2])
    #expect(leader.offer(at: 60).grant == LeaseOffer.Grant(incarnation: 7, stamp_ns: 1, duration_ns: ns(450)))
    #expect(leader.grants.nextEnd_ns == ns(510) && leader.grants.due(now_ns: ns(60)) { _ in .max } == [])
  }

  @Test func theCommitLimitIsTheEchoedFloorUntilTheGrantExpires() {
    var leader = Grantor()
    _ = leader.offer(at: 15, floor: 10)
    let offer = leader.offer(at: 20, floor: 12)
    #expect(leader.grants.commitLimit == 10, "a new holder has at least the floor of its first grant")
    leader.reply(to: offer, at: 30)
    leader.pass(to: 469)
    #expect(leader.grants.commitLimit == 12)
    leader.pass(to: 470)
    #expect(leader.grants.commitLimit == nil)
  }

  @Test(arguments: [9, 10]) func anExpiredLeaseIsLoggedWithItsHolderIfAWriteHasWaited(quorum: UInt64) {
    var (leader, effects) = (Grantor(), Effects())
    _ = leader.offer(at: 20)
    for ms: UInt64 in [30, 470, 480] {
      leader.pass(to: ms)
      leader.grants.measure(quorum: quorum, committed: 9, now_ns: ns(ms), &effects)
    }
    let holders = effects.list.compactMap {
      if case .log(let record) = $0 { record.fields[0].value.description } else { nil }
    }
    #expect(holders == (quorum == 10 ? ["2"] : []))
  }

  @Test func theFloorCoversWhatIsDurableHereOrOnAQuorum() {
    var leader = Grantor()
    for (own, quorum, floor): (UInt64, UInt64, UInt64) in [(11, 10, 11), (11, 14, 14), (3, 3, 14)] {
      leader.grants.raiseFloor(StoredIndexes(own: own, quorum: quorum), committed: 0)
      #expect(leader.grants.floor == floor)
    }
  }

  @Test func aHolderIsReleasedOnlyByItsEchoOfAnOfferAfterItsLastGrant() {
    var leader = Grantor()
    let (early, granted) = (leader.offer(at: 20, recalls: true), leader.offer(at: 21))
    leader.reply(to: early, at: 30)
    #expect(leader.grants.holderCount == 1)
    leader.reply(to: granted, at: 31, wants: false)
    #expect(leader.grants.holderCount == 1 && leader.grants.due(now_ns: ns(31)) { _ in .max } == [2])
    let last = leader.offer(at: 32, recalls: true)
    #expect(last.grant == nil && leader.grants.holderCount == 1)
    leader.reply(to: last, at: 40, wants: false)
    #expect(leader.grants.holderCount == 0)
  }

  @Test func aMemberWhoseReplyTookAHeartbeatIntervalGetsNoGrant() {
    var leader = Grantor()
    leader.reply(to: leader.offer(at: 20, recalls: true), at: 120)
    let next = leader.offer(at: 120)
    leader.reply(to: next, at: 219)
    #expect(next.grant == nil && leader.offer(at: 220).grant != nil)
  }

  @Test func aHolderThatKeepsStallingWritesIsBarredForLongerEachTime() {
    var (leader, now_ms, bars_s) = (Grantor(), UInt64(100), [UInt64]())
    for (pause_s, index): (UInt64, UInt64) in zip([0, 0, 0, 0, 0, 0, 0, 0, 60], 10...) {
      now_ms += 1_000 * pause_s
      #expect(leader.offer(at: now_ms).grant != nil)
      leader.store(index, at: now_ms)
      now_ms += 450
      leader.pass(to: now_ms)
      let expired_ms = now_ms
      while leader.grants.due(now_ns: ns(now_ms), limit_ns: { _ in .max }).isEmpty { now_ms += 500 }
      bars_s.append((now_ms - expired_ms) / 1_000)
    }
    #expect(bars_s == [1, 2, 4, 8, 16, 32, 64, 64, 1])
  }

  /// The reply comes at 300 ms, or the grant expires at 470 ms.
  @Test(
    arguments: [
      (nil, 300, false), (nil, 600, false), (200, 300, true), (201, 300, false), (370, 600, true), (371, 600, false),
    ] as [(UInt64?, UInt64, Bool)])
  func aHolderIsBarredOnlyIfACommitHasWaitedAHeartbeatInterval(stored_ms: UInt64?, replied_ms: UInt64, isBarred: Bool) {
    var leader = Grantor()
    let late = leader.offer(at: 20)
    if let stored_ms { leader.store(10, at: stored_ms) }
    leader.pass(to: replied_ms)
    leader.reply(to: late, at: replied_ms)
    leader.store(11, at: replied_ms)
    leader.reply(to: leader.offer(at: replied_ms, floor: 11), at: replied_ms + 10)
    #expect((leader.offer(at: replied_ms + 10, floor: 11).grant == nil) == isBarred)
  }

  @Test(arguments: [300, 600] as [UInt64]) func aLeadersOwnPauseBarsNoHolder(resumed_ms: UInt64) {
    var leader = Grantor()
    _ = leader.offer(at: 15)
    let late = leader.offer(at: 20, floor: 10)
    leader.store(10, at: 21)
    leader.pass(to: resumed_ms, afterPause: true)
    leader.reply(to: late, at: resumed_ms)
    leader.reply(to: leader.offer(at: resumed_ms), at: resumed_ms + 10)
    #expect(leader.offer(at: resumed_ms + 10).grant != nil)
  }

  // MARK: The holder

  private func holder() -> HeldLease {
    var options = ConsensusOptions()
    options.readLeases = .all
    return HeldLease(incarnation: 7, options, now: at(0))
  }

  private func offer(_ serial: UInt64, floor: UInt64, to incarnation: UInt64? = 7) -> LeaseOffer {
    LeaseOffer(
      head: .init(term: 5, serial: serial, sent_ns: 0, floor: floor),
      grant: incarnation.map { .init(incarnation: $0, stamp_ns: ns(100), duration_ns: ns(300)) })
  }

  @Test func aLeaseCountsFromTheStampOfThisProcess() {
    var lease = holder()
    _ = lease.take(offer(1, floor: 9), now: at(200))
    #expect(lease.end_ns(in: 5, now: at(200)) == ns(400) && lease.floor == 9)
    #expect(lease.end_ns(in: 5, now: at(400)) == 0 && lease.end_ns(in: 6, now: at(200)) == 0)
    _ = lease.take(offer(2, floor: 9, to: 8), now: at(210))
    #expect(lease.end_ns(in: 5, now: at(210)) == 0)
  }

  /// Offers can overtake each other when the leader dials again.
  @Test(arguments: [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]], [false, true])
  func theNewestOfferDecidesInAnyOrder(order: [Int], isRecalled: Bool) {
    var lease = holder()
    let offers = [offer(1, floor: 9), offer(2, floor: 10), offer(3, floor: 11, to: isRecalled ? nil : 7)]
    for i in order { _ = lease.take(offers[i], now: at(200)) }
    #expect(lease.floor == 11 && (lease.end_ns(in: 5, now: at(200)) == 0) == isRecalled)
  }

  @Test func aGrantWhoseEndOverflowsIsVoid() {
    var (lease, offer) = (holder(), offer(1, floor: 9))
    offer.grant?.duration_ns = .max
    _ = lease.take(offer, now: at(200))
    #expect(lease.end_ns(in: 5, now: at(200)) == 0)
  }

  @Test func aMemberAsksForTenSecondsAfterARead() {
    var lease = holder()
    #expect(!lease.isWanted(now_ns: ns(1)))
    lease.noteClientRead(now_ns: ns(1_000))
    #expect(!lease.needsTicket(now_ns: ns(5_999)) && lease.needsTicket(now_ns: ns(6_000)))
    #expect(lease.isWanted(now_ns: ns(10_999)) && !lease.isWanted(now_ns: ns(11_000)))
  }

  @Test(arguments: [(5, false), (22, false), (25, true), (200, true)] as [(UInt64, Bool)])
  func aMemberAsksOnlyIfATenthOfItsReadsWouldGain(interval_ms: UInt64, asks: Bool) {
    var lease = holder()
    lease.noteClientRead(now_ns: 0)
    for ms in stride(from: 0, through: 2_500, by: Int(interval_ms)) as StrideThrough<UInt64> {
      lease.follow(committed: ms + 1, roundTrip_ns: ns(20), now_ns: ns(ms))
    }
    #expect(lease.isWanted(now_ns: ns(2_500)) == asks)
  }
}
