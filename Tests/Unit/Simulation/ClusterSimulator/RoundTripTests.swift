// The round trips of linearizable calls, counted in virtual time.

import NeedletailClient
import NeedletailMessages
import TestSupport
import Testing

@testable import NeedletailClusterSimulator
@testable import NeedletailMember

private struct Distant {
  private static let trip_ns: Int64 = 200_000_000
  let cluster: SimulatedCluster
  /// The leader is first.
  let members: [SimulatedMember]

  /// The lease 7 exists.
  init(_ seed: UInt64, members count: Int, _ mode: ReadLeaseMode = .none) throws {
    cluster = try .scripted(from: seed, members: count) {
      $0.options.election_ms == 300 && $0.options.readLeases == mode
    }
    var options = cluster.options
    (options.heartbeat_ms, options.election_ms) = (100, 1_000)
    (options.readLeases, options.second_ns) = (mode, 1_000_000_000)
    members = cluster.members
    for member in members {
      member.scriptedOptions = options
      try cluster.start(member)
    }
    try cluster.advance(until: { [cluster] in cluster.leader() != nil })
    try cluster.advance(milliseconds: 500)
    cluster.leader()?.process?.node.transferLeader(to: members[0].id)
    try cluster.advance(milliseconds: 1_000)
    try #require(cluster.leader() === members[0])
    try cluster.execute(.grant(lease: 7, ttl: 600), at: members[0])
    cluster.network.latency_ns = Self.trip_ns / 2
    try cluster.advance(milliseconds: 500)
  }

  static var get: SimulatedRequest { SimulatedRequest(RangeRequest(.key([1]))) }

  func trips(_ request: SimulatedRequest, at place: Int) throws -> Int64 {
    let start_ns = cluster.now_ns
    _ = try cluster.call(request, at: members[place]).get()
    return (cluster.now_ns - start_ns + Self.trip_ns / 2) / Self.trip_ns
  }

  /// Of a get and of a renewal at the leader, and of both at a follower.
  func table() throws -> [Int64] {
    try [0, 1].flatMap { [try trips(Self.get, at: $0), try trips(SimulatedRequest(renewing: 7), at: $0)] }
  }
}

struct RoundTripTests {
  /// docs/operate/read-modes.md has this table.
  @Test(arguments: seeds(1)) func callsTakeTheDocumentedRoundTrips(seed: UInt64) throws {
    #expect(try Distant(seed, members: 3).table() == [1, 1, 1, 1])
    #expect(try Distant(seed, members: 5).table() == [1, 1, 1, 2])
    #expect(try Distant(seed, members: 3, .leader).table() == [0, 0, 1, 1])
    #expect(try Distant(seed, members: 5, .leader).table() == [0, 0, 1, 1])
  }

  /// Two reads in quick succession, so that the second goes to the nearest quorum only. Each other member stalls in turn.
  @Test(arguments: seeds(1), [0, 1]) func aStalledVoterCostsAReadNoRoundTrip(seed: UInt64, asker: Int) throws {
    let distant = try Distant(seed, members: 5)
    let cluster = distant.cluster
    for stalled in distant.members.dropFirst(2) {
      _ = try distant.trips(Distant.get, at: asker)
      try cluster.advance(milliseconds: 50)
      for other in distant.members {
        cluster.network.stall(cluster.link(stalled, other), until_ns: cluster.now_ns + 800_000_000)
      }
      try cluster.send(Distant.get, to: distant.members[asker])
      let rounds = { distant.members[asker].process?.status.reads.rounds.load(ordering: .relaxed) }
      let before = rounds()
      try cluster.advance(until: { rounds() != before })
      #expect(try distant.trips(Distant.get, at: asker) == 1)
      try cluster.advance(milliseconds: 1_000)
    }
  }

  @Test(arguments: seeds(1)) func aFollowerThatReachesOnlyTheLeaderStillReads(seed: UInt64) throws {
    let distant = try Distant(seed, members: 5)
    distant.cluster.network.partition([2], from: [3, 4, 5], isOneWay: false)
    _ = try distant.trips(Distant.get, at: 1)
    #expect(try distant.trips(Distant.get, at: 1) == 2)
  }

  /// The follower has acknowledged the grant, and the leader has not applied it yet.
  @Test(arguments: seeds(2)) func aForwardedRenewalWaitsForTheLeadersCommitIndex(seed: UInt64) throws {
    let cluster = try SimulatedCluster.scripted(from: seed)
    let members = try cluster.elect()
    let process = try #require(members[0].process)
    process.isApplying = true
    try cluster.execute(.grant(lease: 7, ttl: 60), at: members[1])
    cluster.later(20_000_000) { cluster in
      process.isApplying = false
      cluster.applySoon(members[0], process)
    }
    let response = try cluster.call(SimulatedRequest(renewing: 7), at: members[1]).get()
    #expect(try response.withUnsafeBytes { try LeaseResponse($0).ttl } == 60)
  }
}
