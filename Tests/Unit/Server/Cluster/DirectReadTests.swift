// A follower's reads that the voters confirm directly. Member 1 leads term 5.

import Testing

@testable import NeedletailMember
@testable import NeedletailRaft

private struct Asker {
  var reads: DirectReads
  var voters: [NodeID]
  /// The members that speak an earlier protocol, or are not connected.
  var unreachable: [NodeID] = []

  init(_ id: NodeID = 2, voters: [NodeID] = [1, 2, 3, 4, 5]) { (reads, self.voters) = (DirectReads(id), voters) }

  private var route: DirectReads.Route {
    { [unreachable] in unreachable.contains($0) ? nil : ConnectionID(UInt32($0)) }
  }

  private func recipients(_ effects: Effects) -> [NodeID] {
    effects.list.compactMap { if case .peer(.send(let line, .readQuery)) = $0 { NodeID(line.rawValue) } else { nil } }
  }

  /// The members that are asked. Nil if the round takes Raft's path.
  mutating func ask(_ round: UInt64, hasCommittedInTerm: Bool = true) -> [NodeID]? {
    let standing = ReadStanding(
      voters: JointQuorum(incoming: MemberSet(voters)), hasCommittedInTerm: hasCommittedInTerm, permitsLease: false)
    var effects = Effects()
    let route = route
    return reads.ask(round: round, leader: 1, standing, now_ns: 10, route: route, &effects) ? recipients(effects) : nil
  }

  mutating func widen() -> [NodeID] {
    var effects = Effects()
    let route = route
    reads.widen(route: route, &effects)
    return recipients(effects)
  }

  /// The round that the response confirms, or 0.
  mutating func hear(
    _ round: UInt64, from member: NodeID, term: UInt64 = 5, ownTerm: UInt64 = 5, leaders: [NodeID] = [1, 2, 3, 4, 5],
    isFinal: Bool = false
  ) -> UInt64 {
    let index = ReadResponse.Index(committed: 40, voters: MemberSet(leaders), isFinal: isFinal)
    let (response, own) = (ReadResponse(round: round, term: term, index: member == 1 ? index : nil), MemberSet(voters))
    let confirmed = reads.take(response, from: member, term: ownTerm, ownVoters: own)
    reads.checkInvariants()
    #expect(confirmed?.index ?? 40 == 40)
    return confirmed?.round ?? 0
  }
}

@Suite struct DirectReadTests {
  @Test func theLeaderAndOneMoreOfFiveVotersConfirmARoundInEitherOrder() {
    for order: [NodeID] in [[1, 4], [4, 1]] {
      var asker = Asker()
      #expect(asker.ask(1) == [1, 3, 4, 5])
      #expect(order.map { asker.hear(1, from: $0) } == [0, 1])
    }
  }

  @Test func aLaterTermThanTheLeadersConfirmsNothing() {
    var asker = Asker()
    _ = asker.ask(1)
    #expect([asker.hear(1, from: 1), asker.hear(1, from: 3, term: 6), asker.hear(1, from: 4, term: 4)] == [0, 0, 1])
    _ = asker.ask(2)
    #expect([asker.hear(2, from: 1), asker.hear(2, from: 4, ownTerm: 6)] == [0, 0], "the asker may have voted")
  }

  @Test func aResponseCountsForItsRoundAndEarlierOnes() {
    var asker = Asker()
    for round: UInt64 in 1...3 { _ = asker.ask(round) }
    #expect([asker.hear(3, from: 1), asker.hear(2, from: 3), asker.hear(4, from: 4)] == [0, 2, 0])
    #expect(asker.hear(3, from: 4) == 3)
  }

  @Test func theQuorumIsOneOfTheLeadersVoters() {
    var asker = Asker(voters: [1, 2, 3, 4])
    _ = asker.ask(1)
    #expect([1, 4, 3].map { asker.hear(1, from: $0, leaders: [1, 2, 3, 5, 6]) } == [0, 0, 1])
  }

  @Test func aLearnerDoesNotCountItself() {
    var asker = Asker(9, voters: [1, 2, 3])
    #expect(asker.ask(1) == [1, 2, 3])
    #expect([1, 3].map { asker.hear(1, from: $0, leaders: [1, 2, 3]) } == [0, 1])
  }

  @Test func aLeaderWithALeaseConfirmsAloneAndIsThenAskedAlone() {
    var asker = Asker()
    _ = asker.ask(1)
    #expect(asker.hear(1, from: 1, isFinal: true) == 1)
    #expect([asker.ask(2), asker.widen()] == [[1], [3, 4, 5]])
  }

  @Test func frequentRoundsGoToTheVoterThatRespondedFirstUntilTheyAreWidened() {
    var asker = Asker()
    _ = asker.ask(1)
    for member: NodeID in [4, 1, 5, 3] { _ = asker.hear(1, from: member) }
    #expect([asker.ask(2), asker.widen()] == [[1, 4], [3, 5]])
    #expect([1, 3].map { asker.hear(2, from: $0) } == [0, 2])
    #expect([asker.ask(3), asker.widen(), asker.widen(), asker.ask(4)] == [[1, 3], [4, 5], [], [1, 3, 4, 5]])
  }

  @Test func aRoundTakesRaftsPathUnlessAskingDirectlyCanSaveARoundTrip() {
    var (three, new, mixed, old, paused) = (Asker(voters: [1, 2, 3]), Asker(), Asker(), Asker(), Asker())
    (mixed.unreachable, old.unreachable) = ([3, 4, 5], [1])
    paused.reads.pause(until_ns: 11)
    let asked = [three.ask(1), new.ask(1, hasCommittedInTerm: false), mixed.ask(1), old.ask(1), paused.ask(1)]
    #expect(asked.allSatisfy { $0 == nil })
    mixed.unreachable = [3, 4]
    #expect(mixed.ask(2) == [1, 5])
  }

  @Test func onlyALeaderThatHasCommittedInItsTermRespondsWithAnIndex() {
    func response(_ role: Role, voters: [NodeID] = [1, 2, 3], hasCommitted: Bool = true) -> ReadResponse? {
      DirectReads.response(
        to: 7, of: 1,
        Standing(role: role, leader: 1, term: 5, committed: 40, applied: 9, lastIndex: 50, isChangingMembers: false),
        ReadStanding(
          voters: JointQuorum(incoming: MemberSet(voters)), hasCommittedInTerm: hasCommitted, permitsLease: false),
        holdsLease: false)
    }
    let plain = ReadResponse(round: 7, term: 5)
    #expect(response(.leader)?.index == .init(committed: 40, voters: MemberSet([1, 2, 3]), isFinal: false))
    #expect(response(.leader, hasCommitted: false) == plain && response(.follower) == plain)
    #expect(response(.preCandidate, voters: [1]) == nil, "it has committed its whole log at its start")
  }
}
