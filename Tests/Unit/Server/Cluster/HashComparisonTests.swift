// Which members a hash comparison reports as corrupt.
import NeedletailMessages
import Testing

@testable import NeedletailServer

@Suite struct HashComparisonTests {
  private func hash(_ hash: UInt32, at revision: Int64 = 10, compacted: Int64 = 5, now: Int64 = 12) -> HashResponse {
    var response = HashResponse()
    (response.hash, response.hashRevision, response.compactRevision) = (hash, revision, compacted)
    response.header.revision = now
    return response
  }

  private func comparison(_ own: UInt32, _ others: [HashResponse], of count: Int = 3) -> HashComparison {
    HashComparison(
      own: (1, hash(own)), others: others.enumerated().map { (UInt64($0.offset + 2), $0.element) }, memberCount: count)
  }

  @Test func membersWithAMinorityHashAreReportedCorrupt() {
    #expect(comparison(7, [hash(7), hash(7)]).accused.isEmpty)
    #expect(comparison(7, [hash(7), hash(8)]).accused == [3])
    #expect(comparison(8, [hash(7), hash(7)]).accused == [1], "the leader's own can be the wrong one")
    #expect(comparison(7, [hash(7), hash(7), hash(8), hash(9)], of: 5).accused == [4, 5])
    #expect(comparison(8, [hash(7), hash(7)]).different == [2, 3])
  }

  @Test func aHashMismatchWithoutAnAgreeingQuorumIsReportedWithoutNamingACorruptMember() {
    #expect(comparison(7, [hash(8), hash(9)]).accused == [0])
    #expect(comparison(7, [hash(8)]).accused == [0], "one of three is away")
    #expect(comparison(7, [hash(8)], of: 2).accused == [0])
  }

  @Test func aMemberDivergesOnlyFromAnAgreeingMajorityOfAllVoters() {
    #expect(comparison(8, [hash(7), hash(7)]).verdict(voters: [1, 2, 3]) == .different)
    #expect(comparison(7, [hash(7), hash(8)]).verdict(voters: [1, 2, 3]) == .same)
    #expect(comparison(7, [hash(7)]).verdict(voters: [1, 2, 3]) == .same, "one of three is away")
    #expect(comparison(7, [hash(8), hash(9)]).verdict(voters: [1, 2, 3]) == nil)
    #expect(comparison(7, [hash(8)]).verdict(voters: [1, 2]) == nil)
    #expect(comparison(8, [hash(7), hash(7)]).verdict(voters: [1, 2, 3, 4, 5]) == nil, "two of five are away")
    #expect(comparison(8, [hash(7), hash(7)]).verdict(voters: [1, 2]) == nil, "a learner has no say")
    #expect(comparison(8, [hash(7)]).verdict(voters: [2]) == .different, "a learner can differ")
    #expect(comparison(8, [hash(7, compacted: 6), hash(7, compacted: 6)]).verdict(voters: [1, 2, 3]) == nil)
  }

  @Test func aMemberWithARevisionThatAQuorumLacksDiverges() {
    #expect(comparison(7, [hash(7, at: 9), hash(7, at: 9)]).verdict(voters: [1, 2, 3]) == .different)
    #expect(comparison(7, [hash(8, at: 9), hash(7)]).verdict(voters: [1, 2, 3]) == .same)
    #expect(comparison(7, [hash(8, at: 9), hash(9, at: 8)]).verdict(voters: [1, 2, 3]) == nil)
    #expect(comparison(7, [hash(8, at: 9), hash(7)]).short == [2])
  }

  @Test func memberHashesAreComparedOnlyAtTheSameRevisionAndCompactedRevision() {
    let found = comparison(7, [hash(8, compacted: 6), hash(9, at: 11), hash(7)])
    #expect(found.accused.isEmpty && found.different.isEmpty && found.checkedCount == 1)
  }

  @Test func theCorruptionCheckFlagsAMemberWhoseRevisionOrCompactRevisionExceedsTheLeaders() {
    let found = comparison(7, [hash(7, now: 20), hash(7, compacted: 9)])
    #expect(found.ahead(of: hash(7, compacted: 9, now: 20)).isEmpty)
    #expect(found.ahead(of: hash(7, compacted: 9, now: 19)) == [2])
    #expect(found.ahead(of: hash(7, compacted: 8, now: 20)) == [3])
  }
}
