// The protocol between a writer and reader processes keeps its invariants in every interleaving of the model, and
// each of its rules is needed.

import TestSupport
import Testing

extension SharingModel.Scenario: CustomTestStringConvertible {
  var testDescription: String { name }
}

@Suite(.tags(.long)) struct SharingModelTests {
  typealias Model = SharingModel

  @Test(arguments: Model.Scenario.all, Model.Ordering.allCases)
  func theModelCheckerFindsNoTornSnapshotReusedPinnedPageOrLeakInMultiProcessSharing(
    scenario: Model.Scenario, ordering: Model.Ordering
  )
    throws
  {
    let result = SharingExplorer(scenario, ordering)
    try #require(result.violation == nil, "\(result.trace)")
    #expect(scenario.reaches.subtracting(result.events) == [], "not reached in \(result.states) states")
  }

  private static let mutants: [(Model.Mutant, Model.Scenario)] = [
    (.noReaderFence, .commits), (.noWriterFence, .commits), (.noReload, .commits), (.usedNotRaised, .commits),
    (.noRestartProtection, .restart), (.restartFillsFirstDescriptor, .restart),
    (.restartExportsCheckpointLimit, .twoRestarts),
    (.unlockedClearing, .successor), (.bitClearedAfterUnlock, .successor), (.noSweep, .deadReader),
    (.listIgnored, .turns), (.listValidEarly, .turns), (.staleListTrusted, .threeTurns),
    (.unsyncedExportIgnored, .threeTurns),
    (.alwaysResumed, .returningWriter),
  ]

  @Test(arguments: mutants) func theModelCheckerFindsEveryBugInjectedIntoTheSharingProtocol(
    mutant: Model.Mutant, scenario: Model.Scenario
  ) {
    for ordering in Model.Ordering.allCases {
      let result = SharingExplorer(scenario, ordering, mutant: mutant)
      #expect(result.violation != nil, "\(mutant) survives with \(ordering) buffers")
      if ordering == .fifo { print("Shortest trace of \(mutant):\n\(result.trace)") }
    }
  }

  /// Also shows that per-location buffers allow more than FIFO buffers do.
  @Test func theModelCheckerFindsThatPublishingASnapshotWithRelaxedOrderingTearsUnderPSONotTSO() {
    #expect(SharingExplorer(.commits, .fifo, mutant: .relaxedPublication).violation == nil)
    let result = SharingExplorer(.commits, .perLocation, mutant: .relaxedPublication)
    #expect(result.violation == .tornDescriptor)
    print("Shortest trace of relaxedPublication:\n\(result.trace)")
  }
}
