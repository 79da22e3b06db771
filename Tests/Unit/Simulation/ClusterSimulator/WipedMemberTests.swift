// A member whose disk was wiped must not vote, and must not begin a cluster of its own.

import NeedletailMember
import NeedletailMessages
import NeedletailRaft
import NeedletailSimulator
import TestSupport
import Testing

@testable import NeedletailClusterSimulator

struct WipedMemberTests {
  @Test func onlyTheFirstMemberOfAGrownClusterWarnsAboutItsFlags() throws {
    let cluster = try SimulatedCluster.scripted(from: 1, members: 1)
    var warnings: [Substring] = []
    cluster.trace = {
      if $0.contains("add --initial-cluster-state existing") { warnings.append($0.split(separator: " ")[2]) }
    }
    let first = try cluster.elect()[0]
    #expect(warnings.isEmpty)
    try cluster.addLearner(at: first)
    #expect(warnings == ["m1:"])
    cluster.stop(first, powerCut: false)
    try cluster.advance(milliseconds: 1_000)
    #expect(warnings == ["m1:", "m1:"])
  }

  /// Only the simulator's disasters allow for the empty store that this member would serve.
  @Test func theFirstMemberOfAGrownClusterIsNotWipedWhileClientsRun() throws {
    let cluster = try SimulatedCluster.scripted(from: 1, members: 1)
    let first = try cluster.elect()[0]
    let second = try cluster.addLearner(at: first)
    try cluster.wipeDisk(first)
    #expect(cluster.faults[.wipedDisk] == 0)
    try cluster.wipeDisk(second)
    #expect(cluster.faults[.wipedDisk] == 1)
  }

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
