// Sequences in which a second leader could be elected during a read lease. The simulator's checks fail if one is.

import NeedletailRaft
import TestSupport
import Testing

@testable import NeedletailClusterSimulator
@testable import NeedletailMember

struct ReadCauseTests {
  private func cluster(_ seed: UInt64) throws -> SimulatedCluster {
    try .scripted(from: seed) {
      $0.options.readLeases == .leader && $0.options.preVote && $0.options.election_ms == 300
    }
  }

  private func hasLease(_ member: SimulatedMember, _ cluster: SimulatedCluster) -> Bool {
    member.process?.status.reads.holdsLease(boot_ns: cluster.instant(member).boot_ns) == true
  }

  /// Cuts the leader off, and waits until another has been elected and has acknowledged a write.
  private func replace(_ leader: SimulatedMember, _ cluster: SimulatedCluster, meanwhile: () throws -> Void = {}) throws
  {
    try #require(hasLease(leader, cluster))
    cluster.cutOff(leader)
    try meanwhile()
    try cluster.advance(until: {
      cluster.members.contains { $0 !== leader && $0.process?.runner.core.isLeading == true }
    })
    #expect(!hasLease(leader, cluster))
  }

  /// Raises the member's term, which makes it forget its leader.
  private func rejectLate(at member: SimulatedMember, by other: SimulatedMember, _ cluster: SimulatedCluster) throws {
    let node = try #require(member.process).node
    try node.step(Message(.preVoteResponse, to: member.id, from: other.id, term: node.standing.term + 1, reject: true))
    try cluster.guarded(member) { $0.signals.isWoken = true }
  }

  @Test(arguments: seeds(2)) func aLateRejectionOfAPreVoteEndsNoPromise(seed: UInt64) throws {
    let cluster = try cluster(seed)
    let members = try cluster.elect()
    try replace(members[0], cluster) {
      try rejectLate(at: members[1], by: members[2], cluster)
      try rejectLate(at: members[2], by: members[1], cluster)
      for _ in 0..<20 {
        try cluster.advance(milliseconds: 10)
        try members[2].process?.node.campaign()
        try cluster.guarded(members[2]) { $0.signals.isWoken = true }
      }
    }
  }

  @Test(arguments: seeds(2)) func aLeaderWithALongerElectionTimeoutCountsOnlyWhatItsFollowersPromise(seed: UInt64)
    throws
  {
    let cluster = try cluster(seed)
    var slow = cluster.options
    (slow.heartbeat_ms, slow.election_ms) = (100, 3_000)
    cluster.members[0].scriptedOptions = slow
    if try cluster.elect()[0] !== cluster.members[0] { try cluster.transferLeadership(to: cluster.members[0]) }
    try cluster.advance(until: { hasLease(cluster.members[0], cluster) })
    try replace(cluster.members[0], cluster)
  }

  @Test(arguments: seeds(2)) func followersThatRestartWithoutTheFlagKeepTheirPromises(seed: UInt64) throws {
    let cluster = try cluster(seed)
    let members = try cluster.elect()
    var plain = cluster.options
    (plain.readLeases, plain.heartbeat_ms, plain.election_ms) = (.none, 5, 25)
    try replace(members[0], cluster) {
      for member in members.dropFirst() {
        member.scriptedOptions = plain
        cluster.stop(member, powerCut: true, for_ns: 100_000...200_000)
      }
    }
    try cluster.advance(milliseconds: 200)
    #expect(members.dropFirst().allSatisfy { $0.process?.node.termFile.withholding_ns == 0 })
  }

  @Test(arguments: seeds(2)) func aFollowerThatCannotDialItsLeaderStopsPromisingAndReportsNoLeader(seed: UInt64) throws
  {
    let cluster = try cluster(seed)
    let members = try cluster.elect()
    cluster.network.blockDialing(cluster.link(members[1], members[0]))
    cluster.resetConnections(of: members[1])
    try cluster.advance(until: { members[1].process?.status.isLeaderless.load(ordering: .relaxed) == true })
    #expect(hasLease(members[0], cluster))
  }

  @Test(arguments: seeds(2)) func aLeaderThatWasSuspendedHasNoLeaseWhenItResumes(seed: UInt64) throws {
    let cluster = try cluster(seed)
    let leader = try cluster.elect()[0]
    try replace(leader, cluster) { cluster.suspend(leader, for_ns: 1_500_000_000) }
    try cluster.advance(milliseconds: 1_500)
  }
}
