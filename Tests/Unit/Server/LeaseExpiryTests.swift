// An expiry must not revoke a later lease with the same ID.
import Glibc
import NeedletailMVCC
import NeedletailMessages
import NeedletailRaft
import Testing

@testable import NeedletailMember

@Suite struct LeaseExpiryTests {
  private static let minute_ns: UInt64 = 60_000_000_000
  private var leases: Leases

  /// Leases 1 and 2 have expired.
  init() {
    var table = LeaseTable()
    for lease: Int64 in [1, 2] { table.grant(lease, ttl: 5, now_ns: 0) }
    leases = Leases(table, ConsensusOptions(), now_ns: 0)
    findExpired(now_ns: Self.minute_ns)
  }

  private mutating func findExpired(now_ns: UInt64) {
    leases.awaitConfirmation(round: 0, now_ns: now_ns)
    leases.findExpired(round: 0, now_ns: now_ns)
  }

  private func entry(_ tag: CommandTag, _ request: [UInt8], isSigned: Bool = false) throws -> Entry {
    let body = isSigned ? request.withUnsafeBytes { Proposer.server.signed(tag, $0) } : request
    let made = body.withUnsafeBytes { Proposal.make(isSigned ? .called : tag, $0, reply: nil) }
    let proposal = try #require(made)
    defer { free(proposal) }
    return Entry(data: [UInt8](proposal.bytes))
  }

  @Test(arguments: [false, true]) mutating func anExpiryWaitsForARevocationInTheLog(isSigned: Bool) throws {
    let revocation = try entry(.leaseRevoke, LeaseRequest(1).encoded(), isSigned: isSigned)
    let first = leases.takeCommands(after: [Entry(), revocation], now_ns: Self.minute_ns).revocations
    #expect(first == [2])
    // The client's revocation fails, and the expiry of the other lease succeeds.
    leases.take([LeaseEvent(kind: .revoked, id: 2, number: 0)], now_ns: Self.minute_ns)
    findExpired(now_ns: 2 * Self.minute_ns)
    let second = leases.takeCommands(after: [], now_ns: Self.minute_ns).revocations
    #expect(second == [1])
  }

  @Test mutating func aLeaseThatIsGrantedAgainBeforeItsExpiryIsProposedSurvives() {
    let events = [LeaseEvent(kind: .revoked, id: 1, number: 0), LeaseEvent(kind: .granted, id: 1, number: 5)]
    leases.take(events, now_ns: Self.minute_ns)
    let expired = leases.takeCommands(after: [], now_ns: Self.minute_ns).revocations
    #expect(expired == [2])
  }

  /// Such a grant fails, and a client that repeats it must not keep the lease alive.
  @Test mutating func aGrantOfTheSameIDAloneDoesNotDelayAnExpiry() throws {
    // A TTL of 5 and the ID 1.
    let grant = try entry(.leaseGrant, [0x08, 5, 0x10, 1])
    #expect(grant.withBytes(Command.lease(changedBy:)) == 1)
    let expired = leases.takeCommands(after: [grant], now_ns: Self.minute_ns).revocations
    #expect(expired.sorted() == [1, 2])
  }
}
