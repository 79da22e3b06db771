// Compares the members' hashes to find those whose data differs. Two hashes of one revision are comparable only if
// their compacted revisions are equal.
import NeedletailMessages

struct HashComparison {
  /// How this member's data relates to that of a quorum.
  enum Verdict { case same, different }

  var own: (member: UInt64, hash: HashResponse)
  /// The other members that responded.
  var others: [(member: UInt64, hash: HashResponse)]
  /// Includes this member and those that did not respond.
  var memberCount: Int

  private func isComparable(_ hash: HashResponse) -> Bool {
    hash.compactRevision == own.hash.compactRevision && hash.hashRevision == own.hash.hashRevision
  }

  /// The number of other members with a comparable hash.
  var checkedCount: Int { others.count { isComparable($0.hash) } }

  /// The members whose hash differs from this member's.
  var different: [UInt64] {
    others.filter { isComparable($0.hash) && $0.hash.hash != own.hash.hash }.map(\.member)
  }

  /// The members that lack the revision although they have applied the same entries. They hash their last one instead.
  var short: [UInt64] { others.filter { $0.hash.hashRevision < own.hash.hashRevision }.map(\.member) }

  /// Nil unless a majority of all voters has one hash. If each member differed from all others, none would be to blame.
  func verdict(voters: [UInt64]) -> Verdict? {
    let votes = ([own] + others).filter {
      voters.contains($0.member) && (isComparable($0.hash) || short.contains($0.member))
    }
    let groups = Dictionary(grouping: votes.map(\.hash)) { [$0.hashRevision, Int64($0.hash)] }
    guard let agreed = groups.values.first(where: { $0.count > voters.count / 2 })?.first else { return nil }
    return isComparable(agreed) && agreed.hash == own.hash.hash ? .same : .different
  }

  /// The members whose hash differs from the quorum's. If hashes differ and no quorum agrees, the result is ID 0, which
  /// stands for the whole cluster.
  var accused: [UInt64] {
    guard !different.isEmpty else { return [] }
    let everybody = [own] + others.filter { isComparable($0.hash) }
    let groups = Dictionary(grouping: everybody) { $0.hash.hash }
    guard let most = groups.values.max(by: { $0.count < $1.count }), most.count > memberCount / 2 else { return [0] }
    return everybody.filter { $0.hash.hash != most[0].hash.hash }.map(\.member).sorted()
  }

  /// The members that are ahead of this member. Only corruption can cause that if `latest` is this member's state after
  /// a ReadIndex round that has followed their responses.
  func ahead(of latest: HashResponse) -> [UInt64] {
    others.filter {
      $0.hash.header.revision > latest.header.revision || $0.hash.compactRevision > latest.compactRevision
    }.map(\.member)
  }
}
