// One simulated cluster per seed. `needletail-sim shrink SEED` prints the trace of a failure.
import Foundation
import NeedletailMember
import NeedletailMessages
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

  /// The restarted voter applies the promotion, and needs the learner's vote. The learner has the longer log, so it must
  /// campaign itself. Only the voter's request can tell it that it may.
  @Test func aClusterRecoversWhenItsOnlyVoterCrashesWhilePromotingALearnerWithALongerLog() throws {
    var learnersElected = 0
    for seed: UInt64 in 1...8 {
      let cluster = try SimulatedCluster.scripted(from: seed, members: 1) { $0.options.election_ms == 300 }
      let voter = try cluster.elect()[0]
      let learner = try cluster.addLearner(at: voter)
      let (node, follower) = (try #require(voter.process).node, try #require(learner.process).node)
      let promotion = node.standing.lastIndex + 1
      (voter.diskStalledUntil_ns, voter.log.chooseCompletion) = (cluster.now_ns + 100_000_000, { _ in 0 })
      try cluster.send(SimulatedRequest(.memberPromote, MemberUpdateRequest(id: learner.id)), to: voter)
      try cluster.advance(until: { follower.log.durable.index == promotion })
      try cluster.sendUnattended(.put(value: [1]), key: [1], to: voter)
      try cluster.advance(until: { follower.log.durable.index > promotion && node.log.durable.index >= promotion })
      // The commit never leaves the voter. The seed decides whether the put survives on its disk.
      cluster.resetConnections(of: voter)
      cluster.stop(voter, powerCut: true)
      try cluster.advance(until: { cluster.leader() != nil })
      if cluster.leader() === learner { learnersElected += 1 }
    }
    #expect(learnersElected > 0)
  }

  /// The member has not learned of its removal, so it keeps running without new events.
  @Test(arguments: seeds(2)) func aWatcherLeavesAMemberThatIsNoLongerInTheClusterWhenTheFaultsEnd(seed: UInt64) throws {
    let cluster = try SimulatedCluster.scripted(from: seed) { $0.options.preVote }
    let leader = try cluster.elect()[0]
    let learner = try cluster.addLearner(at: leader)
    cluster.cutOff(learner)
    try cluster.watch(0)
    cluster.watchers[0].attachment?.0 = learner.id
    cluster.watchers[0].attachment?.1 = learner.life
    try cluster.call(SimulatedRequest(.memberRemove, MemberUpdateRequest(id: learner.id)), at: leader)
    cluster.phase = .healing
    try cluster.execute(.put(value: [1]), at: leader)
    try cluster.advance(until: { cluster.watchers[0].position == 2 })
    #expect(cluster.attachedMember(0) !== learner)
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

  /// Clock drift beyond the bound of leader leases causes stale reads, which the simulator detects. The shrunk run still
  /// fails.
  @Test(.tags(.long)) func theSimulatorDetectsStaleReadsFromClockDriftAndReproducesThemWithFewerFaults() throws {
    var settings = ClusterSettings()
    settings.clocks = .unbounded
    func isStale(_ report: SimulationReport) -> Bool {
      report.failure?.contains("serves reads without a round") == true
    }
    // Some failures need all of their faults, so the search continues until the shrinker has removed one.
    for seed: UInt64 in 1...200 where isStale(SimulationReport.run(seed: seed, settings: settings)) {
      var shrinker = try #require(FailureShrinker(seed: seed, settings: settings, runsMax: 120))
      let before = shrinker.report
      shrinker.shrink()
      let small = SimulationReport.run(seed: seed, settings: shrinker.settings)
      #expect(isStale(small) && small.hash == shrinker.report.hash)
      guard let faults = shrinker.settings.faults else { continue }
      #expect(faults.count < before.faultsSeen)
      #expect(shrinker.settings.words.contains("--clocks unbounded --faults"))
      return
    }
    Issue.record("no seed had a stale read that fewer faults reproduce")
  }

  @Test func aSimulationRunsOnlyTheSelectedFaultsAndClients() {
    var settings = ClusterSettings()
    settings.seconds = 2
    settings.faults = []
    settings.clients = [0]
    let quiet = SimulationReport.run(seed: 3, settings: settings)
    #expect(quiet.failure == nil && quiet.faultsSeen >= 2 && quiet.clients >= 3)
    #expect(quiet.faults[.powerCut] + quiet.faults[.kill] + quiet.faults[.partition] + quiet.faults[.pause] == 0)
    #expect(!quiet.history.contains(":process 1,") && quiet.history.contains(":process 0,"))
    #expect(ClusterSettings.numbers("none") == [] && ClusterSettings.numbers("3,1") == [1, 3])
    #expect(ClusterSettings.numbers("") == nil && ClusterSettings.numbers("1,,2") == nil)
    #expect(ClusterSettings.numbers("-1") == nil && ClusterSettings.numbers("x") == nil)
  }
}
