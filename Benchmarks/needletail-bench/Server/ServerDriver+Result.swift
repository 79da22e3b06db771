// The complete result of one measurement of a server.

extension ServerDriver {
  struct ServerMeasurement {
    var result: LoadResult
    /// One for each of the load's `activeBackground`.
    var background: [LoadResult] = []
    var usage = Usage()
    /// The members' part of the server's CPU time. Nil without replicas.
    var upstream_ns: UInt64?
    /// A client thread, or the CPUs that the client threads share, were more than 90 % busy.
    var isClientBound = false
    /// The puts of the load's `writer`.
    var written: Int?
    /// The duration of the restart before the measurement.
    var restart_ns: UInt64?
    /// Nil if pauses were not measured.
    var pauses: [Pause]?
    /// Nil for a target.
    var resources: (total: ResourceMonitor.Sample, intervals: [ResourceMonitor.Sample])?
  }
}

extension ServerDriver.ServerMeasurement {
  var reachedWriteLimit: Bool { ([result] + background).contains(where: \.reachedWriteLimit) }

  /// The server's CPU time per measured request, in µs.
  var cost: Double { perRequest(usage.server) }

  /// The members' part of `cost`. NaN without replicas.
  var upstreamCost: Double { perRequest(upstream_ns) }

  private func perRequest(_ nanoseconds: UInt64?) -> Double {
    nanoseconds.flatMap { result.requests > 0 ? Double($0) / 1e3 / Double(result.requests) : nil } ?? .nan
  }

  /// The share of the machine that pauses and other processes took.
  var disturbance: Double {
    let paused = Double((pauses ?? []).reduce(0) { $0 + $1.length }) / Double(max(1, result.nanoseconds))
    return paused + (usage.disturbance ?? 0)
  }

  /// Whether pauses of the machine could explain one of these percentiles.
  func isPaused(_ load: ServerLoad, at figures: [Metric]) -> Bool {
    let exposure = PauseExposure(
      lengths: (pauses ?? []).map { Double($0.length) }, duration: Double(result.nanoseconds),
      requests: Double(result.requests),
      inFlight: load.rate == nil ? Double(load.shape.connections * load.shape.depth) : nil)
    return figures.compactMap(\.slower).contains { slower in
      let value = Double(result.latencies.valueAtPercentile(100 - 100 * slower))
      return PauseExposure.explain([exposure], value, slower: slower)
    }
  }

  /// The puts of all clients.
  func writes(_ load: ServerLoad) -> Int {
    let own =
      load.workload.test == .put
      ? result.requests : YCSBStep.allCases.filter(\.writes).reduce(0) { $0 + (result[$1]?.requests ?? 0) }
    let beside = zip(load.activeBackground, background).filter { $0.0.test == .put }.reduce(0) { $0 + $1.1.requests }
    return own + beside + (written ?? 0)
  }

  func operations(_ load: ServerLoad) -> [OperationResult] {
    func operation(_ name: String, _ part: LoadResult, rate: Double, hasSeries: Bool) -> OperationResult {
      OperationResult(
        name: name, requests: part.requests, rate: rate, latencies: part.latencies, errors: part.errors,
        intervals: hasSeries ? part.series(load) : nil)
    }
    let steps = YCSBStep.allCases.compactMap { step in
      result[step].map { part in
        let share = Double(part.requests) / Double(max(1, result.latencies.totalCount))
        return operation(step.rawValue, part, rate: share * result.rate, hasSeries: true)
      }
    }
    let single = load.workload.test.map { [operation($0.rawValue, result, rate: result.rate, hasSeries: false)] }
    return (single ?? steps)
      + zip(load.activeBackground, background).map { load, part in
        var entry = operation(load.test.rawValue, part, rate: part.rate, hasSeries: true)
        entry.background = (load, missedRate: part.open?.isSaturated == true)
        return entry
      }
  }
}
