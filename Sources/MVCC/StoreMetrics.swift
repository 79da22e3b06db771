// What the store reports for the metrics, in etcd's terms.
import NeedletailBackend

/// Executed operations. As in etcd, a comparison is a range, and so is the lookup of a previous pair.
package struct OperationCounts {
  package var ranges: UInt64 = 0
  package var puts: UInt64 = 0
  package var deletes: UInt64 = 0
  /// Read or write phases of a request that had more than one operation.
  package var transactions: UInt64 = 0
  /// Keys plus values.
  package var putBytes: UInt64 = 0

  package init() {}

  /// One read phase.
  package init(reads: Int) { addPhase(reads: reads) }

  var operations: UInt64 { ranges &+ puts &+ deletes }

  mutating func addPhase(reads: Int) {
    ranges &+= UInt64(reads)
    if reads > 1 { transactions &+= 1 }
  }
}

/// The state of one snapshot.
package struct StoreGauges: Sendable {
  package var keys: UInt64 = 0
  package var revision: UInt64 = 0
  /// -1 before the first compaction, as in etcd.
  package var compactedRevision: Int64 = -1

  package init() {}
}

extension Store {
  package func gauges(_ view: SnapshotView) -> StoreGauges {
    let state = state(view)
    var gauges = StoreGauges()
    (gauges.keys, gauges.revision) = (state.current.count, state.revision)
    if (try? state.wasCompacted()) == true { gauges.compactedRevision = Int64(clamping: state.compacted) }
    return gauges
  }
}
