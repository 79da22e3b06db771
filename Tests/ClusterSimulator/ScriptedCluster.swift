// Scripted runs of the simulator, for sequences that random faults rarely reach.

import Testing

@testable import NeedletailClusterSimulator

extension SimulatedCluster {
  /// Three members that have not started, without random faults, latency or a quota.
  static func scripted(from seed: UInt64) throws -> SimulatedCluster {
    var settings = ClusterSettings()
    settings.faults = []
    let clusters = (0..<100).lazy.map { SimulatedCluster(seed: seed &* 100 &+ $0, settings: settings) }
    let cluster = clusters.first { $0.members.count == 3 && $0.profile.latency_ns == 0 && $0.profile.quotaBytes < 0 }
    return try #require(cluster)
  }

  func advance(milliseconds: Int64) throws {
    let end_ns = now_ns + milliseconds * 1_000_000
    while now_ns < end_ns { try step() }
  }
}
