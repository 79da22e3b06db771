// Runs one capacity search. Each step is written as an ordinary result, and a final result has the capacity.

extension ServerSuite {
  mutating func search(_ load: ServerLoad, _ limit: LatencyLimit, _ server: any MeasuredServer, _ repetition: Int)
    throws
  {
    let start = pace.elapsed
    // The deadline. With the default duration of a measurement, a search takes under a minute.
    let end = start + max(55, 24 * load.seconds)
    var probe = load
    (probe.latencyLimit, probe.seconds, probe.interval) = (nil, min(1, load.seconds), nil)
    var search = CapacitySearch(ceiling: try driver.measure(server, probe, seed: 0).result.rate)
    var count = 0
    while let rate = search.rate {
      var step = load
      // Lengthen the step, up to threefold, so that at least ten requests are slower than the percentile.
      (step.rate, step.seconds) = (rate, max(load.seconds, min(3 * load.seconds, 11 / limit.slower / rate)))
      guard pace.elapsed + step.expected < end else {
        search.stop(.time)
        break
      }
      count += 1
      let measurement = try driver.measure(server, step, seed: UInt64(repetition) << 8 | UInt64(count))
      try record(measurement, step, server, repetition)
      if measurement.reachedWriteLimit {
        search.stop(.writeLimit)
      } else {
        search.record(measurement.outcome(step, limit))
      }
    }
    pace.finish(load.expected, took: pace.elapsed - start)
    try output.result(line(load, server, repetition, search, seconds: pace.elapsed - start))
    let found = search.capacity > 0 ? padded(readable(search.capacity), 10) + " requests/s" : "no rate meets the limit"
    output.progress(
      heading(load, server, repetition) + found + (search.limiter == .server ? "" : "   (\(search.limiter.note))"))
    table.add(capacity: search.capacity, load, server.label)
  }
}

extension ServerDriver.ServerMeasurement {
  fileprivate func outcome(_ load: ServerLoad, _ limit: LatencyLimit) -> CapacitySearch.Outcome {
    let isSaturated = ([result] + background).contains { $0.open?.isSaturated == true }
    guard result.latencies.totalCount > 0 else { return .exceeded(.server) }
    guard isSaturated || limit.percentile(of: result.latencies) > limit.nanoseconds else { return .met }
    if isPaused(load, at: [limit.figure]) { return .paused }
    let isLate = result.open.map { limit.percentile(of: $0.late) > limit.nanoseconds / 2 } ?? false
    let limiter: CapacitySearch.Limiter = isClientBound || isLate ? .client : .server
    return isSaturated ? .saturated(limiter) : .exceeded(limiter)
  }
}
