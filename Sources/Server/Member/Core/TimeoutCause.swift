// etcd's guess at why a write has timed out. A write that has reached a log may still be applied.
import NeedletailMessages
import NeedletailRaft

struct TimeoutCause {
  let id: NodeID
  let leader: NodeID
  let voters: [NodeID]
  let elected_ns: UInt64
  let election_ns: UInt64
  let peers: PeerLiveness

  func error(since_ns: UInt64) -> StatusError {
    if since_ns < elected_ns, since_ns + 2 * election_ns > elected_ns { return .leaderFailed }
    guard leader != Node.none else { return .timedOut }
    let connected = peers.connected(since_ns: since_ns)
    let isConnected =
      leader == id ? connected.intersection(voters).count > voters.count / 2 : connected.contains(leader)
    return isConnected ? .timedOut : .connectionLost
  }
}

extension StatusError {
  static let leaderFailed = StatusError(
    .unavailable, "etcdserver: request timed out, possibly due to previous leader failure")
  static let connectionLost = StatusError(
    .unavailable, "etcdserver: request timed out, possibly due to connection lost")
}
