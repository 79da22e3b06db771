// The status words of a read replica keep their guarantees in every interleaving, and only in their order.

import Testing

struct StatusModelTests {
  @Test(arguments: [false, true])
  func aModelOfSharedMemoryReadsNeverReturnsDataStalerThanTheReplicaAdvertises(
    reachesUpstream: Bool
  ) {
    let model = StatusModel(reachesUpstream: reachesUpstream)
    #expect(model.violations == [])
    #expect(model.hasRetried && model.revisions == (reachesUpstream ? [1, 2, 3, 4] : [1, 2, 3]))
  }

  @Test(arguments: StatusModel.Mutant.allCases)
  func theModelCheckerCatchesEveryBugInjectedIntoTheReplicaSharedMemoryProtocol(
    mutant: StatusModel.Mutant
  ) {
    #expect([false, true].contains { !StatusModel(reachesUpstream: $0, mutant: mutant).violations.isEmpty })
  }
}
