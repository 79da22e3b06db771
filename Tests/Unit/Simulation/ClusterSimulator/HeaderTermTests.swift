// A response header has the term of the member's data.

import NeedletailClient
import NeedletailMessages
import TestSupport
import Testing

@testable import NeedletailClusterSimulator
@testable import NeedletailMember
@testable import NeedletailServices

struct HeaderTermTests {
  /// Without pre-vote, an isolated member raises its term with every campaign.
  @Test(arguments: seeds(2)) func anIsolatedCandidateReportsTheTermOfItsData(seed: UInt64) throws {
    let cluster = try SimulatedCluster.scripted(from: seed) { !$0.options.preVote }
    let members = try cluster.elect()
    let (isolated, term) = (try #require(members[1].process), try #require(members[0].process).node.standing.term)
    cluster.cutOff(members[1])
    try cluster.execute(.put(value: [1]), at: members[0])
    try cluster.advance(until: { isolated.node.standing.term > term + 1 })
    var read = RangeRequest(.key([0x6B]))
    read.serializable = true
    let body = try cluster.call(SimulatedRequest(read), at: members[1]).get()
    let header = try body.withUnsafeBytes { try RangeResponse($0).header }
    #expect(header.revision == 1 && header.raftTerm == term)
    #expect(isolated.hub.header(1).raftTerm == term)
  }

  @Test func dataThatIsOlderThanAChangeOfTheTermKeepsItsTerm() {
    let terms = AppliedTerms()
    let initial = terms.term(at: .max)
    for term: UInt64 in 2...20 { terms.record(term, since: 10 * term) }
    // A commit without a change of the term moves nothing.
    terms.record(20, since: 300)
    let found = [300, 200, 199, 140, 139].map { terms.term(at: $0) }
    #expect(initial == 1 && found == [20, 20, 19, 14, 1])
  }
}
