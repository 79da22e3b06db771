// The parameters of an engine's read measurement, and its estimated duration.

package struct EngineRead: Codable {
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
  /// Some engine of the run has a memory limit. The others are then measured in the same way.
  package var isLimited = false
  /// Limits the memory to this share of the records' bytes.
  package var memoryShare: MemoryShare?
  /// A reader process's place among the readers of a requests file.
  package var process = 0
  package var processes = 1
  /// The run has the same read with another `thin`. Reports then rank the configurations for each.
  package var namesThin = false

  package init(
    test: ReadTest, threads: Int, withWriter: Bool = false, isCold: Bool = false, thin: Int = 1,
    inProcesses: Bool = false, commitRate: Int? = nil, reopens: Bool = false, isLimited: Bool = false
  ) {
    (
      self.test, self.threads, self.withWriter, self.isCold, self.thin, self.inProcesses, self.commitRate, self.reopens
    ) = (test, threads, withWriter, isCold, thin, inProcesses, commitRate, reopens)
    self.isLimited = isLimited
  }

  package var readsDisk: Bool { isCold || isLimited }
  package var warmsUp: Bool { !isCold && !test.getsEachKeyOnce }

  /// Gets in key order meet new pages at a steady rate, so a sample represents them if it has a whole block.
  package func timesEveryRead(n: UInt64) -> Bool {
    readsDisk || test.keys == .onceShuffled || test.keys == .onceInOrder && n < 2 * threads * ReadLoop.transactionLength
  }

  package func rounds(n: UInt64) -> Int {
    // A second scan of everything would not be cold.
    if isCold, case .fullScans = test.loop { return 1 }
    // Together the readers get each key of a requests file.
    let all = test.requests.map { ($0.count - 1) / (threads * processes * ReadLoop.transactionLength) + 1 }
    return max(2, max(test.rounds(n), all ?? 0) / thin)
  }

  func plan(n: UInt64, seed: UInt64, zipf: Zipf?, thread: Int) -> ReadPlan {
    let gets = min(Int(n), threads * rounds(n: n) * ReadLoop.transactionLength)
    return ReadPlan(
      n: n, rounds: rounds(n: n), seed: ReadPlan.seed(seed, ofReader: thread), zipf: zipf,
      isSampled: !timesEveryRead(n: n),
      share: test.getsEachKeyOnce ? gets * thread / threads..<gets * (thread + 1) / threads : nil,
      requests: (process + thread, threads * processes, 0))
  }

  package var testName: String { test.name + (inProcesses ? "+processes" : "") + (withWriter ? "+writer" : "") }

  /// The settings that distinguish it from other reads with the same test and threads.
  package var details: [String] {
    [
      memoryShare?.summary, isCold ? "cold cache" : nil, commitRate.map { "\($0) commits/s" },
      namesThin ? "thin \(thin)" : nil,
    ].compactMap {
      $0
    }
  }

  package var title: String { (["\(testName) × \(threads)"] + details).joined(separator: ", ") }

  /// The estimated duration. `RunEstimate` corrects it during the run. It errs low for reads from disk, so that
  /// a budget does not reject a matrix that a fast disk finishes in time.
  package func seconds(_ n: UInt64) -> Double {
    let warmUp = reopens ? Double(n) * 0.6e-6 : 0
    let preparation = test.getsEachKeyOnce ? 1 : 0.1
    let each = isCold || memoryShare != nil ? 100e-6 : 1.2e-6
    return preparation + warmUp + Double(threads) * Double(min(n, 1_000_000)) * each / Double(thin)
  }
}
