// What the core does for a member whose data differs from a quorum's.
import NeedletailMember
import TestSupport
import Testing

@testable import NeedletailClusterSimulator

@Suite struct DivergedMemberTests {
  private func markDiverged(_ member: SimulatedMember) throws {
    try #require(member.process).status.isDiverged.store(true, ordering: .releasing)
  }

  @Test(arguments: seeds(3)) func aDivergedLeaderHandsOverAndKeepsVoting(seed: UInt64) throws {
    let cluster = try SimulatedCluster.scripted(from: seed)
    let diverged = try cluster.elect()[0]
    try markDiverged(diverged)
    try cluster.advance(until: { cluster.leader().map { $0 !== diverged } == true })
    let first = try #require(cluster.leader())
    cluster.cutOff(first)
    let last = try #require(cluster.members.first { $0 !== first && $0 !== diverged })
    try cluster.advance(until: { cluster.leader() === last })
    try cluster.execute(.put(value: [1]), at: last)
  }

  /// Were it not to campaign, no member could win: it denies its vote to the shorter log.
  @Test(arguments: seeds(3)) func aDivergedMemberPassesOnTheOnlyCompleteLog(seed: UInt64) throws {
    let cluster = try SimulatedCluster.scripted(from: seed)
    let members = try cluster.elect()
    let (leader, diverged, lagging) = (members[0], members[1], members[2])
    try markDiverged(diverged)
    cluster.cutOff(lagging)
    try cluster.execute(.put(value: [1]), at: leader)
    cluster.network.heal()
    cluster.cutOff(leader)
    try cluster.advance(until: { cluster.leader() === lagging })
    try cluster.execute(.put(value: [1]), at: lagging)
  }
}
