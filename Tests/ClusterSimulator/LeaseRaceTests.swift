// A lease expires while a client revokes it and grants its ID again. The expiry must not revoke the new lease.

import NeedletailRaft
import TestSupport
import Testing

@testable import NeedletailClusterSimulator
@testable import NeedletailMember

private struct Script {
  let cluster: SimulatedCluster
  let leader: SimulatedMember
  let process: SimulatedProcess

  /// Elects a leader, and grants the leases with a TTL of one second.
  init(seed: UInt64, leases: ClosedRange<Int64>) throws {
    cluster = try SimulatedCluster.scripted(from: seed)
    for member in cluster.members { try cluster.start(member) }
    try cluster.advance(milliseconds: 2_000)
    leader = try #require(cluster.leader())
    process = try #require(leader.process)
    for lease in leases { try send(.grant(lease: lease, ttl: 1), to: leader) }
  }

  private func send(_ kind: ClusterCommand.Kind, to member: SimulatedMember) throws {
    try cluster.send(SimulatedRequest(ClusterCommand(id: UInt64(cluster.requests.count), kind: kind)), to: member)
  }

  func replace(_ lease: Int64, at member: SimulatedMember) throws {
    try send(.revoke(lease: lease), to: member)
    try send(.grant(lease: lease, ttl: 600), to: member)
  }

  /// Stops between the turn that finds an expired lease and the turn that proposes its revocation.
  func advanceToExpiry() throws {
    let end_ns = cluster.now_ns + 2_000_000_000
    while !process.runner.core.leases.hasExpired, cluster.now_ns < end_ns { try cluster.step() }
    try #require(process.runner.core.leases.hasExpired)
  }
}

struct LeaseRaceTests {
  /// One lease is replaced every few milliseconds around the deadline, so that the expiries meet revocations at every
  /// stage: forwarded, appended, committed and applied.
  @Test(arguments: seeds(8)) func leasesThatAreReplacedAroundTheirDeadlineSurvive(seed: UInt64) throws {
    let script = try Script(seed: seed, leases: 1...50)
    let cluster = script.cluster
    try cluster.advance(milliseconds: 950)
    for member in cluster.members { member.disk_ns = 5_000_000...20_000_000 }
    for lease: Int64 in 1...50 {
      try script.replace(lease, at: cluster.members[Int(lease) % 3])
      try cluster.advance(milliseconds: 3)
    }
    try cluster.advance(milliseconds: 4_000)
    #expect(cluster.oracle.leaseCount == 50)
  }

  @Test(arguments: seeds(4)) func aLeaseThatIsReplacedInTheTurnOfItsExpirySurvives(seed: UInt64) throws {
    let script = try Script(seed: seed, leases: 1...1)
    try script.advanceToExpiry()
    try script.replace(1, at: script.leader)
    try script.cluster.advance(milliseconds: 4_000)
    #expect(script.cluster.faults[.leaseExpiry] == 1 && script.cluster.oracle.leaseCount == 1)
  }

  /// Raft accepts no proposal during a leadership transfer. This one times out, because its target is down.
  @Test(arguments: seeds(4)) func anExpiryThatRaftRejectsIsRepeatedLater(seed: UInt64) throws {
    let script = try Script(seed: seed, leases: 1...1)
    let cluster = script.cluster
    let target = try #require(cluster.members.first { $0 !== script.leader })
    // A spare is not restarted.
    target.condition = .spare
    cluster.stop(target, powerCut: false)
    try script.advanceToExpiry()
    script.process.node.transferLeader(to: target.id)
    try cluster.advance(milliseconds: 1_000)
    #expect(cluster.oracle.leaseCount == 1)
    try cluster.advance(milliseconds: 4_000)
    #expect(cluster.oracle.leaseCount == 0 && script.process.leftover == nil)
  }
}
