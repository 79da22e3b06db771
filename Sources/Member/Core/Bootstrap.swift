// What a start decides about the membership. `Recovery` reads and writes what these decisions need.
//
// The identity file is written first and says whether the directory began as a single member. So a missing member table never
// turns a member of a cluster into a cluster of its own, whatever flags a later start is given.
import NeedletailMVCC
import NeedletailMessages
import NeedletailRaft
import NeedletailWAL

package struct Bootstrap {
  let file: IdentityFile
  let plan: ClusterPlan
  /// Of the data directory, for errors.
  let path: String

  private var id: NodeID { file.store.memberID }

  /// For a database without a table. The flags only supply the other members, and must agree with the identity.
  func initialTable() throws(RecoveryError) -> MemberTable {
    let joins = plan.joins || plan.joined != nil
    if file.beganAsSingleMember {
      // Flags of a cluster are ignored only once the directory may hold data.
      guard file.parts.contains(.tree) || (plan.founders.count <= 1 && !joins) else {
        throw .bootstrapInterrupted(path: path)
      }
    } else if plan.founders.count <= 1 || plan.identity != file.store || plan.joined != nil {
      guard joins else { throw .bootstrapInterrupted(path: path) }
      // A joining member knows no members until it has installed a snapshot.
      guard mutant(.joinNotDurable), plan.joined == nil else { return MemberTable() }
    }
    return MemberTable(founding: plan, file.store, diskID: file.diskID)
  }

  /// For --force-new-cluster: the table without all other members, none of which can ever return.
  func leftAlone(_ table: MemberTable) throws(RecoveryError) -> MemberTable {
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

  /// The IDs that a running cluster has for a new member. `hello` is a member's response to a probe.
  package static func identity(of plan: ClusterPlan, in hello: PeerHello) throws(PeerError) -> StoreIdentity {
    guard let members = hello.members.withUnsafeBytes({ try? MemberResponse($0) })?.members else {
      throw PeerError("the response has no member list")
    }
    guard let own = members.first(where: { Set($0.peerURLs) == Set(plan.peerURLs) }) else {
      throw PeerError(
        "no member has the peer URLs \(plan.peerURLs.joined(separator: ",")): add the member with needletailctl "
          + "member add, or correct --initial-advertise-peer-urls")
    }
    guard own.name.isEmpty else {
      throw PeerError(
        "member \(hex(own.id)) has started before, but its data directory is empty: remove the member, and add it again"
      )
    }
    return StoreIdentity(clusterID: hello.clusterID, memberID: own.id)
  }
}

extension MemberTable {
  /// As the plan has it. A store whose IDs are not the plan's is a single member.
  init(founding plan: ClusterPlan, _ identity: StoreIdentity, diskID: UInt64) {
    guard plan.founders.count > 1, identity == plan.identity else {
      var member = Member()
      (member.id, member.name) = (identity.memberID, plan.name)
      (member.peerURLs, member.clientURLs) = (plan.peerURLs, plan.clientURLs)
      self.init(founders: [MemberRecord(member, diskID: diskID)])
      return
    }
    let founders = plan.founders.map { founder in
      var member = Member()
      member.id = MemberID.of(founder.peerURLs, salt: plan.token)
      (member.name, member.peerURLs) = (founder.name, founder.peerURLs)
      return MemberRecord(member)
    }
    self.init(founders: founders, logBegin: 1)
  }
}
