// The parameters of a server measurement, and its estimated duration.

/// The number of connections, and of requests in flight on each.
package struct LoadShape: Hashable {
  package var connections: Int
  package var depth: Int

  package init(connections: Int, depth: Int) { (self.connections, self.depth) = (connections, depth) }

  package init?(_ text: String) {
    let parts = text.split(separator: "x").map { parseCount(String($0), 1...4096) ?? 0 }
    guard parts.count == 2, parts[0] > 0, (1...1024).contains(parts[1]) else { return nil }
    (connections, depth) = (parts[0], parts[1])
  }
}

package struct ServerLoad {
  package var workload: ServerWorkload
  package var shape: LoadShape
  /// The rate of an open loop. Nil for a closed loop.
  package var rate: Double?
  package var repetitions: Int
  package var seconds: Double
  /// Another client puts at full speed during the measurement.
  package var withWriter = false
  package var background: [BackgroundLoad] = []
  /// If set, the load is a capacity search, or one step of it if `rate` is set too.
  package var latencyLimit: LatencyLimit?
  /// The limit with which the report compares the latencies at a fixed rate. It does not change the measurement.
  package var goal: LatencyLimit?
  package var clientThreads = 1
  /// The server is restarted before each measurement.
  package var restarts = false
  /// The server is restarted with its files evicted from the page cache, and is not warmed up.
  package var isCold = false
  /// The seconds per interval of the time series, if one is recorded.
  package var interval: Double?
  package var events: [ServerEvent] = []
  /// Names the dataset in a matrix that has several.
  package var dataset: [String] = []
  /// The configurations that skip this load, because its rate is far above their throughput.
  package var without: Set<String> = []
  /// The rate was chosen automatically after a probe. Before the probe, `rate` is -1.
  package var isAutoRate = false

  package init(
    workload: ServerWorkload, shape: LoadShape, rate: Double? = nil, repetitions: Int, seconds: Double,
    withWriter: Bool = false, background: [BackgroundLoad] = [], latencyLimit: LatencyLimit? = nil,
    goal: LatencyLimit? = nil,
    clientThreads: Int = 1, restarts: Bool = false, isCold: Bool = false, interval: Double? = nil,
    events: [ServerEvent] = [], without: Set<String> = [], isAutoRate: Bool = false
  ) {
    (
      self.workload, self.shape, self.rate, self.repetitions, self.seconds, self.withWriter, self.background,
      self.latencyLimit, self.goal, self.clientThreads, self.restarts, self.isCold, self.interval, self.events,
      self.without,
      self.isAutoRate
    ) = (
      workload, shape, rate, repetitions, seconds, withWriter, background, latencyLimit, goal, clientThreads, restarts,
      isCold, interval, events, without, isAutoRate
    )
  }

  var activeBackground: [BackgroundLoad] { background.filter { $0.rate > 0 } }
  package var isSearch: Bool { latencyLimit != nil && rate == nil }
  package var writesInBackground: Bool { withWriter || activeBackground.contains { $0.test == .put } }

  /// The number of intervals in the time series.
  package var intervalCount: Int { interval.map { Int((seconds / $0 - 1e-9).rounded(.up)) } ?? 0 }

  package var name: String {
    let rate = rate.map { $0 < 0 ? " at a rate chosen after a probe" : " at \(readable($0))/s" }
    return "\(testName) \(shape.connections) × \(shape.depth)" + (rate ?? "") + (variant.isEmpty ? "" : ", " + variant)
  }

  package var testName: String { workload.name + (withWriter ? "+writer" : "") }

  /// The settings that distinguish this load from others with the same test, shape and rate.
  package var variant: String {
    let client = (clientThreads > 1 ? ["\(clientThreads) client threads"] : []) + (isCold ? ["cold cache"] : [])
    let beside = background.isEmpty ? [] : ["beside " + background.map(\.title).joined(separator: " and ")]
    let others = (restarts ? ["restarted"] : []) + (latencyLimit.map { [$0.title] } ?? [])
    return (dataset + workload.details + client + events.map(\.description) + beside + others).joined(separator: ", ")
  }

  var warmUpSeconds: Double { max(seconds / 10, rate == nil ? 0 : 0.2) }

  /// The estimated seconds, including the warm-up or restart and the connection setup.
  package var expected: Double {
    let one = 0.05 + seconds + (isCold || restarts ? 1 : 0) + (isCold ? 0 : warmUpSeconds)
    return isSearch ? CapacitySearch.typicalMeasurementCount * (one + 0.2) : one
  }
}
