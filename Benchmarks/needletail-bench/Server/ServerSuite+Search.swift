// Runs one capacity search. Each step is written as an ordinary result, and a final result has the capacity.
import BenchDrivers
import BenchReports

extension ServerSuite {
  func search(_ load: ServerLoad, _ limit: LatencyLimit, _ server: any MeasuredServer, _ repetition: Int)
    throws -> Trial.Attempt
  {
    let start = pace.elapsed
    // The deadline. With the default duration of a measurement, a search takes under a minute.
    let end = start + max(55, 24 * load.seconds)
    var probe = load
    (probe.latencyLimit, probe.seconds, probe.interval) = (nil, min(1, load.seconds), nil)
    var search = CapacitySearch(ceiling: try driver.measure(server, probe, seed: 0, repetition: repetition).result.rate)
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
      let measurement = try driver.measure(
        server, step, seed: UInt64(repetition) << 8 | UInt64(count), repetition: repetition)
      let attempt = attempt(measurement, step, server)
      if let measured = attempt.fields {
        try output.result(fields(step, server.setup, seconds: load.seconds).result(measured, repetition: repetition))
        output.progress(padded(pace.text, 10) + "      \(step.name)  \(server.label) " + attempt.text)
      }
      if measurement.reachedWriteLimit {
        search.stop(.writeLimit)
      } else {
        search.record(measurement.outcome(step, limit))
      }
    }
    var line = JSONLine()
    line.add("capacity_per_s", figure: search.capacity)
    line.add("limited_by", search.limiter.rawValue)
    line.add("search_seconds", figure: pace.elapsed - start)
    line.add("errors", 0)
    line.add("config", configuration(server))
    let found = search.capacity > 0 ? padded(readable(search.capacity), 10) + " requests/s" : "no rate meets the limit"
    return Trial.Attempt(fields: line, text: found + (search.limiter == .server ? "" : "   (\(search.limiter.note))"))
  }
}

extension ServerDriver.ServerMeasurement {
  fileprivate func outcome(_ load: ServerLoad, _ limit: LatencyLimit) -> CapacitySearch.Outcome {
    let isSaturated = ([result] + background).contains { $0.open?.isSaturated == true }
    guard result.latencies.totalCount > 0 else { return .exceeded(.server) }
    guard isSaturated || limit.percentile(of: result.latencies) > limit.nanoseconds else { return .met }
    if isPaused(load, at: [limit.figure]) { return .paused }
    let isLate = result.open.map { limit.percentile(of: $0.late) > limit.nanoseconds / 2 } ?? false
    let limiter: CapacitySearch.Limiter =
      isClientBound || isLate || result.open?.isDepthBound == true ? .client : .server
    return isSaturated ? .saturated(limiter) : .exceeded(limiter)
  }
}
