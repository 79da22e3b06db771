// A change of the membership: what Raft is told of it, and what the members' table becomes.
import NeedletailMessages
import NeedletailRaft

/// What a change carries besides its part for Raft: who asked for it, and what is known of the member.
package struct MemberChange: Equatable, Sendable {
  package var name: ProposalName
  package var member: Member

  package init(_ name: ProposalName, _ member: Member) {
    self.name = name
    self.member = member
  }

  /// A learner gets a vote: nothing else of it changes, and nothing else is said of it.
  package var isPromotion: Bool { member.peerURLs.isEmpty }

  /// Nil where the change has no such part: Raft makes some itself.
  package init?(_ change: ConfigChange) {
    let context = change.context
    guard context.count >= ProposalName.size else { return nil }
    let member = context[ProposalName.size...].withUnsafeBytes { try? Member($0) }
    guard let member else { return nil }
    self.member = member
    name = context.withUnsafeBytes { ProposalName($0) }
  }

  /// One change for Raft, in the encoding that has room for the rest.
  package func proposal(_ kind: ConfigChangeKind) -> ConfigChange {
    var context = [UInt8](repeating: 0, count: ProposalName.size)
    context.withUnsafeMutableBytes { bytes in if let start = bytes.baseAddress { name.store(to: start) } }
    return ConfigChange(changes: [SingleChange(kind, member.id)], context: context + member.encoded(), isV1: true)
  }
}

extension MemberTable {
  /// Makes a change that the log has. What it throws is thrown at every member alike: then nothing changed.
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

  /// What a member says of itself when it starts. Of one that is gone nothing is kept.
  mutating func publish(_ record: MemberRecord) {
    guard let place = records.firstIndex(where: { $0.member.id == record.member.id }) else { return }
    records[place].member.name = record.member.name
    records[place].member.clientURLs = record.member.clientURLs
    records[place].diskID = record.diskID
  }
}
