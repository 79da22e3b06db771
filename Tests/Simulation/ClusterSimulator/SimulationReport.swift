// The result of running one seed.

import NeedletailChecker
import NeedletailSimulator

package struct SimulationReport: Sendable {
  package var seed: UInt64
  package var settings: ClusterSettings
  /// Nil if the run passed.
  package var failure: String?
  package var hash: UInt64
  package var steps: Int
  package var responseCount: Int
  package var faults: FaultCounts
  package var coverage: CoreCoverage
  /// The number of faults, including omitted ones.
  package var faultsSeen: Int
  /// The number of clients that the seed selects.
  package var clients: Int
  /// The virtual time at the end of the run.
  package var ended_ns: Int64
  package var history: String

  /// Runs the cluster of `seed`. Two runs of a seed have the same hash.
  package static func run(
    seed: UInt64, settings: ClusterSettings = ClusterSettings(), trace: ((String) -> Void)? = nil
  ) -> SimulationReport {
    let cluster = SimulatedCluster(seed: seed, settings: settings)
    cluster.trace = trace
    var failure: String?
    do {
      let text = try cluster.run()
      let verdict = try HistoryChecker.check(Array(text.utf8), Limits(seconds: 20))
      if verdict != .linearizable { failure = "the clients' history is \(verdict.word)" }
    } catch let error as HistoryError {
      failure = "the clients' history: \(error)"
    } catch {
      failure = "\(error)"
    }
    return SimulationReport(
      seed: seed, settings: settings, failure: failure, hash: cluster.hash.value, steps: cluster.steps,
      responseCount: cluster.responseCount, faults: cluster.faults, coverage: cluster.coverage,
      faultsSeen: cluster.faultsSeen,
      clients: cluster.clients.count, ended_ns: cluster.now_ns, history: cluster.history.text)
  }
}
