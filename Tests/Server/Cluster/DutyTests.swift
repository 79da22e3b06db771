// Guarantees that hold on every member that a client connects to.
import Foundation
import NeedletailClient
import NeedletailMessages
import NeedletailServer
import NeedletailThreads
import TestSupport
import Testing

@testable import NeedletailServices

@Suite(.serialized) struct DutyTests {
  /// Only the leader tracks expiry. The other members do not see renewals, so they would consider the lease expired.
  @Test func aLeaseRenewedThroughAnyMemberExpiresOnlyAfterRenewalsStop() throws {
    try DelayMeter.repeatIfDelayed(by: .seconds(1)) { meter in
      let cluster = try RunningCluster { options in
        options.consensus.leases.ttlMin = 1
        options.consensus.leases.grace_ms = 0
        options.consensus.leases.tick_ms = 50
      }
      let clients = try cluster.servers.indices.map { try cluster.client($0) }
      let follower = clients[cluster.followers()[0]]
      let lease = try meter.step { try follower.grantLease(ttl: 3) }
      var put = PutRequest(key: Array("kept".utf8), value: [1])
      put.lease = lease.id
      _ = try meter.step { try clients[0].put(put) }
      for turn in 0..<20 {
        try meter.step { () throws in
          usleep(200_000)
          #expect(try clients[turn % 3].keepLeaseAlive(lease.id).ttl == 3, "turn \(turn)")
        }
      }
      #expect(try meter.step { try clients[1].range(RangeRequest(.key(put.key))) }.kvs.count == 1)
      for client in clients { #expect(try eventually { try client.range(RangeRequest(.key(put.key))).kvs.isEmpty }) }
    }
  }

  /// One member responds to the grant, and the next request may go to another.
  @Test func aGrantedLeaseIsImmediatelyVisibleOnEveryMember() throws {
    let cluster = try RunningCluster()
    let clients = try cluster.servers.indices.map { try cluster.client($0) }
    for turn in 0..<200 {
      let lease = try clients[turn % 3].grantLease(ttl: 100)
      #expect(try clients[(turn + 1) % 3].keepLeaseAlive(lease.id).ttl == 100)
      #expect(try clients[(turn + 2) % 3].leaseTimeToLive(lease.id).grantedTTL == 100)
    }
  }

  /// A member transfers leadership before it stops, so that no client waits for an election.
  @Test func leadershipTransferMovesTheLeaderWithoutFailingWrites() throws {
    let cluster = try RunningCluster()
    let client = try cluster.client(cluster.followers()[0])
    for _ in 0..<10 {
      let leader = cluster.leader()
      let began = monotonicNanoseconds()
      cluster.servers[leader].node.handOver()
      _ = try client.put(PutRequest(key: [1], value: [1]))
      #expect(setting("NEEDLETAIL_TIMED") == nil || monotonicNanoseconds() - began < 1_000_000_000)
      #expect(eventually { cluster.leader() != leader })
    }
  }
}
