// A leader whose disk stalls, or that may have lost its leadership.
import Foundation
import NeedletailClient
import NeedletailMessages
import NeedletailServer
import NeedletailWAL
import Testing

@Suite(.serialized) struct DiskAndLeaseTests {
  private let get = RangeRequest(.key([1]))

  /// Also covers etcd issue 14370, in which a write was acknowledged before it was durable.
  @Test func aLeaderWhoseDiskStallsTransfersLeadership() throws {
    var disks: [FaultSwitch] = []
    let cluster = try RunningCluster { options in
      let (disk, path, log) = (FaultSwitch(), options.dataDirectory + "/member/wal", options.log)
      disks.append(disk)
      options.makeLogDevice = { () throws(WALError) in
        FaultyDevice(try FileLogDevice(directory: path, options: log), disk)
      }
    }
    defer { withExtendedLifetime(cluster) { for disk in disks { disk.set(.working) } } }
    let (old, follower) = (cluster.leader(), try cluster.client(cluster.followers()[0]))
    disks[old].set(.silent)
    _ = try follower.put(PutRequest(key: [1], value: [1]))
    #expect(eventually { cluster.leader() != old })
    _ = try follower.put(PutRequest(key: [1], value: [2]))
    var loose = get
    loose.serializable = true
    #expect(try cluster.client(old).range(loose).kvs.isEmpty, "nothing is seen there that its disk does not have")
    disks[old].set(.working)
    #expect(try cluster.client(old).range(get).kvs.first?.value == [2])
  }

  @Test func aLeaderLeaseReducesReadIndexRoundsAndExpiresWhenTheQuorumIsLost() throws {
    let cluster = try RunningCluster { $0.consensus.readLeases = .leader }
    let (leader, followers) = (cluster.leader(), cluster.followers())
    let (reader, writer) = (try cluster.client(leader), try cluster.client(followers[0]))
    let node = cluster.servers[leader].node
    #expect(eventually { node.server.readPath == .lease })
    for value in UInt8(0)..<100 {
      _ = try writer.put(PutRequest(key: [1], value: [value]))
      for _ in 0..<10 { #expect(try reader.range(get).kvs.first?.value == [value]) }
    }
    let rounds = node.status.reads.rounds.load(ordering: .relaxed)
    #expect(rounds < 500)
    for follower in followers { cluster.servers[follower].stop(within_ms: 200) }
    #expect(eventually { node.server.readPath == .round })
  }
}
