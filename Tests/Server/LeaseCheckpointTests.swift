// The pace at which the leader proposes the parts of a lease checkpoint.
import NeedletailMVCC
import NeedletailMessages
import Testing

@testable import NeedletailMember

struct LeaseCheckpointTests {
  private let options = ConsensusOptions()
  private var due_ns: UInt64 { options.leases.checkpoint_ms * 1_000_000 }

  private func leases(_ count: Int64) -> Leases {
    var table = LeaseTable()
    for id in 1...count { table.grant(id, ttl: 3_600, now_ns: 0) }
    return Leases(table, options, now_ns: 0)
  }

  @Test func theNextBatchOfLeaseCheckpointsIsProposedOnlyAfterThePreviousOneIsApplied() {
    var (leases, seen) = (leases(5_500), Set<Int64>())
    while let part = leases.nextCheckpoint(now_ns: due_ns) {
      let (early, wake_ns) = (leases.nextCheckpoint(now_ns: due_ns), leases.nextDeadline_ns(isLeading: true))
      #expect(early == nil && wake_ns ?? 0 > due_ns)
      seen.formUnion(part.checkpoints.map(\.id))
      leases.take(
        part.checkpoints.map { LeaseEvent(kind: .checkpointed, id: $0.id, number: $0.remainingTTL) }, now_ns: due_ns)
    }
    #expect(seen.count == 5_500)
  }

  @Test func anUnappliedLeaseCheckpointProposalDelaysTheNextOneOnlyUntilTheRequestTimeout() {
    var leases = leases(3_000)
    let times_ns = [0, options.requestTimeout_ns - 1, options.requestTimeout_ns]
    let proposed = times_ns.map { leases.nextCheckpoint(now_ns: due_ns + $0) != nil }
    #expect(proposed == [true, false, true])
  }
}
