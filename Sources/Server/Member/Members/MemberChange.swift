// Membership changes: their encoding for Raft, and their effect on the member table.
import NeedletailMessages
import NeedletailRaft

/// The context of a Raft configuration change: the proposal ID and the member's attributes.
package struct MemberChange: Equatable, Sendable {
  package var name: ProposalID
  package var member: Member

  package init(_ name: ProposalID, _ member: Member) {
    self.name = name
    self.member = member
  }

  /// Whether the change promotes a learner. A promotion changes no attributes, and so carries no peer URLs.
  package var isPromotion: Bool { member.peerURLs.isEmpty }

  /// Nil if the change has no context, as for those that Raft generates itself.
  package init?(_ change: ConfigChange) {
    let context = change.context
    guard context.count >= ProposalID.size else { return nil }
    let member = context[ProposalID.size...].withUnsafeBytes { try? Member($0) }
    guard let member else { return nil }
    self.member = member
    name = context.withUnsafeBytes { ProposalID($0) }
  }

  /// A single configuration change for Raft, with this value as its context.
  package func proposal(_ kind: ConfigChangeKind) -> ConfigChange {
    var context = [UInt8](repeating: 0, count: ProposalID.size)
    context.withUnsafeMutableBytes { bytes in if let start = bytes.baseAddress { name.store(to: start) } }
    return ConfigChange(changes: [SingleChange(kind, member.id)], context: context + member.encoded(), isV1: true)
  }
}

extension MemberTable {
  /// Applies a committed change. An error is the same on every member, and leaves the table unchanged.
  mutating func apply(_ change: ConfigChange) throws(StatusError) {
    let about = MemberChange(change)?.member
    for one in change.changes where one.node != Node.none { try check(one, about) }
    do { config = try config.applying(change) } catch {
      throw StatusError(.failedPrecondition, "etcdserver: \(error)")
    }
    for one in change.changes where one.node != Node.none { take(one, about) }
  }

  private func check(_ change: SingleChange, _ about: Member?) throws(StatusError) {
    let isKnown = self[change.node] != nil
    guard !removed.contains(change.node) else { throw StatusError.memberNotFound }
    switch change.kind {
    case .addVoter, .addLearner:
      guard !isKnown, let about else { return }
      let isTaken = records.contains { !Set($0.member.peerURLs).isDisjoint(with: about.peerURLs) }
      guard !isTaken else { throw StatusError.peerURLExists }
    case .remove, .update: guard isKnown else { throw StatusError.memberNotFound }
    }
  }

  private mutating func take(_ change: SingleChange, _ about: Member?) {
    let place = records.firstIndex { $0.member.id == change.node }
    switch change.kind {
    case .addVoter, .addLearner:
      guard place == nil else { return }
      var member = about ?? Member()
      member.id = change.node
      records.append(MemberRecord(member))
      records.sort { $0.member.id < $1.member.id }
    case .remove:
      if let place { records.remove(at: place) }
      removed.append(change.node)
    case .update: if let place, let about { records[place].member.peerURLs = about.peerURLs }
    }
  }

  /// Stores the attributes that a member publishes at startup. Ignores a removed member.
  mutating func publish(_ record: MemberRecord) {
    guard let place = records.firstIndex(where: { $0.member.id == record.member.id }) else { return }
    records[place].member.name = record.member.name
    records[place].member.clientURLs = record.member.clientURLs
    records[place].diskID = record.diskID
  }
}
