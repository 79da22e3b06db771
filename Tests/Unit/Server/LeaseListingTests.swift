// Requests for the list of leases, while the store has applied an entry that it has not yet reported to the core.
import NeedletailMVCC
import NeedletailMessages
import Testing

@testable import NeedletailMember

struct LeaseListingTests {
  private var leases: Leases
  private var effects = Effects()

  init() {
    var table = LeaseTable()
    table.grant(7, ttl: 600, now_ns: 0)
    leases = Leases(table, ConsensusOptions(), now_ns: 0)
  }

  private mutating func hand(_ tag: CommandTag, _ body: [UInt8], index: UInt64, isSoleVoter: Bool = false) throws {
    let entry = try #require(body.withUnsafeBytes { Proposal.make(tag, $0, reply: nil) })
    entry.pointee.index = index
    var list = ProposalList()
    defer { list.freeAll() }
    list.append(entry)
    leases.willApply(list, isSoleVoter: isSoleVoter)
  }

  private mutating func requestList() {
    let request = MemberRequest(
      rpc: .leaseLeases, body: [], reply: ReplyAddress(.recipes, method: 0, number: 1), caller: .server, target: nil,
      received_ns: 1, deadline_ns: 100)
    leases.listings.add(request, &effects)
  }

  /// The IDs in the response, or nil while the request waits.
  private mutating func listed(applied: UInt64) -> [Int64]? {
    leases.list(applied: applied, ResponseHeader(), &effects)
    guard case .serve(.leaseList(_, let expiries, _))? = effects.list.last else { return nil }
    return expiries.ids
  }

  @Test(arguments: [false, true]) mutating func aLeaseListWaitsForEarlierRevocationsButNotForLaterGrants(
    isSoleVoter: Bool
  ) throws {
    try hand(.leaseRevoke, LeaseRequest(7).encoded(), index: 5, isSoleVoter: isSoleVoter)
    requestList()
    try hand(.leaseGrant, LeaseGrantRequest(ttl: 60, id: 8).encoded(), index: 6, isSoleVoter: isSoleVoter)
    let early = listed(applied: 4)
    #expect(early == nil && leases.hasWaiting)
    leases.take([LeaseEvent(kind: .revoked, id: 7, number: 0)], now_ns: 2)
    let ids = listed(applied: 5)
    #expect(ids == [] && leases.isIdle)
  }

  @Test mutating func aLeaseListDoesNotWaitForAPut() throws {
    try hand(.put, [0x0A, 1, 1], index: 5)
    requestList()
    let ids = listed(applied: 4)
    #expect(ids == [7])
  }

  @Test mutating func aLeaseListThatWaitsForARevocationIsRejectedAtItsDeadline() throws {
    try hand(.leaseRevoke, LeaseRequest(7).encoded(), index: 5)
    requestList()
    let due_ns = leases.nextDeadline_ns(isLeading: false)
    leases.expireRequests(now_ns: 100, &effects)
    let ids = listed(applied: 5)
    #expect(due_ns == 100 && effects.list.count == 1 && ids == nil && leases.isIdle)
  }
}
