// The parameters of an engine's read measurement, and its estimated duration.

package struct EngineRead {
  package var test: ReadTest
  package var threads: Int
  /// Another thread overwrites records during the test.
  package var withWriter = false
  /// The store is reopened with its files evicted, and there is no warm-up.
  package var isCold = false
  /// The test's operation count is divided by this.
  package var thin = 1
  /// The readers are processes instead of threads.
  package var inProcesses = false
  /// The writer's commits per second. Nil for full speed.
  package var commitRate: Int?
  /// The store is reopened and the warm-up gets every key, so that threads start in the same state as reader processes.
  package var reopens = false

  package init(
    test: ReadTest, threads: Int, withWriter: Bool = false, isCold: Bool = false, thin: Int = 1,
    inProcesses: Bool = false, commitRate: Int? = nil, reopens: Bool = false
  ) {
    (
      self.test, self.threads, self.withWriter, self.isCold, self.thin, self.inProcesses, self.commitRate, self.reopens
    ) = (test, threads, withWriter, isCold, thin, inProcesses, commitRate, reopens)
  }

  package var testName: String { test.name + (inProcesses ? "+processes" : "") + (withWriter ? "+writer" : "") }

  /// The settings that distinguish it from other reads with the same test and threads.
  package var details: [String] {
    [isCold ? "cold cache" : nil, commitRate.map { "\($0) commits/s" }].compactMap { $0 }
  }

  package var title: String { (["\(testName) × \(threads)"] + details).joined(separator: ", ") }

  /// The estimated duration. `RunEstimate` corrects it during the run.
  package func seconds(_ n: UInt64) -> Double {
    let warmUp = reopens ? Double(n) * 0.6e-6 : 0
    return 0.1 + warmUp + Double(threads) * Double(min(n, 1_000_000)) * (isCold ? 100e-6 : 1.2e-6) / Double(thin)
  }
}
