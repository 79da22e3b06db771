// One simulated cluster per seed. `needletail-sim shrink SEED` prints the trace of a failure.
import Foundation
import NeedletailRaft
import NeedletailSimulator
import TestSupport
import Testing

@testable import NeedletailClusterSimulator

@Suite struct ClusterTests {
  /// 320 seeds run more than a million steps.
  private static let all = seeds(320)

  @Test(.tags(.long)) func aSimulatedClusterStaysLinearizableAcrossSeedsThatCoverEveryKindOfFault() {
    var (faults, coverage) = (FaultCounts(), CoreCoverage())
    var steps = 0
    var answered = 0
    for seed in ClusterTests.all {
      let report = SimulationReport.run(seed: seed)
      if let failure = report.failure {
        Issue.record("seed \(seed): \(failure); needletail-sim shrink \(seed)")
      }
      faults.add(report.faults)
      coverage.add(report.coverage)
      steps += report.steps
      answered += report.responseCount
    }
    print("\(ClusterTests.all.count) seeds: \(steps) steps, \(answered) answers; \(faults.summary)")
    guard ClusterTests.all.count >= 320 else { return }
    #expect(steps >= 1_000_000)
    #expect(answered > 100 * ClusterTests.all.count)
    #expect(faults.missing.isEmpty, "never came up: \(faults.missing.map(\.name)): the run proves little")
    #expect(coverage.missingSteps == [])
  }

  /// For `make test`, which leaves `aSimulatedClusterStaysLinearizableAcrossSeedsThatCoverEveryKindOfFault` to `make test-full`.
  @Test func aSimulatedClusterStaysLinearizableUnderRandomFaultsForFiftySeeds() {
    for seed in 1...50 as ClosedRange<UInt64> {
      #expect(SimulationReport.run(seed: seed).failure == nil, "needletail-sim shrink \(seed)")
    }
  }

  /// With this seed, the only voter crashes while it promotes a learner that has the longer log.
  @Test func aClusterRecoversWhenItsOnlyVoterCrashesWhilePromotingALearnerWithALongerLog() {
    var settings = ClusterSettings()
    settings.seconds = 10
    #expect(SimulationReport.run(seed: 242_462_743, settings: settings).failure == nil)
  }

  /// With this seed, a watcher is attached to a learner that is no longer in the cluster when the faults end.
  @Test func aWatcherCatchesUpAfterItsMemberHasLeftTheCluster() {
    #expect(SimulationReport.run(seed: 2_125_563_286).failure == nil)
  }

  /// With this seed, a random fault would wipe the first member of a grown cluster, which then serves an empty store.
  @Test func theFirstMemberOfAGrownClusterIsNotWipedWhileClientsRun() {
    #expect(SimulationReport.run(seed: 4_264_778_016).failure == nil)
  }

  /// For `make quick`.
  @Test(arguments: [1, 2] as [UInt64]) func aSimulatedClusterStaysLinearizableUnderRandomFaultsForTwoSeeds(seed: UInt64)
  {
    #expect(SimulationReport.run(seed: seed).failure == nil)
  }

  @Test(.tags(.long)) func aSimulationIsDeterministicForItsSeed() {
    var hashes: Set<UInt64> = []
    var settings = ClusterSettings()
    settings.seconds = 1
    for seed in 1...10 as ClosedRange<UInt64> {
      let one = SimulationReport.run(seed: seed, settings: settings)
      let other = SimulationReport.run(seed: seed, settings: settings)
      #expect(one.hash == other.hash && one.history == other.history && one.steps == other.steps, "seed \(seed)")
      hashes.insert(one.hash)
    }
    #expect(hashes.count == 10)
  }

  /// Clock drift beyond the bound of leader leases causes stale reads, which the checker detects. The shrunk run still
  /// fails.
  @Test(.tags(.long)) func theSimulatorDetectsStaleReadsFromClockDriftAndReproducesThemWithFewerFaults() throws {
    var settings = ClusterSettings()
    settings.clocks = .unbounded
    let failure = "the clients' history is not-linearizable"
    // Some failures need all of their faults, so the search continues until the shrinker has removed one.
    // It starts at a seed that is known to fail and to shrink, because only one in hundreds does.
    for seed: UInt64 in 479...2200 where SimulationReport.run(seed: seed, settings: settings).failure == failure {
      var shrinker = try #require(FailureShrinker(seed: seed, settings: settings, runsMax: 120))
      let before = shrinker.report
      shrinker.shrink()
      let small = SimulationReport.run(seed: seed, settings: shrinker.settings)
      #expect(small.failure == failure && small.hash == shrinker.report.hash)
      guard let faults = shrinker.settings.faults else { continue }
      #expect(faults.count < before.faultsSeen)
      #expect(shrinker.settings.words.contains("--clocks unbounded --faults"))
      return
    }
    Issue.record("no seed had a stale read that fewer faults reproduce")
  }

  @Test func aSimulationRunsOnlyTheSelectedFaultsAndClients() {
    var settings = ClusterSettings()
    settings.seconds = 1
    settings.faults = []
    settings.clients = [0]
    let quiet = SimulationReport.run(seed: 3, settings: settings)
    #expect(quiet.failure == nil && quiet.faultsSeen > 3 && quiet.clients >= 3)
    #expect(quiet.faults[.powerCut] + quiet.faults[.kill] + quiet.faults[.partition] + quiet.faults[.pause] == 0)
    #expect(!quiet.history.contains(":process 1,") && quiet.history.contains(":process 0,"))
    #expect(ClusterSettings.numbers("none") == [] && ClusterSettings.numbers("3,1") == [1, 3])
    #expect(ClusterSettings.numbers("") == nil && ClusterSettings.numbers("1,,2") == nil)
    #expect(ClusterSettings.numbers("-1") == nil && ClusterSettings.numbers("x") == nil)
  }
}
