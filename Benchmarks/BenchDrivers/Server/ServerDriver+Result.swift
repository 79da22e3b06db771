// The complete result of one measurement of a server.

extension ServerDriver {
  package struct ServerMeasurement {
    package var result: LoadResult
    /// One for each of the load's `activeBackground`.
    package var background: [LoadResult] = []
    package var usage = Usage()
    /// The members' part of the server's CPU time. Nil without replicas.
    package var upstream_ns: UInt64?
    /// A client thread, or the CPUs that the client threads share, were more than 90 % busy.
    package var isClientBound = false
    /// The puts of the load's `writer`.
    package var written: Int?
    /// The duration of the restart before the measurement.
    package var restart_ns: UInt64?
    /// Set with a cold cache or a memory limit. It includes the reads of a cold start, but not those of a warm-up.
    package var diskBytesRead: Int?
    /// Nil without a topology.
    package var network: NetworkResult?
    /// Nil if pauses were not measured.
    package var pauses: [Pause]?
    /// Nil for a target.
    package var resources: (total: ResourceMonitor.Sample, intervals: [ResourceMonitor.Sample])?
  }
}

extension ServerDriver.ServerMeasurement {
  package var reachedWriteLimit: Bool { ([result] + background).contains(where: \.reachedWriteLimit) }

  /// The server's CPU time per measured request, in µs.
  package var cost: Double { perRequest(usage.server) }

  /// The members' part of `cost`. NaN without replicas.
  package var upstreamCost: Double { perRequest(upstream_ns) }

  private func perRequest(_ nanoseconds: UInt64?) -> Double {
    nanoseconds.flatMap { result.requests > 0 ? Double($0) / 1e3 / Double(result.requests) : nil } ?? .nan
  }

  /// The share of the machine that pauses and other processes took.
  package var disturbance: Double {
    let paused = Double((pauses ?? []).reduce(0) { $0 + $1.length }) / Double(max(1, result.nanoseconds))
    return paused + (usage.disturbance ?? 0)
  }

  /// The puts of all clients.
  package func writes(_ load: ServerLoad) -> Int {
    let own =
      load.workload.test == .put
      ? result.requests : YCSBStep.allCases.filter(\.writes).reduce(0) { $0 + (result[$1]?.requests ?? 0) }
    let beside = zip(load.activeBackground, background).filter { $0.0.test == .put }.reduce(0) { $0 + $1.1.requests }
    return own + beside + (written ?? 0)
  }

  package func operations(_ load: ServerLoad) -> [OperationResult] {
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

extension LoadResult {
  /// Nil without an `interval`. A closed loop sends nothing during a stall, so its last intervals may be empty.
  package func series(_ load: ServerLoad, resources: [ResourceMonitor.Sample] = []) -> [JSONLine]? {
    guard let interval = load.interval else { return nil }
    return (0..<max(intervals.count, load.intervalCount)).map { index in
      let part = index < intervals.count ? intervals[index] : Interval()
      let latencies = part.latencies
      var line = JSONLine()
      line.add("start_s", figure: Double(index) * interval)
      line.add("requests", Int(latencies.totalCount))
      line.add("errors", part.errors)
      let values = [latencies.valueAtPercentile(50), latencies.valueAtPercentile(99), latencies.max]
      for (name, value) in zip(["p50_ns", "p99_ns", "max_ns"], values) {
        line.add(name, figure: latencies.totalCount == 0 ? .nan : Double(value))
      }
      guard index < resources.count else { return line }
      line.add("rss_bytes", resources[index].resident_bytes)
      line.add("disk_bytes_written", figure: resources[index].disk_bytes.map(Double.init) ?? .nan)
      return line
    }
  }
}
