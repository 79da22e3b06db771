// What a member says of itself to a peer, and which peers it rejects.
import NeedletailMVCC
import NeedletailMessages
import NeedletailRaft

struct Handshake {
  let identity: StoreIdentity
  let incarnation: UInt64
  let diskID: UInt64
  /// See `PeerHello.origin`.
  let origin: UInt64
  let versions: ClosedRange<UInt8>

  /// With a table, the hello lists its members.
  func hello(to peer: NodeID, _ channel: PeerHello.Channel, members table: MemberTable?) -> PeerHello {
    var hello = PeerHello(clusterID: identity.clusterID, from: identity.memberID, to: peer)
    (hello.channel, hello.incarnation, hello.diskID) = (channel, incarnation, diskID)
    (hello.versions, hello.origin) = (versions, origin)
    if let table {
      var list = MemberResponse()
      list.members = table.members
      hello.members = list.encoded()
    }
    return hello
  }

  /// The highest version that both sides speak.
  func version(with hello: PeerHello) -> PeerVersion {
    PeerVersion(rawValue: min(versions.upperBound, hello.versions.upperBound)) ?? .first
  }

  func objection(to hello: PeerHello, _ table: MemberTable) -> PeerRejection? {
    guard hello.clusterID == identity.clusterID else {
      return PeerRejection(
        .otherCluster,
        "cluster ID mismatch: \(hex(hello.clusterID)) is not \(hex(identity.clusterID)). Check that both members were "
          + "bootstrapped with the same --initial-cluster and --initial-cluster-token")
    }
    guard hello.to == identity.memberID else {
      return PeerRejection(.other, "member ID mismatch: the peer URL belongs to another member")
    }
    guard !table.removed.contains(hello.from) else {
      return PeerRejection(.removed, "the member has been permanently removed from the cluster")
    }
    guard hello.versions.overlaps(versions) else {
      return PeerRejection(
        .other,
        "no common peer protocol version: \(hex(hello.from)) speaks \(hello.versions), and \(hex(identity.memberID)) "
          + "speaks \(versions). Upgrade one release at a time")
    }
    guard hello.origin == origin || hello.origin == 0 || origin == 0 else {
      return PeerRejection(
        .otherOrigin,
        "members \(hex(hello.from)) and \(hex(identity.memberID)) began with different data. Restore all members of a "
          + "cluster from the same snapshot file")
    }
    return objection(toMember: hello, table)
  }

  private func objection(toMember hello: PeerHello, _ table: MemberTable) -> PeerRejection? {
    guard let known = table[hello.from] else {
      // The only voter knows all members. Any other may not have applied the addition yet.
      guard table.config.isAlone(identity.memberID) else { return nil }
      return PeerRejection(.other, "not a member of this cluster: add it with needletailctl member add")
    }
    guard known.diskID != 0, known.diskID != hello.diskID else { return nil }
    return PeerRejection(
      .wiped,
      "member \(hex(hello.from)) has a different data directory than before, so its votes and log entries are lost. "
        + "Remove this member, and add it again")
  }
}
