// Promises, and the leader's lease that follows from them.

import Testing

@testable import NeedletailMember
@testable import NeedletailRaft

private func at(_ ms: UInt64, suspended_ms: UInt64 = 0) -> Instant {
  Instant(monotonic_ns: (ms - suspended_ms) * 1_000_000, boot_ns: ms * 1_000_000, lease_ns: ms * 1_000_000, wall_s: 0)
}

private func standing(_ role: Role, term: UInt64 = 5) -> Standing {
  Standing(role: role, leader: 1, term: term, committed: 9, applied: 9, lastIndex: 9, isChangingMembers: false)
}

private func quorum(_ ids: [NodeID]) -> JointQuorum { JointQuorum(incoming: MemberSet(ids)) }

@Suite struct ReadLeaseTests {
  private static let second_ns: UInt64 = 1_000_000_000

  private func member(
    _ id: NodeID, _ mode: ReadLeaseMode = .leader, election_ms: UInt64 = 1_000, recorded_ms: UInt64 = 0
  )
    -> ReadLeases
  {
    var options = ConsensusOptions()
    (options.readLeases, options.election_ms) = (mode, election_ms)
    return ReadLeases(id, incarnation: id, options, recorded_ns: recorded_ms * 1_000_000, now: at(0))
  }

  private func offer(_ leader: inout ReadLeases, at ms: UInt64, term: UInt64 = 5) throws -> LeaseOffer {
    leader.isOfferDue = true
    let isDue = leader.takeDueOffer(standing(.leader, term: term))
    try #require(isDue)
    return LeaseOffer(head: leader.nextOffer(floor: 0, now: at(ms)))
  }

  private func reply(to offer: LeaseOffer, election_ms: UInt64 = 1_000) throws -> LeaseReply {
    var follower = member(2, election_ms: election_ms)
    let reply = follower.reply(to: offer, standing(.follower, term: offer.head.term), recorded_ns: .max, now: at(7))
    return try #require(reply)
  }

  private func end_ms(_ leader: ReadLeases, voters: [NodeID] = [1, 2, 3], term: UInt64 = 5, now: Instant) -> UInt64 {
    let reads = ReadStanding(voters: quorum(voters), hasCommittedInTerm: true, permitsLease: true)
    return leader.end_ns(standing(.leader, term: term), reads, now: now) / 1_000_000
  }

  private func withholds(_ member: ReadLeases, term: UInt64 = 5, voters: [NodeID] = [1, 2, 3], at ms: UInt64) -> Bool {
    member.withholdsVotes(in: term, voters: quorum(voters), now: at(ms))
  }

  // MARK: The leader

  @Test func aLeaseLastsNineTenthsOfTheStatedPromiseFromTheSendingOfTheOffer() throws {
    for (election_ms, expected_ms): (UInt64, UInt64) in [(1_000, 1_450), (500, 1_270)] {
      var leader = member(1)
      leader.take(try reply(to: try offer(&leader, at: 1_000), election_ms: election_ms), from: 2, now: at(1_200))
      #expect(end_ms(leader, now: at(1_200)) == expected_ms && end_ms(leader, now: at(expected_ms)) == 0)
    }
  }

  @Test func aLeaseEndsWithTheFirstPromiseThatTheQuorumOfVotersNeeds() throws {
    var leader = member(1)
    let voters: [NodeID] = [1, 2, 3, 4, 5]
    for (id, ms, expected_ms): (NodeID, UInt64, UInt64) in [(2, 100, 0), (9, 200, 0), (3, 300, 550), (4, 400, 750)] {
      leader.take(try reply(to: try offer(&leader, at: ms)), from: id, now: at(ms))
      #expect(end_ms(leader, voters: voters, now: at(ms)) == expected_ms, "9 is a learner")
    }
  }

  @Test func aLeaseExpiresWhileTheMachineIsSuspended() throws {
    var leader = member(1)
    leader.take(try reply(to: try offer(&leader, at: 1_000)), from: 2, now: at(1_001))
    #expect(end_ms(leader, now: at(3_010, suspended_ms: 2_000)) == 0)
  }

  @Test func aReplyToAnOfferOfAnotherTermOrToNoOfferGivesNoLease() throws {
    var leader = member(1)
    let old = try reply(to: try offer(&leader, at: 100))
    var forged = try reply(to: try offer(&leader, at: 110, term: 7))
    (forged.offer.sent_ns, forged.promise_ns) = (.max, .max)
    for reply in [old, forged] { leader.take(reply, from: 2, now: at(120)) }
    #expect(end_ms(leader, term: 7, now: at(120)) == 0)
    forged.offer.sent_ns = 110_000_000
    leader.take(forged, from: 2, now: at(120))
    #expect(end_ms(leader, term: 7, now: at(120)) == 560, "the leader's own length bounds the lease")
  }

  @Test func withoutTheFlagAMemberNeitherOffersNorPromises() throws {
    var (plain, leader) = (member(2, .none), member(1))
    let reply = plain.reply(to: try offer(&leader, at: 0), standing(.follower), recorded_ns: .max, now: at(1))
    let offers = plain.takeDueOffer(standing(.leader))
    #expect(reply == nil && !offers && !plain.isUsed)
  }

  // MARK: Promises

  @Test func onlyTimeEndsAPromise() throws {
    var (leader, follower) = (member(1), member(2))
    _ = follower.reply(to: try offer(&leader, at: 0), standing(.follower), recorded_ns: .max, now: at(100))
    #expect(withholds(follower, at: 599) && withholds(follower, term: 6, at: 599) && !withholds(follower, at: 600))
    #expect(!withholds(follower, voters: [2], at: 599), "no lease relies on the only voter")
  }

  @Test func aMemberPromisesOnlyInItsOwnTermAndOnceTheLengthIsDurable() throws {
    var (leader, follower) = (member(1), member(2))
    let offer = try offer(&leader, at: 0)
    let replies = [(6, Self.second_ns), (4, Self.second_ns), (5, Self.second_ns / 4), (5, Self.second_ns / 2)].map {
      follower.reply(to: offer, standing(.follower, term: $0), recorded_ns: $1, now: at(1))?.promise_ns
    }
    #expect(replies == [nil, nil, nil, Self.second_ns / 2])
  }

  @Test(arguments: [ReadLeaseMode.none, .leader])
  func aStartCountsAsAPromiseOfTheRecordedLengthWhateverTheNewFlags(mode: ReadLeaseMode) {
    let restarted = member(2, mode, recorded_ms: 3_000)
    #expect(withholds(restarted, at: 2_999) && !withholds(restarted, at: 3_000))
    #expect(restarted.lengthToRecord_ns(now: at(2_999)) == 3 * Self.second_ns)
    #expect(restarted.lengthToRecord_ns(now: at(3_000)) == (mode == .none ? 0 : Self.second_ns / 2))
  }
}
