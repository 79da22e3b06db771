// Pipelined writes keep their order. The simulator checks that whenever one is applied.

import NeedletailMessages
import NeedletailRaft
import TestSupport
import Testing

@testable import NeedletailClusterSimulator
@testable import NeedletailMember

private final class Script {
  let cluster: SimulatedCluster
  let members: [SimulatedMember]
  private(set) var acknowledged = 0

  init(seed: UInt64, where fits: (ClusterProfile) -> Bool = { _ in true }) throws {
    cluster = try SimulatedCluster.scripted(from: seed) { $0.options.preVote && $0.backlogMax == .max && fits($0) }
    members = try cluster.elect()
  }

  /// Sends a put to a follower without waiting for its response.
  func put(bytes: Int = 1, thenWait milliseconds: Int64) throws {
    try cluster.sendUnattended(.put(value: [UInt8](repeating: 0x76, count: bytes)), key: [0x6B], to: members[1]) {
      [unowned self] in acknowledged += $0.error == nil ? 1 : 0
    }
    try cluster.advance(milliseconds: milliseconds)
  }
}

struct WriteOrderTests {
  @Test(arguments: seeds(8)) func writesThatAnElectionHasLostAreNotOvertaken(seed: UInt64) throws {
    let script = try Script(seed: seed) { $0.options.election_ms == 100 && $0.options.uncommittedBytesMax > 1 << 20 }
    script.cluster.cutOff(script.members[0])
    for _ in 0..<100 { try script.put(thenWait: 5) }
    try script.cluster.advance(milliseconds: 1_000)
    #expect(script.acknowledged > 50)
  }

  @Test(arguments: seeds(4)) func aWriteThatTheLeaderHasPostponedIsNotOvertakenByASmallerOne(seed: UInt64) throws {
    let script = try Script(seed: seed) { $0.options.uncommittedBytesMax == 3_000 }
    script.cluster.stallDisks(milliseconds: 80)
    for bytes in [1_500, 2_000, 1] { try script.put(bytes: bytes, thenWait: 10) }
    try script.cluster.advance(milliseconds: 1_000)
    #expect(script.acknowledged == 3)
  }

  @Test(arguments: seeds(4)) func aWriteThatAConnectionHasLostIsNotProposedAgainAfterALaterOne(seed: UInt64) throws {
    let script = try Script(seed: seed) { $0.options.election_ms == 300 }
    let (cluster, members) = (script.cluster, script.members)
    cluster.network.stall(cluster.link(members[1], members[0]), until_ns: cluster.now_ns + 5_000_000)
    try script.put(thenWait: 2)
    cluster.resetConnections(of: members[1])
    try script.put(thenWait: 1)
    try cluster.advance(until: { script.acknowledged == 1 })
    try cluster.transferLeadership(to: members[2])
    try cluster.advance(milliseconds: 2_000)
    #expect(script.acknowledged == 1 && cluster.oracle.revision == 2)
  }

  @Test func theLeaderDropsAProposalThatArrivesAfterALaterOneOfTheSameProcess() throws {
    let node = try #require(try Script(seed: 1).members[0].process).node
    var proposals = PeerProposals()
    func admits(origin: UInt64, sequence: UInt64) throws -> Bool {
      let made = [UInt8]().withUnsafeBytes { Proposal.make(.put, $0, reply: nil) }
      var list = ProposalList()
      let proposal = try #require(made)
      list.append(proposal)
      defer { list.freeAll() }
      proposal.setName(ProposalID(origin: origin, sequence: sequence))
      let entries = [Entry(data: [UInt8](proposal.bytes))]
      return proposals.admit(
        Message(.propose, to: 1, from: 2, logTerm: node.standing.term, entries: entries), until: .max, node)
    }
    let admitted = try [(7, 2), (7, 1), (7, 3), (8, 1)].map { try admits(origin: $0, sequence: $1) }
    #expect(admitted == [true, false, true, true])
  }
}
