// The true history of a data directory. Members cannot see it, and must determine their history in their handshakes.

import NeedletailMember
import NeedletailRaft

final class Lineage: CustomStringConvertible {
  let description: String
  /// Only the checks of leaders, votes and committed entries are used.
  var invariants = ClusterInvariants(ConfigState())
  /// The keys of the writes that its members have acknowledged.
  var acknowledged: [[UInt8]] = []

  init(_ description: String) { self.description = description }
}

/// The operator's part of a run. See `SimulatedCluster+Disasters.swift`.
struct Disaster {
  /// The history of the cluster that the operator wants to keep.
  var current: Lineage
  /// The initial members of the first cluster. A restore onto them repeats its cluster ID and member IDs.
  let initialMembers: [SimulatedMember]
  /// The snapshot of the last restore. Restoring it again also repeats the cluster's origin hash.
  var snapshot: StoreImage?
  /// Steps that are scheduled and have not run. The operator begins one procedure at a time.
  var pendingSteps = 0
  var lineageCount = 0

  mutating func newLineage(_ kind: String) -> Lineage {
    lineageCount += 1
    return Lineage("history \(lineageCount) (\(kind))")
  }
}
