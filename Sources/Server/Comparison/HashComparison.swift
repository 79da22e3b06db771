// Compares the members' hashes to find those whose data differs. Two hashes of one revision are comparable only if
// their compacted revisions are equal.
import NeedletailMessages

struct HashComparison {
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

  /// The members whose hash differs from the quorum's. If hashes differ and no quorum agrees, the result is ID 0, which
  /// stands for the whole cluster.
  var accused: [UInt64] {
    guard !different.isEmpty else { return [] }
    let everybody = [own] + others.filter { isComparable($0.hash) }
    let groups = Dictionary(grouping: everybody) { $0.hash.hash }
    guard let most = groups.values.max(by: { $0.count < $1.count }), most.count > memberCount / 2 else { return [0] }
    return everybody.filter { $0.hash.hash != most[0].hash.hash }.map(\.member).sorted()
  }

  /// The members that are ahead of this member, which is the leader. Only corruption can cause that. `latest` is the
  /// leader's state, read after their responses. It includes everything committed by then.
  func ahead(of latest: HashResponse) -> [UInt64] {
    others.filter {
      $0.hash.header.revision > latest.header.revision || $0.hash.compactRevision > latest.compactRevision
    }.map(\.member)
  }
}
