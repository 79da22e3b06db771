// A cluster in this process. Each member has its own threads and sockets.
import CNeedletail
import NeedletailClient
import NeedletailMember
import NeedletailServer
import NeedletailSystem
import NeedletailTransport
import TestSupport

final class RunningCluster {
  let servers: [RunningServer]

  init(_ count: Int = 3, _ adjust: (inout NodeOptions) -> Void = { _ in }) throws {
    // All addresses must be known before the first member starts.
    let listeners = try (0..<count).map { _ in try ListenAddress.tcp(host: "127.0.0.1", port: 0).listen() }
    let initialMembers = listeners.enumerated().map { number, sockets in
      ClusterPlan.InitialMember(name: "m\(number)", peerURLs: ["http://127.0.0.1:\(nt_local_port(sockets[0]))"])
    }
    servers = try initialMembers.indices.map { number in
      try RunningServer(.auto, reactors: 2) { options in
        options.cluster.initialMembers = initialMembers
        options.cluster.name = initialMembers[number].name
        options.cluster.peerURLs = initialMembers[number].peerURLs
        options.peerListeners = listeners[number].map { PeerListener($0, isSecure: false) }
        options.reactors = 2
        options.consensus.heartbeat_ms = 20
        // Long enough that a busy machine causes no election.
        options.consensus.election_ms = 2_000
        adjust(&options)
      }
    }
  }

  deinit { for server in servers { server.stop(within_ms: 200) } }

  /// A client of one member.
  func client(_ number: Int) throws -> BlockingClient {
    BlockingClient([try Endpoint("127.0.0.1:\(servers[number].port)")], timeout: .seconds(20))
  }

  /// Waits until all members agree on the leader, and returns its index.
  func leader() -> Int {
    var found: Int?
    _ = eventually(seconds: 60) {
      let leaders = Set(servers.map { $0.node.status.leader.load(ordering: .relaxed) })
      found = servers.firstIndex { leaders == [$0.node.directory.identity.memberID] }
      return found != nil
    }
    guard let found else { preconditionFailure("the members do not agree on a leader") }
    return found
  }

  func followers() -> [Int] {
    let leader = leader()
    return servers.indices.filter { $0 != leader }
  }
}
