// Scripted runs of the simulator, for sequences that random faults rarely reach.

import NeedletailMember
import NeedletailRaft
import NeedletailSimulator
import TestSupport
import Testing

@testable import NeedletailClusterSimulator

extension SimulatedCluster {
  /// Three members that have not started, and no random faults.
  fileprivate static func scripted(from seed: UInt64) throws -> SimulatedCluster {
    var settings = ClusterSettings()
    settings.faults = []
    let clusters = (0..<100).lazy.map { SimulatedCluster(seed: seed &* 100 &+ $0, settings: settings) }
    let cluster = clusters.first { $0.members.count == 3 && $0.profile.latency_ns == 0 }
    return try #require(cluster)
  }

  fileprivate func advance(seconds: Int64) throws {
    let end_ns = now_ns + seconds * 1_000_000_000
    while now_ns < end_ns { try step() }
  }
}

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
    try cluster.advance(seconds: 5)
    try #require(cluster.invariants.membership.everybody.sorted() == [survivor.id, wiped.id].sorted())

    (absent.condition, absent.survivors) = (.sound, [survivor.number])
    try cluster.wipeDisk(wiped)
    try cluster.start(absent)
    try #require(cluster.faults[.wipedDisk] == 1)
    var random = SimulatedRandom(seed)
    try cluster.inject(.pause, at: survivor, &random)
    // Every step checks that neither of them votes.
    try cluster.advance(seconds: 2)
    #expect(wiped.process == nil && survivor.isAwake)
  }
}
