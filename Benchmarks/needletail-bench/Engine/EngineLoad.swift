// The parameters of an engine measurement, and its estimated duration.

struct EngineRead {
  var test: ReadTest
  var threads: Int
  /// Another thread overwrites records during the test.
  var withWriter = false
  /// The store is reopened with its files evicted, and there is no warm-up.
  var isCold = false
  /// The test's operation count is divided by this.
  var thin = 1
  /// The readers are processes instead of threads.
  var inProcesses = false
  /// The writer's commits per second. Nil for full speed.
  var commitRate: Int?
  /// The store is reopened and the warm-up gets every key, so that threads start in the same state as reader processes.
  var reopens = false

  func place(_ label: String, _ repetition: Int) -> MeasurementID {
    MeasurementID(
      label: label, test: test.rawValue + (inProcesses ? "+processes" : "") + (withWriter ? "+writer" : ""),
      shape: [threads], variant: variant,
      repetition: repetition)
  }

  private var variant: String {
    [isCold ? "cold cache" : nil, commitRate.map { "\($0) commits/s" }].compactMap { $0 }.joined(separator: ", ")
  }

  /// The estimated duration. `RunEstimate` corrects it during the run.
  func seconds(_ n: UInt64) -> Double {
    let warmUp = reopens ? Double(n) * 0.6e-6 : 0
    return 0.1 + warmUp + Double(threads) * Double(min(n, 1_000_000)) * (isCold ? 100e-6 : 1.2e-6) / Double(thin)
  }
}

extension WriteTest {
  func place(_ label: String, _ repetition: Int) -> MeasurementID {
    MeasurementID(label: label, test: rawValue, shape: [1], repetition: repetition)
  }

  func seconds(_ n: UInt64) -> Double {
    switch self {
    case .load: 0.2 + Double(n) * 10e-6
    case .bulk: 0.2 + Double(n) * 2e-6
    case .ow1000, .ow1000sync, .churnseq: 1.5
    case .churn, .churnzipf: 10
    case .commit1, .commit100: 6
    }
  }
}

extension EngineSuite {
  /// The estimated duration of one repetition of all tests, in seconds.
  static func seconds(_ reads: [EngineRead], _ writes: [WriteTest], _ engines: Int, n: UInt64) -> Double {
    Double(engines) * (reads.reduce(0) { $0 + $1.seconds(n) } + writes.reduce(0) { $0 + $1.seconds(n) })
  }
}

extension MeasurementID {
  /// The display name of an engine measurement.
  var title: String { "\(test) × \(shape.first ?? 1)" + (variant.isEmpty ? "" : ", " + variant) }
}
