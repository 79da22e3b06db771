// The leader's lease checkpoints, and the renewals that undo them.
import NeedletailMVCC
import NeedletailMessages
import Testing

@testable import NeedletailMember

struct LeaseCheckpointTests {
  private let options = ConsensusOptions()
  private var due_ns: UInt64 { options.leases.checkpoint_ms * 1_000_000 }

  private func leases(_ count: Int64, remaining: Int64 = 0) -> Leases {
    var table = LeaseTable()
    for id in 1...count { table.grant(id, ttl: 3_600, remaining: remaining, now_ns: 0) }
    return Leases(table, options, now_ns: 0)
  }

  /// Appends the commands that are due as the entry `index`.
  private func propose(_ leases: inout Leases, index: UInt64, now_ns: UInt64) -> [LeaseCheckpoint] {
    let commands = leases.takeCommands(after: [], now_ns: now_ns)
    leases.appended(commands, through: index)
    return commands.checkpoint?.checkpoints ?? []
  }

  private func apply(_ checkpoints: [LeaseCheckpoint], index: UInt64, to leases: inout Leases) {
    leases.take(checkpoints.map { LeaseEvent(kind: .checkpointed, id: $0.id, number: $0.remainingTTL) }, now_ns: due_ns)
    leases.applied(through: index)
  }

  /// The TTL in the response, or nil if the renewal of lease 1 waits.
  private func renew(_ leases: inout Leases, canPropose: Bool = true, now_ns: UInt64) -> Int64? {
    let request = MemberRequest(
      rpc: .leaseKeepAlive, body: LeaseRequest(1).encoded(), reply: ReplyAddress(.recipes, method: 0, number: 1),
      caller: .server, target: nil, received_ns: now_ns, deadline_ns: .max)
    var effects = Effects()
    _ = leases.serve(request, ResponseHeader(), canPropose: canPropose, now_ns: now_ns, &effects)
    guard case .respond(_, _, let body)? = effects.list.last else { return nil }
    return body.withUnsafeBytes { try? LeaseResponse($0).ttl }
  }

  @Test func theNextBatchOfLeaseCheckpointsIsProposedOnlyAfterThePreviousOneIsApplied() {
    var (leases, seen) = (leases(5_500), Set<Int64>())
    for index: UInt64 in 1...6 {
      let part = propose(&leases, index: index, now_ns: due_ns)
      let (isDue, wake_ns) = (leases.hasCommands(now_ns: due_ns), leases.nextDeadline_ns(isLeading: true))
      #expect(!isDue && wake_ns ?? 0 > due_ns)
      seen.formUnion(part.map(\.id))
      apply(part, index: index, to: &leases)
    }
    let isDue = leases.hasCommands(now_ns: due_ns)
    #expect(seen.count == 5_500 && !isDue)
  }

  @Test func aLostCheckpointNeitherShortensItsLeaseNorDelaysTheNextCheckpoint() {
    var leases = leases(1)
    let lost = propose(&leases, index: 9, now_ns: due_ns)
    leases.endLeadership()
    leases.restart(now_ns: due_ns)
    #expect(lost.map(\.remainingTTL) == [3_301] && leases.appliedCheckpoint(of: 1) == nil)
    let next = propose(&leases, index: 5, now_ns: 2 * due_ns)
    #expect(next.map(\.remainingTTL) == [3_301])
  }

  @Test(arguments: [false, true]) func aRenewalRespondsOnlyAfterItHasUndoneACheckpoint(isApplied: Bool) {
    var leases = leases(1)
    let checkpoint = propose(&leases, index: 1, now_ns: due_ns)
    if isApplied { apply(checkpoint, index: 1, to: &leases) }
    let first = renew(&leases, now_ns: due_ns)
    let undo = propose(&leases, index: 2, now_ns: due_ns)
    #expect(first == nil && undo.map(\.remainingTTL) == [0])
    if !isApplied { apply(checkpoint, index: 1, to: &leases) }
    let early = leases.takeConfirmed(round: .max)
    apply(undo, index: 2, to: &leases)
    let due = leases.takeConfirmed(round: .max)
    let second = renew(&leases, now_ns: due_ns)
    #expect(early.isEmpty && due.count == 1 && second == 3_600)
  }

  @Test func anUndoThatRaftDropsIsProposedAgain() {
    var leases = leases(1, remaining: 10)
    let response = renew(&leases, now_ns: 1)
    let commands = leases.takeCommands(after: [], now_ns: 1)
    leases.dropped(commands)
    let undo = propose(&leases, index: 1, now_ns: 2)
    #expect(response == nil && undo.map(\.id) == [1])
  }

  @Test func onAFullDiskARenewalPromisesOnlyTheCheckpointedTTL() {
    var leases = leases(1, remaining: 10)
    let ttl = renew(&leases, canPropose: false, now_ns: 1)
    #expect(ttl == 10)
  }
}
