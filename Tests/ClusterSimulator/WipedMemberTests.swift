// A member whose disk was wiped must not vote.

import NeedletailMember
import NeedletailRaft
import NeedletailSimulator
import TestSupport
import Testing

@testable import NeedletailClusterSimulator

struct WipedMemberTests {
  /// The wiped member and the removed one have no state, and are two of the three members in their flags.
  @Test(arguments: seeds(8)) func aWipedMemberExitsInsteadOfFormingAQuorumWithARemovedMemberThatHasNoData(
    seed: UInt64
  ) throws {
    let cluster = try SimulatedCluster.scripted(from: seed)
    let (survivor, wiped, absent) = (cluster.members[0], cluster.members[1], cluster.members[2])
    for member in [survivor, wiped] { try cluster.start(member) }
    // The operator removes a member in this condition.
    absent.condition = .withoutLog
    try cluster.operate()
    try cluster.advance(milliseconds: 5_000)
    try #require(cluster.invariants.membership.everybody.sorted() == [survivor.id, wiped.id].sorted())

    (absent.condition, absent.survivors) = (.sound, [survivor.number])
    try cluster.wipeDisk(wiped)
    try cluster.start(absent)
    try #require(cluster.faults[.wipedDisk] == 1)
    var random = SimulatedRandom(seed)
    try cluster.inject(.pause, at: survivor, &random)
    // Every step checks that neither of them votes.
    try cluster.advance(milliseconds: 2_000)
    #expect(wiped.process == nil && survivor.isAwake)
  }
}
