// The membership decisions made at startup. `Recovery` does the I/O that they need.
//
// The identity file is written first and records whether the directory began as a single member. So a missing member
// table never turns a member of a cluster into a cluster of its own, whatever flags a later start is given.
import NeedletailMVCC
import NeedletailMessages
import NeedletailRaft
import NeedletailWAL

package struct Bootstrap {
  let file: IdentityFile
  let plan: ClusterPlan
  /// The data directory's path, for errors.
  let path: String
  /// Whether the history record lists other members. If the database has no member table, only a join's probe can have
  /// recorded them.
  let hasJoined: Bool

  private var id: NodeID { file.store.memberID }

  /// Creates the member table for a database that has none. The flags only supply the other members, and must agree
  /// with the identity file.
  func initialTable() throws(RecoveryError) -> MemberTable {
    if hasJoined, !file.parts.contains(.tree), !mutant(.joinNotDurable) { return MemberTable() }
    let joins = plan.joins || plan.joined != nil
    if file.beganAsSingleMember {
      // Cluster flags are ignored only once the directory may hold data.
      guard file.parts.contains(.tree) || (plan.initialMembers.count <= 1 && !joins) else {
        throw .bootstrapInterrupted(path: path)
      }
    } else if plan.initialMembers.count <= 1 || plan.identity != file.store || plan.joined != nil {
      guard joins else { throw .bootstrapInterrupted(path: path) }
      // A joining member knows no members until it has installed a snapshot.
      guard mutant(.joinNotDurable), plan.joined == nil else { return MemberTable() }
    }
    return MemberTable(bootstrapping: plan, file.store, diskID: file.diskID)
  }

  /// For --force-new-cluster: the table without all other members, none of which can ever return.
  func withoutOtherMembers(_ table: MemberTable) throws(RecoveryError) -> MemberTable {
    guard !table.awaitsRescue else { throw .rescueUnfinished(path: path) }
    guard !table.removed.contains(id) else { throw .memberWasRemoved(path: path) }
    guard let own = table[id] else { throw .neverJoined(path: path) }
    var alone = table
    alone.removed += table.records.map(\.member.id).filter { $0 != id }
    alone.records = [own]
    alone.config = ConfigState(voters: [id])
    return alone
  }

  /// Whether the term file is evidence of other members that the table does not show.
  func lacksPeers(_ table: MemberTable, isNew: Bool, _ termFile: TermFile) -> Bool {
    guard table.config.isAlone(id), !mutant(.joinNotDurable) else { return false }
    return termFile.promised != nil || (isNew && termFile.hasHadPeers && table.records.count + table.removed.count == 1)
  }

  /// Extracts a joining member's IDs and history from `hello`, a running member's response to its probe.
  package static func invitation(for plan: ClusterPlan, in hello: PeerHello) throws(PeerError) -> ClusterPlan.Invitation
  {
    var history = HistoryRecord()
    (history.id, history.members) = (hello.history.id, hello.listed)
    guard !history.members.isEmpty else { throw PeerError("the response has no member list") }
    guard let own = history.members.first(where: { Set($0.member.peerURLs) == Set(plan.peerURLs) }) else {
      throw PeerError(
        "no member has the peer URLs \(plan.peerURLs.joined(separator: ",")): add the member with needletailctl "
          + "member add, or correct --initial-advertise-peer-urls")
    }
    // A disk ID or client URLs show that the member has started before. A name does not, because initial members have
    // one from the bootstrap.
    guard own.diskID == 0, own.member.clientURLs.isEmpty else {
      throw PeerError(
        "member \(hex(own.member.id)) has started before, but its data directory is empty: remove the member, and add "
          + "it again")
    }
    return ClusterPlan.Invitation(
      identity: StoreIdentity(clusterID: hello.clusterID, memberID: own.member.id), history: history)
  }
}

extension MemberTable {
  /// The initial table from the plan. A store whose IDs differ from the plan's is a single member.
  package init(bootstrapping plan: ClusterPlan, _ identity: StoreIdentity, diskID: UInt64) {
    guard plan.initialMembers.count > 1, identity == plan.identity else {
      var member = Member()
      (member.id, member.name) = (identity.memberID, plan.name)
      (member.peerURLs, member.clientURLs) = (plan.peerURLs, plan.clientURLs)
      self.init(initialMembers: [MemberRecord(member, diskID: diskID)])
      return
    }
    let initialMembers = plan.initialMembers.map { founder in
      var member = Member()
      member.id = MemberID.of(founder.peerURLs, salt: plan.token)
      (member.name, member.peerURLs) = (founder.name, founder.peerURLs)
      return MemberRecord(member)
    }
    self.init(initialMembers: initialMembers, logBegin: 1)
  }
}
