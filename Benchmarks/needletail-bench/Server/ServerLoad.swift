// The parameters of a server measurement, and its estimated duration.

/// The number of connections, and of requests in flight on each.
struct LoadShape: Hashable {
  var connections: Int
  var depth: Int

  init(connections: Int, depth: Int) { (self.connections, self.depth) = (connections, depth) }

  init?(_ text: String) {
    let parts = text.split(separator: "x").map { parseCount(String($0), 1...4096) ?? 0 }
    guard parts.count == 2, parts[0] > 0, (1...1024).contains(parts[1]) else { return nil }
    (connections, depth) = (parts[0], parts[1])
  }
}

struct ServerLoad {
  var workload: ServerWorkload
  var shape: LoadShape
  /// The rate of an open loop. Nil for a closed loop.
  var rate: Double?
  var repetitions: Int
  var seconds: Double
  /// Another client puts at full speed during the measurement.
  var withWriter = false
  var background: [BackgroundLoad] = []
  /// If set, the load is a capacity search, or one step of it if `rate` is set too.
  var latencyLimit: LatencyLimit?
  var clientThreads = 1
  /// The server is restarted before each measurement.
  var restarts = false
  /// The server is restarted with its files evicted from the page cache, and is not warmed up.
  var isCold = false
  /// The seconds per interval of the time series, if one is recorded.
  var interval: Double?
  var events: [ServerEvent] = []
  /// Names the dataset in a matrix that has several.
  var dataset: [String] = []
  /// The configurations that skip this load, because its rate is far above their throughput.
  var without: Set<String> = []
  /// The rate was chosen automatically after a probe. Before the probe, `rate` is -1.
  var isAutoRate = false

  var activeBackground: [BackgroundLoad] { background.filter { $0.rate > 0 } }
  var isSearch: Bool { latencyLimit != nil && rate == nil }
  var writesInBackground: Bool { withWriter || activeBackground.contains { $0.test == .put } }

  /// The number of intervals in the time series.
  var intervalCount: Int { interval.map { Int((seconds / $0 - 1e-9).rounded(.up)) } ?? 0 }

  var name: String {
    let rate = rate.map { $0 < 0 ? " at a rate chosen after a probe" : " at \(readable($0))/s" }
    return "\(testName) \(shape.connections) × \(shape.depth)" + (rate ?? "") + (variant.isEmpty ? "" : ", " + variant)
  }

  var testName: String { workload.name + (withWriter ? "+writer" : "") }

  /// The settings that distinguish this load from others with the same test, shape and rate.
  var variant: String {
    let client = (clientThreads > 1 ? ["\(clientThreads) client threads"] : []) + (isCold ? ["cold cache"] : [])
    let beside = background.isEmpty ? [] : ["beside " + background.map(\.title).joined(separator: " and ")]
    let others = (restarts ? ["restarted"] : []) + (latencyLimit.map { [$0.title] } ?? [])
    return (dataset + workload.details + client + events.map(\.description) + beside + others).joined(separator: ", ")
  }

  var warmUpSeconds: Double { max(seconds / 10, rate == nil ? 0 : 0.2) }

  /// The estimated seconds, including the warm-up or restart and the connection setup.
  var expected: Double {
    let one = 0.05 + seconds + (isCold || restarts ? 1 : 0) + (isCold ? 0 : warmUpSeconds)
    return isSearch ? CapacitySearch.typicalMeasurementCount * (one + 0.2) : one
  }
}

extension ServerSuite {
  /// The estimated duration of all measurements, in seconds.
  static func seconds(_ loads: [ServerLoad], _ setups: [Setup<ServerName>], records: UInt64) -> Double {
    let starts = setups.reduce(0) { $0 + loading(records, $1.base) }
    return loads.reduce(starts) { sum, load in
      sum + load.expected * Double(load.repetitions * setups.count { !load.without.contains($0.label) })
    }
  }

  /// The estimated seconds to start a server and load all records.
  static func loading(_ records: UInt64, _ server: ServerName) -> Double {
    0.5 + Double(records) / (server == .etcd || server == .etcd2 ? 12_000 : 80_000)
  }
}
