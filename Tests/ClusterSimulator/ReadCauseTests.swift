// The simulator's check of read leases, and the one kind of violation that it excuses.

import NeedletailRaft
import TestSupport
import Testing

@testable import NeedletailClusterSimulator
@testable import NeedletailMember

struct ReadCauseTests {
  /// Makes a follower of a leader with a lease forget that leader, and elects the third member with its vote.
  private func electDuringLease(seed: UInt64, forgetting type: MessageType) throws {
    let cluster = try SimulatedCluster.scripted(from: seed) {
      $0.options.readsByLease && $0.options.preVote && $0.options.election_ms == 300
    }
    let members = try cluster.elect()
    let (voter, candidate) = (try #require(members[1].process), try #require(members[2].process))
    cluster.cutOff(members[0])
    try cluster.advance(milliseconds: 25)
    let accepted = stride(from: 1, to: cluster.sockets.count, by: 2).reversed().first {
      cluster.sockets[$0].member === members[1] && cluster.sockets[$0 - 1].member === members[2]
        && cluster.sockets[$0].isOpen
    }
    let late = Message(type, to: members[1].id, from: members[2].id, term: voter.node.standing.term + 1, reject: true)
    voter.peerEvents.append(.received(ConnectionID(UInt32(try #require(accepted))), .raft(late)))
    try candidate.node.step(Message(.appendResponse, to: members[2].id, from: members[1].id, term: late.term))
    try cluster.guarded(members[1]) { _ in }
    try cluster.advance(milliseconds: 1)
    try candidate.node.campaign()
    try cluster.guarded(members[2]) { $0.signals.isWoken = true }
    try cluster.advance(milliseconds: 100)
  }

  @Test(arguments: seeds(2)) func anElectionDuringALeaseIsExcusedOnlyAfterALateRejectionOfAPreVote(seed: UInt64) {
    #expect(throws: KnownLeaseFault.self) { try electDuringLease(seed: seed, forgetting: .preVoteResponse) }
    #expect(throws: Violation.self) { try electDuringLease(seed: seed, forgetting: .appendResponse) }
  }
}
