import TestSupport
import Testing

@testable import NeedletailClusterSimulator

@Suite struct ReplicaSimulationTests {
  @Test(.tags(.long)) func aSimulatedReplicaMatchesItsUpstreamAndStaysLinearizableUnderRandomFaults() {
    var counts: [String: Int] = [:]
    let all = seeds(200)
    for seed in all {
      let simulation = ReplicaSimulation(seed: seed)
      #expect(throws: Never.self, "seed \(seed)") { try simulation.run() }
      counts.merge(simulation.counts, uniquingKeysWith: +)
    }
    // Fewer seeds may miss a rare event.
    guard all.count >= 200 else { return }
    let expected = [
      "crash", "partition", "compaction", "revocation", "token expiry", "restore", "gap", "pause", "write",
      "linearizable read", "watcher canceled as compacted", "installed a base copy", "the upstream denies access",
      "the upstream was restored from a backup", "restore that has caught up", "frozen member", "lagging member",
      "election", "restart of a member", "GOAWAY", "the upstream is slow", "renewal", "restore behind a proxy",
      "outdated read in the proxy", "watch of one key through the proxy", "watch merged with a current one",
      "watch merged with a compacted one", "resuming the watch after a gap", "error through the proxy",
      "restore that is compacted", "comparing all keys with the upstream's",
    ]
    #expect(expected.filter { counts[$0] == nil } == [])
  }

  /// With this seed, the upstream is restored and compacted in the short break after a GOAWAY.
  @Test func aReplicaComparesKeysIfItsRevisionWasCompactedBetweenTwoWatches() throws {
    let simulation = ReplicaSimulation(seed: 926_350_541)
    try simulation.run()
    #expect(simulation.counts["comparing all keys with the upstream's"] != nil)
  }

  @Test func aReplicaSimulationIsDeterministicForItsSeed() throws {
    let traces = try [1, 1, 2].map { (seed: UInt64) in
      var lines: [String] = []
      try ReplicaSimulation(seed: seed) { lines.append($0) }.run()
      return lines
    }
    #expect(traces[0] == traces[1] && traces[0] != traces[2])
  }
}
