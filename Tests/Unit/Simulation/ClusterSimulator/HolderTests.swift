// What read leases at followers and learners cost and save, in virtual time.

import NeedletailClient
import NeedletailMessages
import TestSupport
import Testing

@testable import NeedletailClusterSimulator
@testable import NeedletailMember

private struct Holders {
  let cluster: SimulatedCluster
  /// The leader is first.
  let members: [SimulatedMember]

  /// The server's default timing, and a round trip of 50 ms, plus occasional delays. All members have served a read.
  init(_ seed: UInt64, members count: Int = 3, _ mode: ReadLeaseMode = .all) throws {
    cluster = try .scripted(from: seed, members: count) {
      $0.options.election_ms == 300 && $0.options.readLeases == mode
    }
    var options = cluster.options
    (options.heartbeat_ms, options.election_ms, options.second_ns) = (100, 1_000, 1_000_000_000)
    // The random runs' tiny messages would replicate steady writes late and in bursts, between which a lease is useful.
    let server = ConsensusOptions()
    (options.messageBytesMax, options.messagesInFlightMax) = (server.messageBytesMax, server.messagesInFlightMax)
    options.uncommittedBytesMax = server.uncommittedBytesMax
    for member in cluster.members {
      member.scriptedOptions = options
      member.disk_ns = 500_000...500_000
    }
    members = try cluster.elect(within_ms: 4_500)
    cluster.network.latency_ns = 25_000_000
    for member in members { _ = try get_ms(at: member) }
    try cluster.advance(milliseconds: 400)
  }

  var holderCount: Int { cluster.leader()?.process?.status.readLeaseHolders.load(ordering: .relaxed) ?? 0 }

  private func time_ms(_ body: () throws -> Void) rethrows -> Int64 {
    let start_ns = cluster.now_ns
    try body()
    return (cluster.now_ns - start_ns) / 1_000_000
  }

  func get_ms(at member: SimulatedMember) throws -> Int64 {
    try time_ms { _ = try cluster.call(SimulatedRequest(RangeRequest(.key([1]))), at: member).get() }
  }

  func write_ms(at member: SimulatedMember) throws -> Int64 {
    try time_ms { try cluster.execute(.grant(lease: Int64(cluster.requests.count), ttl: 600), at: member) }
  }

  /// The slowest of the writes at the member during that time.
  func slowestWrite_ms(at member: SimulatedMember, for_ms: Int64) throws -> Int64 {
    var slowest_ms: Int64 = 0
    let end_ns = cluster.now_ns + for_ms * 1_000_000
    while cluster.now_ns < end_ns { slowest_ms = max(slowest_ms, try write_ms(at: member)) }
    return slowest_ms
  }
}

struct HolderTests {
  @Test(arguments: seeds(1), [3, 5]) func holdersReadAtOnceAndAWriteTakesOneRoundTrip(seed: UInt64, count: Int) throws {
    let holders = try Holders(seed, members: count)
    #expect(holders.holderCount == count - 1)
    #expect(try holders.members.map(holders.get_ms) == Array(repeating: 0, count: count))
    #expect(try holders.write_ms(at: holders.members[0]) < 100)
    #expect(try holders.get_ms(at: holders.members[1]) < 100)
  }

  /// The last gets before the commit's arrival begin narrow rounds. The simulator fails if the holder then spins.
  @Test(arguments: seeds(1)) func aHolderSleepsWhileItsUnneededRoundsAreInFlight(seed: UInt64) throws {
    let holders = try Holders(seed, members: 5)
    let (cluster, holder) = (holders.cluster, holders.members[1])
    for lease: Int64 in 1...5 {
      let write = ClusterCommand(id: UInt64(cluster.requests.count), kind: .grant(lease: lease, ttl: 600))
      try cluster.send(SimulatedRequest(write), to: holders.members[0])
      try cluster.advance(milliseconds: 60)
      for _ in 0..<30 {
        try cluster.send(SimulatedRequest(RangeRequest(.key([1]))), to: holder)
        try cluster.advance(milliseconds: 1)
      }
      try cluster.advance(milliseconds: 300)
    }
    #expect(holders.holderCount == 4)
  }

  @Test(arguments: seeds(1)) func aHoldersCrashStallsWritesOnceForLessThanItsPromise(seed: UInt64) throws {
    let holders = try Holders(seed)
    let leader = holders.members[0]
    holders.cluster.stop(holders.members[2], powerCut: true, for_ns: 9_000_000_000...9_000_000_000)
    #expect(try 250...460 ~= holders.write_ms(at: leader))
    #expect(try holders.slowestWrite_ms(at: leader, for_ms: 1_000) < 200)
    #expect(leader.process?.status.expiredReadLeases.load(ordering: .relaxed) == 1)
  }

  @Test(arguments: seeds(1)) func aHolderThatCannotHearTheLeaderStallsWritesOnlyOnce(seed: UInt64) throws {
    let holders = try Holders(seed)
    let (cluster, leader) = (holders.cluster, holders.members[0])
    cluster.network.stall(cluster.link(leader, holders.members[2]), until_ns: cluster.now_ns + 5_000_000_000)
    #expect(try holders.write_ms(at: leader) <= 460)
  }

  @Test(arguments: seeds(1), [0, 2]) func aGracefulStopOutwaitsNoLease(seed: UInt64, place: Int) throws {
    let holders = try Holders(seed)
    let (cluster, stopping) = (holders.cluster, holders.members[place])
    try cluster.guarded(stopping) { cluster.beginGracefulStop(stopping, $0) }
    #expect(try holders.slowestWrite_ms(at: holders.members[1], for_ms: 800) < 400)
    #expect(holders.members[0].process?.status.expiredReadLeases.load(ordering: .relaxed) ?? 0 == 0)
  }

  @Test(arguments: seeds(1)) func aMembershipChangeRecallsTheLeasesAndTheyReturn(seed: UInt64) throws {
    let holders = try Holders(seed)
    try holders.cluster.advance(milliseconds: 4_000)
    let learner = try holders.cluster.addLearner(at: holders.members[0])
    #expect(holders.holderCount == 2)
    #expect(try holders.get_ms(at: learner) >= 50)
    try holders.cluster.advance(milliseconds: 400)
    #expect(try holders.get_ms(at: learner) == 0 && holders.holderCount == 3)
  }

  @Test(arguments: seeds(1)) func onlyClientsReadsKeepALease(seed: UInt64) throws {
    let holders = try Holders(seed)
    let (cluster, reader, checked) = (holders.cluster, holders.members[1], holders.members[2])
    let rounds = reader.process?.status.reads.rounds.load(ordering: .relaxed)
    for _ in 0..<12 {
      try cluster.advance(milliseconds: 1_000)
      #expect(try holders.get_ms(at: reader) < 10)
      try cluster.guarded(checked) { $0.inbox.afterReadIndex { _ in } }
    }
    #expect(holders.holderCount == 1 && reader.process?.status.reads.rounds.load(ordering: .relaxed) == rounds)
  }

  @Test(arguments: seeds(1)) func steadyWritesEndTheLeasesUntilTheyStop(seed: UInt64) throws {
    let holders = try Holders(seed)
    for number: Int64 in 1...500 {
      let grant = ClusterCommand(id: UInt64(number), kind: .grant(lease: 1_000 + number, ttl: 600))
      try holders.cluster.send(SimulatedRequest(grant), to: holders.members[0])
      try holders.cluster.advance(milliseconds: 5)
    }
    #expect(holders.holderCount == 0)
    try holders.cluster.advance(milliseconds: 500)
    #expect(holders.holderCount == 2)
  }

  @Test(
    arguments: seeds(1),
    [(25, ""), (60, "its round trip is longer"), (260, "too few voters")] as [(Int64, String)])
  func theLeaderLogsWhyALeaseIsMissing(seed: UInt64, _ setup: (latency_ms: Int64, reason: String)) throws {
    let holders = try Holders(seed)
    holders.cluster.network.latency_ns = setup.latency_ms * 1_000_000
    for _ in 0..<16 {
      holders.cluster.read(at: holders.members[1])
      try holders.cluster.advance(milliseconds: 500)
    }
    let messages = holders.members[0].missingLeaseMessages
    #expect(messages.isEmpty == setup.reason.isEmpty && messages.allSatisfy { $0.contains(setup.reason) })
    #expect(holders.members[1].missingLeaseMessages.isEmpty)
  }

  @Test(arguments: seeds(1)) func withLeaderNoFollowerGetsALease(seed: UInt64) throws {
    let holders = try Holders(seed, .leader)
    #expect(try holders.holderCount == 0 && holders.get_ms(at: holders.members[1]) >= 50)
  }

  /// The simulator's check C2 fails if the voter would serve a read while the learner is ahead.
  @Test(arguments: seeds(2), [false, true])
  func theOnlyVoterWaitsForAnEntryThatItsLearnerHasApplied(seed: UInt64, readsLease: Bool) throws {
    let cluster = try SimulatedCluster.scripted(from: seed, members: 1)
    let voter = try cluster.elect()[0]
    let (learner, process) = (try cluster.addLearner(at: voter), try #require(voter.process))
    process.isApplying = true
    try cluster.send(SimulatedRequest(ClusterCommand(id: 1, kind: .grant(lease: 7, ttl: 60))), to: voter)
    try cluster.advance(until: { learner.process?.tree.applied.index ?? 0 > process.tree.applied.index })
    cluster.later(20_000_000) { cluster in
      process.isApplying = false
      cluster.applySoon(voter, process)
    }
    let keys = SimulatedRequest(.leaseTimeToLive, LeaseRequest(8, keys: true))
    _ = try cluster.call(readsLease ? keys : SimulatedRequest(RangeRequest(.key([1]))), at: voter).get()
    #expect(process.tree.applied.index == learner.process?.tree.applied.index)
  }
}
