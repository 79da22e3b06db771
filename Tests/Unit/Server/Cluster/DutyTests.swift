// Guarantees that hold on every member that a client connects to.
import Foundation
import NeedletailClient
import NeedletailMessages
import NeedletailServer
import NeedletailSystem
import TestSupport
import Testing

@testable import NeedletailServices

@Suite(.serialized) struct DutyTests {
  /// Only the leader tracks expiry. The other members do not see renewals, so they would consider the lease expired.
  @Test(.testClock) func aLeaseRenewedThroughAnyMemberExpiresOnlyAfterRenewalsStop() throws {
    let cluster = try RunningCluster()
    let clients = try cluster.servers.indices.map { try cluster.client($0) }
    let lease = try clients[cluster.followers()[0]].grantLease(ttl: 3_600)
    var put = PutRequest(key: Array("kept".utf8), value: [1])
    put.lease = lease.id
    _ = try clients[0].put(put)
    for turn in 0..<6 {
      TestClock.advance(ms: hour_ms / 3)
      #expect(try clients[turn % 3].keepLeaseAlive(lease.id).ttl == 3_600, "turn \(turn)")
    }
    #expect(try clients[1].range(RangeRequest(.key(put.key))).kvs.count == 1)
    // A jump interrupts the peers' connections. If that causes an election, the new leader grants the lease its TTL anew.
    let hasExpired = try eventually {
      guard try clients[0].leaseTimeToLive(lease.id).ttl > 0 else { return true }
      TestClock.advance(ms: hour_ms)
      return false
    }
    #expect(hasExpired)
    for client in clients { #expect(try eventually { try client.range(RangeRequest(.key(put.key))).kvs.isEmpty }) }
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
