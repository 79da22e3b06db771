// A member's hello, the peers that it rejects, and the rejections that it obeys.
//
// Cluster and member IDs derive from flags, so they repeat after a restore or the loss of a directory. Three values
// distinguish histories: the origin, the history's ID, and the disk ID that each member has published.
import NeedletailMVCC
import NeedletailMessages
import NeedletailRaft

struct Handshake {
  /// Whether a peer belongs to this member's history.
  enum HistoryMatch { case own, unproven, foreign }

  let identity: StoreIdentity
  let incarnation: UInt64
  let diskID: UInt64
  /// See `PeerHello.origin`.
  let origin: UInt64
  var history = HistoryClaim()

  /// With a table, the hello lists its members.
  func hello(to peer: NodeID, _ channel: PeerHello.Channel, members table: MemberTable?) -> PeerHello {
    var hello = PeerHello(clusterID: identity.clusterID, from: identity.memberID, to: peer)
    (hello.channel, hello.incarnation, hello.diskID) = (channel, incarnation, diskID)
    (hello.origin, hello.history) = (origin, history)
    if let table { hello.listed = table.listed }
    return hello
  }

  /// Adds this member's hello, from which the rejected peer can tell whether the rejection comes from its own history.
  func signed(_ rejection: PeerRejection, for rejected: PeerHello) -> PeerRejection {
    var rejection = rejection
    rejection.sender = hello(to: rejected.from, rejected.channel, members: nil)
    return rejection
  }

  // MARK: Rejections

  func objection(to hello: PeerHello, _ table: MemberTable) -> PeerRejection? {
    guard hello.clusterID == identity.clusterID else {
      return PeerRejection(
        .otherCluster,
        "cluster ID mismatch: \(hex(hello.clusterID)) is not \(hex(identity.clusterID)). Check that both members were "
          + "bootstrapped with the same --initial-cluster and --initial-cluster-token. After a restore, stop the old members"
      )
    }
    guard hello.to == identity.memberID else {
      return PeerRejection(.other, "member ID mismatch: the peer URL belongs to another member")
    }
    let versions = PeerHello.supportedVersions
    guard hello.versions.overlaps(versions) else {
      let older = hello.versions.upperBound < versions.lowerBound ? hello.from : identity.memberID
      return PeerRejection(
        .other,
        "no common peer protocol version: \(hex(hello.from)) speaks \(hello.versions), and \(hex(identity.memberID)) "
          + "speaks \(versions). Member \(hex(older)) is too old: upgrade it to the previous release first, or stop all "
          + "members and upgrade them together")
    }
    return objection(toHistory: hello) ?? objection(toMember: hello, table)
  }

  private func objection(toHistory hello: PeerHello) -> PeerRejection? {
    guard hello.origin == origin || hello.origin == 0 || origin == 0 else {
      return PeerRejection(
        .otherOrigin,
        "members \(hex(hello.from)) and \(hex(identity.memberID)) began with different data. Restore all members of a "
          + "cluster from the same snapshot file, with the same --bump-revision. Remove a member that has lost its data "
          + "directory, and add it again")
    }
    return contradicts(hello.history) ? otherHistory(hello.from) : nil
  }

  /// An unknown history contradicts none.
  func contradicts(_ claim: HistoryClaim) -> Bool { claim.id != history.id && claim.id != 0 && history.id != 0 }

  func otherHistory(_ peer: NodeID) -> PeerRejection {
    PeerRejection(
      .otherHistory,
      "members \(hex(peer)) and \(hex(identity.memberID)) belong to different histories of this cluster, after a restore, "
        + "--force-new-cluster or the loss of a data directory. Stop the members of the history that you do not keep")
  }

  private func objection(toMember hello: PeerHello, _ table: MemberTable) -> PeerRejection? {
    guard !table.removed.contains(hello.from) else {
      return PeerRejection(.removed, "the member has been permanently removed from the cluster")
    }
    guard let known = table[hello.from] else {
      // Reject an unknown peer only if it cannot be a new member. The only voter knows all members, but any other
      // member may not have applied the addition yet. A new member would also have inherited this history's ID.
      let lacksHistory = history.id != 0 && hello.history.id == 0
      guard table.config.isAlone(identity.memberID) || lacksHistory else { return nil }
      return PeerRejection(.other, "not a member of this cluster: add it with needletailctl member add")
    }
    return objection(toDisk: hello.diskID, of: known)
  }

  private func objection(toDisk diskID: UInt64, of known: MemberRecord) -> PeerRejection? {
    guard known.diskID != 0, known.diskID != diskID else { return nil }
    return PeerRejection(
      .wiped,
      "member \(hex(known.member.id)) has a different data directory than before, so its votes and log entries are lost. "
        + "Remove this member, and add it again")
  }

  /// If the hello lists this member with another disk: how its sender would reject this member.
  func impliedRejection(in hello: PeerHello) -> PeerRejection? {
    guard hello.clusterID == identity.clusterID, hello.to == identity.memberID,
      let own = MemberTable(listed: hello.listed)[identity.memberID], let wiped = objection(toDisk: diskID, of: own)
    else { return nil }
    return objection(toHistory: hello) ?? wiped
  }

  // MARK: Other histories

  /// `hello` is nil for a rejection that is not signed.
  func historyMatch(of peer: NodeID, _ hello: PeerHello?, _ table: MemberTable) -> HistoryMatch {
    let disk = table[peer]?.diskID ?? 0
    guard let hello else { return disk == 0 ? .unproven : .own }
    guard objection(toHistory: hello) == nil, disk == 0 || disk == hello.diskID else { return .foreign }
    return disk != 0 || (history.id != 0 && hello.history.id == history.id) ? .own : .unproven
  }

  /// True if this member has never had a peer, and yet the sender lists it as a member. This data directory has then
  /// replaced that of a cluster's first member.
  func isSuperseded(by hello: PeerHello, _ table: MemberTable) -> Bool {
    let id = identity.memberID
    guard table.config.isAlone(id), table.records.count + table.removed.count == 1,
      hello.clusterID == identity.clusterID, hello.to == id, hello.from != id
    else { return false }
    let listed = MemberTable(listed: hello.listed)
    guard listed[hello.from] != nil, let own = listed[id] else { return false }
    return own.diskID != 0
  }
}
