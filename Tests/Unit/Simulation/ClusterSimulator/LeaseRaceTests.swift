// The leader's expiries and checkpoints, beside the requests that they race with. None may end a lease early.

import NeedletailMessages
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
    leader = try cluster.elect()[0]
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

  /// The second grant fails, but the renewal must wait until it is applied. The other lease expires meanwhile.
  @Test(arguments: seeds(2)) func aLeaseDoesNotExpireWhileATimelyRenewalWaitsForAnotherGrantOfItsID(seed: UInt64) throws
  {
    let cluster = try SimulatedCluster.scripted(from: seed, members: 1)
    let member = try cluster.elect()[0]
    // With a learner, the consensus thread applies nothing itself.
    try cluster.addLearner(at: member)
    let process = try #require(member.process)
    for lease: Int64 in 1...2 { try cluster.execute(.grant(lease: lease, ttl: 1), at: member) }
    try cluster.advance(milliseconds: 800)
    try cluster.advance(until: { !process.isApplying })
    process.isApplying = true
    try cluster.send(SimulatedRequest(ClusterCommand(id: 99, kind: .grant(lease: 1, ttl: 1))), to: member)
    try cluster.advance(milliseconds: 50)
    cluster.later(400_000_000) { cluster in
      process.isApplying = false
      cluster.applySoon(member, process)
    }
    let response = try cluster.call(SimulatedRequest(renewing: 1), at: member).get()
    #expect(try response.withUnsafeBytes { try LeaseResponse($0).ttl } == 1)
    try cluster.advance(milliseconds: 50)
    #expect(cluster.oracle.leases[1] != nil && cluster.oracle.leases[2] == nil)
  }

  /// The renewal's ReadIndex round ends after the lease's deadline.
  @Test(arguments: seeds(2)) func aLeaseDoesNotExpireWhileATimelyRenewalWaitsForItsRound(seed: UInt64) throws {
    let cluster = try SimulatedCluster.scripted(from: seed) {
      $0.options.election_ms == 300 && $0.options.readLeases == .none
    }
    let members = try cluster.elect()
    try cluster.execute(.grant(lease: 1, ttl: 1), at: members[0])
    try cluster.advance(milliseconds: 950)
    for follower in members.dropFirst() {
      cluster.network.stall(cluster.link(follower, members[0]), until_ns: cluster.now_ns + 150_000_000)
    }
    let response = try cluster.call(SimulatedRequest(renewing: 1), at: members[0])
    #expect(try response.get().withUnsafeBytes { try LeaseResponse($0).ttl } == 1)
  }

  /// The partition spans the lease's deadline, and is too short for an election. A read lease would still confirm.
  @Test(arguments: seeds(2)) func aLeaderRevokesNoLeaseUntilAQuorumHasConfirmedIt(seed: UInt64) throws {
    let cluster = try SimulatedCluster.scripted(from: seed) {
      $0.options.election_ms == 300 && $0.options.readLeases == .none
    }
    let leader = try cluster.elect()[0]
    let process = try #require(leader.process)
    try cluster.execute(.grant(lease: 1, ttl: 1), at: leader)
    try cluster.advance(milliseconds: 950)
    cluster.cutOff(leader)
    let end_ns = cluster.now_ns + 200_000_000
    try cluster.advance(until: { process.runner.core.leases.hasExpired || cluster.now_ns >= end_ns })
    #expect(!process.runner.core.leases.hasExpired && process.node.standing.role == .leader)
    cluster.network.heal()
    try cluster.advance(until: { cluster.oracle.leaseCount == 0 })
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

struct LeaseCheckpointRaceTests {
  /// Leases 1 and 2 have just been granted. The leader is the first member.
  private func start(_ seed: UInt64, ttl: Int64) throws -> (cluster: SimulatedCluster, members: [SimulatedMember]) {
    let cluster = try SimulatedCluster.scripted(from: seed) {
      $0.options.leases.checkpoint_ms == 150 && $0.options.election_ms == 300 && $0.options.preVote && $0.leaseIDs > 1
    }
    let members = try cluster.elect()
    for lease: Int64 in [1, 2] { try cluster.execute(.grant(lease: lease, ttl: ttl), at: members[0]) }
    return (cluster, members)
  }

  private func ttl(of response: Response) throws -> Int64 {
    try response.get().withUnsafeBytes { try LeaseResponse($0).ttl }
  }

  @Test(arguments: seeds(4)) func aCheckpointThatAnElectionHasLostLeavesNoTraceWhenItsLeaderReturns(seed: UInt64) throws
  {
    let (cluster, members) = try start(seed, ttl: 60)
    try cluster.advance(milliseconds: 2_900)
    cluster.cutOff(members[0])
    try cluster.advance(milliseconds: 2_000)
    #expect(try ttl(of: cluster.call(SimulatedRequest(renewing: 1), at: members[1])) == 60)
    cluster.network.heal()
    try cluster.execute(.put(value: [1]), at: members[0])
    try cluster.transferLeadership(to: members[0])
    #expect(try ttl(of: cluster.call(SimulatedRequest(.leaseTimeToLive, LeaseRequest(1)), at: members[0])) >= 59)
  }

  @Test(arguments: seeds(4)) func aCheckpointSkipsALeaseThatIsBeingReplaced(seed: UInt64) throws {
    let (cluster, members) = try start(seed, ttl: 2)
    cluster.stallDisks(milliseconds: 250)
    for kind in [ClusterCommand.Kind.revoke(lease: 1), .grant(lease: 1, ttl: 600)] {
      try cluster.sendUnattended(kind, to: members[0])
    }
    try cluster.advance(milliseconds: 600)
    #expect(cluster.oracle.leases[1]?.ttl == 600 && cluster.faults[.leaseCheckpoint] > 0)
  }

  /// Only the first renewal has to undo a checkpoint. The simulator checks the order of the responses.
  @Test(arguments: seeds(4), [0, 1]) func aRenewalThatUndoesACheckpointIsNotOvertaken(seed: UInt64, member: Int) throws
  {
    let (cluster, members) = try start(seed, ttl: 60)
    try cluster.advance(milliseconds: 1_500)
    try cluster.send(SimulatedRequest(renewing: 1), to: members[member])
    #expect(try ttl(of: cluster.call(SimulatedRequest(renewing: 9), at: members[member])) == 0)
    #expect(cluster.faults[.checkpointUndone] == 1)
  }
}
